package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGeneratedSVGsAreCurrent(t *testing.T) {
	svgs, err := renderAll()
	require.NoError(t, err)
	committed, err := filepath.Glob(filepath.Join(guideDir, "drawings", "*.svg"))
	require.NoError(t, err)
	require.NotEmpty(t, svgs)
	require.Len(t, committed, len(svgs), "SVG files do not correspond to the source files")
	for path, want := range svgs {
		got, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, want, string(got), "%s is stale: run make gen", path)
	}
}

func TestParseRejectsInvalidTranslationsAndColors(t *testing.T) {
	for _, bad := range []string{"a\n---\nb = c\n", "a\n---\nblue: b\n", "a\n---\npink: a\n", "│ a │\n---\na = 甲乙丙\n"} {
		_, err := parse(bad)
		require.Error(t, err, "%q", bad)
	}
}

func TestColorAppliesOnlyToEnclosingBox(t *testing.T) {
	d, err := parse("┌───┬───┐\n│ a │ b │\n└───┴───┘\n---\na = 甲\nblue: a\n")
	require.NoError(t, err)
	svg := d.renderSVG(d.translations)
	require.Contains(t, svg, `<rect class="blue" x="22" y="27" width="36"`)
	require.Contains(t, svg, `<rect class="box" x="58" y="27" width="36"`)
	require.Contains(t, svg, ">甲</text>")
}

func TestTranslationKeepsLabelAlignment(t *testing.T) {
	for art, want := range map[string]string{
		"what\n │\n---\nwhat = 甲\n":              `<text x="31" y="32" text-anchor="middle">甲</text>`,
		"┌────┐\n└────┘\n what\n---\nwhat = 甲\n": `<text x="44" y="70" text-anchor="middle">甲</text>`,
		" what ──▶\n---\nwhat = 甲\n":             `<text x="63" y="32" text-anchor="end">甲</text>`,
		"│ what     │\n---\nwhat = 甲\n":          `<text x="36" y="32" text-anchor="start">甲</text>`,
	} {
		d, err := parse(art)
		require.NoError(t, err)
		require.Contains(t, d.renderSVG(d.translations), want, art)
	}
}
