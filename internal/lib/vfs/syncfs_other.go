//go:build !linux && !darwin

package vfs

import (
	"errors"
	"iter"
)

// SyncFS returns errors.ErrUnsupported on this platform.
func (osLock) SyncFS(iter.Seq[string]) error { return errors.ErrUnsupported }

// HasSyncFS returns false on this platform.
func (osLock) HasSyncFS() bool { return false }

// IsSyncFSSelective returns false on this platform.
func (osLock) IsSyncFSSelective() bool { return false }
