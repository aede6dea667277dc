package hook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/clsync/clsync/node/verdict"
)

// ErrStatus is returned for a program whose exit status is not 0.
var ErrStatus = errors.New("ended with exit status")

// A Judge is a program that says whose variant of a unit stays.
type Judge struct {
	Program string
	Timeout time.Duration
	User    *User // nil: as this process
	Cage    *Cage
}

// Decide runs the program on a case. Without a valid answer in time the outcome is verdict.Hold, and
// both the error and the Answer's reason say why.
func (j Judge) Decide(ctx context.Context, f verdict.Facts) (verdict.Answer, error) {
	a, err := j.ask(ctx, f)
	if err != nil {
		return verdict.Answer{Reason: err.Error()}, err
	}
	return a, nil
}

func (j Judge) ask(ctx context.Context, f verdict.Facts) (verdict.Answer, error) {
	facts, err := json.Marshal(f)
	if err != nil {
		return verdict.Answer{}, fmt.Errorf("write the facts: %w", err)
	}
	said, err := Run(ctx, Call{
		Program: j.Program, Facts: facts, Env: verdict.Env(f), Changes: verdict.Table(f), Timeout: j.Timeout, User: j.User, Cage: j.Cage,
	})
	if err == nil && said.Code != 0 {
		err = fmt.Errorf("%s: %w %d", j.Program, ErrStatus, said.Code)
	}
	var a verdict.Answer
	if err == nil {
		if a, err = verdict.Parse(said.Output, f); err != nil {
			err = fmt.Errorf("%s: %w", j.Program, err)
		}
	}
	if err != nil {
		if stderr := strings.TrimSpace(string(said.Stderr)); stderr != "" {
			err = fmt.Errorf("%w; it said: %s", err, stderr)
		}
		return verdict.Answer{}, err
	}
	return a, nil
}
