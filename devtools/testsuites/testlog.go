package main

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strings"
)

// testCounts counts the Go tests of a suite, without their subtests.
type testCounts struct{ Passed, Failed, Skipped int }

// testID identifies a test, or a package if Test is empty. It is zero for the output of a script.
type testID struct{ Package, Test string }

// testEvent is a line of `go test -json`.
type testEvent struct {
	testID
	Action, Output string
}

// testLog is an io.Writer for the output of a suite, in which `go test -json` and scripts alternate.
// It writes the output as text.
type testLog struct {
	text    io.Writer
	partial []byte // The start of the next line.

	isGoTest bool
	counts   testCounts
	// unsuccessful holds the output of scripts, and of the tests that have not passed or been skipped.
	unsuccessful []testEvent
}

func (l *testLog) Write(output []byte) (int, error) {
	l.partial = append(l.partial, output...)
	for {
		line, rest, isComplete := bytes.Cut(l.partial, []byte("\n"))
		if !isComplete {
			return len(output), nil
		}
		l.partial = rest
		var event testEvent
		if json.Unmarshal(line, &event) != nil || event.Action == "" {
			event = testEvent{Output: string(line) + "\n"}
		}
		l.apply(event)
		if _, err := io.WriteString(l.text, event.Output); err != nil {
			return 0, err
		}
	}
}

func (l *testLog) apply(event testEvent) {
	l.isGoTest = l.isGoTest || event.Package != ""
	if event.Output != "" {
		l.unsuccessful = append(l.unsuccessful, event)
	}
	if event.Action == "pass" || event.Action == "skip" {
		l.unsuccessful = slices.DeleteFunc(l.unsuccessful, func(e testEvent) bool { return e.testID == event.testID })
	}
	if event.Test == "" || strings.Contains(event.Test, "/") {
		return
	}
	switch event.Action {
	case "pass":
		l.counts.Passed++
	case "fail":
		l.counts.Failed++
	case "skip":
		l.counts.Skipped++
	}
}

// failures returns the log without the lines of the tests that passed or were skipped.
func (l *testLog) failures() string {
	var text strings.Builder
	for _, event := range l.unsuccessful {
		text.WriteString(event.Output)
	}
	return text.String()
}
