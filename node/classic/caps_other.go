//go:build !linux

package classic

// keepCapabilities does nothing: this system has no capabilities.
func keepCapabilities() error { return nil }
