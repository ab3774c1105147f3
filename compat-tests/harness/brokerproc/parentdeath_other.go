//go:build !linux

package brokerproc

import "syscall"

// signalOnParentDeath returns no attributes on this platform, so only the test's cleanup ends a child.
func signalOnParentDeath(syscall.Signal) *syscall.SysProcAttr { return nil }
