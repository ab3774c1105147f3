package schema

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// diffOf compares two texts, requires that the result reproduces both, and counts its changed lines.
func diffOf(t *testing.T, from, to []string) (changed int) {
	t.Helper()
	var before, after []string
	for _, line := range Diff(
		&Definition{Type: Protobuf, Text: strings.Join(from, "\n")},
		&Definition{Type: Protobuf, Text: strings.Join(to, "\n")},
	) {
		if line.Change != "+" {
			before = append(before, line.Text)
		}
		if line.Change != "-" {
			after = append(after, line.Text)
		}
		if line.Change != " " {
			changed++
		}
	}
	require.Equal(t, from, before)
	require.Equal(t, to, after)
	return changed
}

func numberedLines(prefix string, count int) (lines []string) {
	for i := range count {
		lines = append(lines, prefix+strconv.Itoa(i))
	}
	return lines
}

func TestDiffKeepsLinesBetweenLargeChanges(t *testing.T) {
	kept := numberedLines("kept", 300)
	from := append(numberedLines("removed", 200), kept...)
	require.Equal(t, 400, diffOf(t, from, append(kept, numberedLines("added", 200)...)))
}

func TestDiffReplacesAllLinesOfHugeSchema(t *testing.T) {
	lines := numberedLines("", maxDiffLines+1)
	require.Equal(t, 2, diffOf(t, lines[:maxDiffLines], lines[1:]))
	require.Equal(t, 2*maxDiffLines+1, diffOf(t, lines, lines[1:]))
}

func TestDiffReproducesBothSchemas(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	// The numbers of these lines are runes of two bytes, which the library must not split.
	random := func() []string {
		lines := numberedLines("same", 130)
		for range rng.IntN(40) {
			lines = append(lines, strconv.Itoa(rng.IntN(8)))
		}
		return lines
	}
	for range 300 {
		diffOf(t, random(), random())
	}
}
