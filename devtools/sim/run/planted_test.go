package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// A line that was rewritten takes its bug along: `make sim` is not run with every change.
func TestNoBugIsStale(t *testing.T) {
	for _, b := range bugs {
		text, err := os.ReadFile(filepath.Join("..", "..", "..", b.file))
		require.NoError(t, err)
		require.NoError(t, b.fits(text))
	}
}

func TestAPanicCountsOnlyIfItIsOursOrExpected(t *testing.T) {
	const slip = "panic: runtime error: index out of range [3] with length 3\n\ngoroutine 1 [running]:\n"
	for _, c := range []struct {
		name, panics, out string
		found             bool
	}{
		{"a broken promise", "", "  1.000s  peace\n\nBROKEN: two leaders\n", true},
		{"an invariant", "", "panic: invariant: the end fell\n", true},
		{"a slip", "", slip, false},
		{"the expected panic", "index out of range", slip, true},
		{"another panic than the expected one", "nil pointer", slip, false},
		{"no word of why", "", "fatal error: out of memory\n", false},
	} {
		_, found := (&bug{panics: c.panics}).verdict(c.out)
		require.Equal(t, c.found, found, c.name)
	}
}
