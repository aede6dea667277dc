package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
)

// withClient returns a RunE that calls do with a client of the daemon, and adds advice to connection errors.
func (a *app) withClient(do func(*cobra.Command, *control.Client, []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		client, err := a.client()
		if err != nil {
			return err
		}
		defer client.Close()
		return withAdvice(do(c, client, args))
	}
}

// An answer describes a query to the daemon and how to print its result.
type answer[T any] struct {
	ask  func(*cobra.Command, *control.Client, []string) (T, error)
	json func(T) any // one object
	text func(T) string
}

// queryCommand makes c ask the daemon and print the answer: as text, or with --json as one JSON object.
func queryCommand[T any](a *app, c *cobra.Command, of answer[T]) *cobra.Command {
	asJSON := jsonFlag(c)
	c.RunE = a.withClient(func(c *cobra.Command, client *control.Client, args []string) error {
		v, err := of.ask(c, client, args)
		if err != nil {
			return err
		}
		if *asJSON {
			return printJSON(c.OutOrStdout(), of.json(v))
		}
		_, err = io.WriteString(c.OutOrStdout(), of.text(v))
		return err
	})
	return c
}

func jsonFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("json", false, "print one JSON object")
}

func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// itself is the JSON of an answer that is an object already.
func itself[T any](v T) any { return v }

// withAdvice adds what to do to an error of a daemon that does not answer or denies access.
func withAdvice(err error) error {
	switch {
	case errors.Is(err, control.ErrUnreachable):
		return fmt.Errorf("%w\nlook at: systemctl status clsync; journalctl -u clsync -n 50", err)
	case errors.Is(err, control.ErrDenied):
		return fmt.Errorf("%w\nask as root, or as a member of the group that the configuration names as operators", err)
	}
	return err
}
