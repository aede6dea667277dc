package classic

import (
	"context"

	"github.com/clsync/clsync/node/classic/handler"
)

// runHook runs a hook with the label and waits for it. A failure is only logged.
func (p *Program) runHook(program, which string) {
	c := p.cfg.Load()
	r := p.asStarted(c, handler.Runner{Dir: c.Watch, Stdout: p.env.Stdout, Stderr: p.env.Stderr, UID: c.HandlerUID, GID: c.HandlerGID, Timeout: c.Timeout,
		Env: p.environ(c, p.iteration+1)})
	p.log.Info("hook", "which", which, "program", program)
	if _, err := r.Run(context.Background(), handler.Command{Program: program, Args: []string{c.Label}}); err != nil {
		p.log.Error("hook failed", "which", which, "err", err)
	}
}

// exitHook runs the exit hook, unless the program was interrupted.
func (p *Program) exitHook() {
	if hook := p.cfg.Load().ExitHook; hook != "" && !p.unfinished {
		p.runHook(hook, "exit-hook")
	}
}
