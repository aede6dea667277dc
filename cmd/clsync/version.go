package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/trust"
)

//go:embed VERSION
var versionFile string

// release may be set by a build, in place of the file's: -ldflags "-X main.release=1.2.3".
var release string

func version() string { return or(release, strings.TrimSpace(versionFile)) }

// commit is what the program was built from, if the build has noted that.
func commit() string {
	if b, ok := debug.ReadBuildInfo(); ok {
		for _, s := range b.Settings {
			if s.Key == "vcs.revision" {
				return s.Value
			}
		}
	}
	return ""
}

func versionCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			v := struct {
				Schema   string   `json:"schema"`
				Version  string   `json:"version"`
				Protocol string   `json:"protocol"`
				Messages []uint64 `json:"messages"` // versions; two nodes need one in common
				Go       string   `json:"go"`
				System   string   `json:"system"`
				Commit   string   `json:"commit,omitempty"`
			}{"clsync/version/1", version(), trust.ALPN, message.Versions, runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH, commit()}
			if asJSON {
				return json.NewEncoder(c.OutOrStdout()).Encode(v)
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "clsync %s, protocol %s, messages %s, %s, %s\n", v.Version, v.Protocol, message.List(v.Messages), v.Go, v.System)
			return err
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}
