// Command drawings makes the pictures of the guide from text. A picture is a file of box characters, which can be read as
// it is; below a line `---` come the words of other languages and the colours:
//
//	┌────────┐  fetch  ┌──────────┐
//	│ leader │◀────────│ follower │
//	└────────┘         └──────────┘
//	---
//	leader = 首领
//	blue: leader
//
// Each text gives one SVG for each language of the guide. `make gen` runs it; a test says which picture is old.
//
// Next: [minikafka/devtools/exercise], where you write a part of the project yourself.
package main

//go:generate go run .

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// guide is where the languages are, and the drawings, from the directory that `go generate` runs this in.
const guide = "../../../docs/learn"

func main() {
	pictures, err := drawAll()
	for path, svg := range pictures {
		if err == nil {
			err = os.WriteFile(path, []byte(svg), 0o600)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// drawAll returns the pictures of all texts, by their paths.
func drawAll() (map[string]string, error) {
	paths, err := filepath.Glob(filepath.Join(guide, "drawings", "*.txt"))
	if err != nil {
		return nil, err
	}
	pictures := map[string]string{}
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
		pictures[base+".en.svg"] = d.svg(nil)
		pictures[base+".zh.svg"] = d.svg(d.words)
	}
	return pictures, nil
}
