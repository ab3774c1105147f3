// Command drawings generates the SVG diagrams of the learning guide. Each source file contains a
// diagram in box-drawing characters, a `---` line, and then Chinese translations and box colors:
//
//	┌────────┐  fetch  ┌──────────┐
//	│ leader │◀────────│ follower │
//	└────────┘         └──────────┘
//	---
//	fetch = 拉取
//	blue: leader
//
// It writes one SVG per source file and language. Run it with `make gen`.
package main

//go:generate go run .

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// guideDir is the learning guide's directory, relative to this package.
const guideDir = "../../../docs/learn"

func main() {
	svgs, err := renderAll()
	for path, svg := range svgs {
		if err == nil {
			err = os.WriteFile(path, []byte(svg), 0o600)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// renderAll renders every source file and returns the SVG documents by output path.
func renderAll() (map[string]string, error) {
	paths, err := filepath.Glob(filepath.Join(guideDir, "drawings", "*.txt"))
	if err != nil {
		return nil, err
	}
	svgs := map[string]string{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		d, err := parse(string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		base := strings.TrimSuffix(path, ".txt")
		svgs[base+".en.svg"] = d.renderSVG(nil)
		svgs[base+".zh.svg"] = d.renderSVG(d.translations)
	}
	return svgs, nil
}
