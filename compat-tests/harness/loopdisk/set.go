package loopdisk

import (
	"errors"
	"testing"
)

// Set holds the disks of several nodes that lose power together. On a shared disk, the sync of one node would also
// persist writes of the others.
type Set []*Disk

// NewSet calls New count times.
func NewSet(t testing.TB, count int, megabytes int64) Set {
	t.Helper()
	s := make(Set, count)
	for i := range s {
		s[i] = New(t, megabytes)
	}
	return s
}

// CutPower calls Disk.CutPower on each disk.
func (s Set) CutPower() error {
	var err error
	for _, d := range s {
		err = errors.Join(err, d.CutPower())
	}
	return err
}

// Remount calls Disk.Remount on each disk.
func (s Set) Remount() {
	for _, d := range s {
		d.t.Helper()
		d.Remount()
	}
}
