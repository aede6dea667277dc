//go:build !linux

package monitor

import (
	"context"
	"errors"
)

// mounts is a stub here: only the caller's scan finds what was mounted.
type mounts struct{}

func openMounts(string, bool) (*mounts, error) { return &mounts{}, nil }

func (*mounts) survey() ([]string, error) { return nil, nil }

func (*mounts) files() []string { return nil }

func (*mounts) watch(ctx context.Context, _ chan<- struct{}) error {
	<-ctx.Done()
	return nil
}

func (*mounts) close() error { return nil }

// WatchMounts is an error here: nothing tells of mounts.
func WatchMounts(context.Context, chan<- struct{}) error { return errors.ErrUnsupported }

// MountsBeneath knows of none here.
func MountsBeneath(string) ([]string, error) { return nil, nil }
