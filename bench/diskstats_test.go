package main

import "testing"

func TestParseCompletedWritesSelectsTheDevice(t *testing.T) {
	const table = ` 254       0 vda 67752 10332 2263130 5771 9397 79041 4485768 35885 0 7988 44072
 254       1 vda1 5 6 7 8 900 10 11 12 0 13 14
`
	if count, ok := parseCompletedWrites(table, 254, 1); count != 900 || !ok {
		t.Errorf("got %v and %v for vda1, want 900 and true", count, ok)
	}
	if count, ok := parseCompletedWrites(table, 0, 25); ok {
		t.Errorf("got %v for a file system without a device", count)
	}
}
