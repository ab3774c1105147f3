package main

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestNamesAreDerivedFromTheURL(t *testing.T) {
	want := names{url: "https://github.com/Ann/Kit", module: "github.com/Ann/Kit", image: "ghcr.io/ann/kit"}
	for _, suffix := range []string{"", "/", ".git"} {
		got, err := parseNames(want.url+suffix, "")
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
	got, err := parseNames("https://codeberg.org/ann/kit", "r.example.com:5000/a/b_c")
	require.NoError(t, err)
	assert.Equal(t, "r.example.com:5000/a/b_c", got.image)
}

func TestInvalidArgumentsAreRejectedBeforeAnyWrite(t *testing.T) {
	parent := t.TempDir()
	checkout := filepath.Join(parent, "checkout")
	require.NoError(t, os.MkdirAll(filepath.Join(checkout, "empty"), 0o700))
	const url = "https://github.com/ann/kit"
	for _, c := range []struct{ url, dir, image, want string }{
		{"", "../copy", "", "usage"},
		{url, "", "", "usage"},
		{"github.com/ann/kit", "../copy", "", "invalid PROJECT_URL"},
		{"git@github.com:ann/kit.git", "../copy", "", "invalid PROJECT_URL"},
		{"https://token@github.com/ann/kit", "../copy", "", "invalid PROJECT_URL"},
		{"https://localhost/ann/kit", "../copy", "", "invalid PROJECT_URL"},
		{"https://github.com/ann", "../copy", "", "invalid PROJECT_URL"},
		{url + "/tree/main", "../copy", "", "invalid PROJECT_URL"},
		{url + "$1", "../copy", "", "invalid PROJECT_URL"},
		{"https://github.com/ann/v2", "../copy", "", "major version"},
		{"https://codeberg.org/ann/kit", "../copy", "", "missing IMAGE"},
		{url, "../copy", "ann/kit", "invalid IMAGE"},
		{url, "../copy", "ghcr.io/Ann/kit", "invalid IMAGE"},
		{url, "../copy", "ghcr.io/ann/kit:1", "invalid IMAGE"},
		{url, ".", "", "is not empty"},
		{url, parent, "", "is not empty"},
		{url, "copy", "", "inside this checkout"},
		{url, "../checkout/empty", "", "inside this checkout"},
		{url, "../missing/copy", "", "its parent must exist"},
	} {
		assert.ErrorContains(t, run(checkout, []string{c.url, c.dir, c.image}, io.Discard), c.want, "%v", c)
	}
	assert.NoDirExists(t, filepath.Join(parent, "copy"))
	assert.NoDirExists(t, filepath.Join(checkout, "copy"))
}
