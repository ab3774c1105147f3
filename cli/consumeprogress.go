package cli

import (
	"fmt"
	"time"
)

// progressLine shows the progress of a read on standard error: in place on a terminal, and otherwise in lines.
// Its methods do nothing on nil.
type progressLine struct {
	s          *session
	text       func() string
	isTerminal bool
	printedAt  time.Time
	isShown    bool
}

func (s *session) newProgressLine(text func() string) *progressLine {
	return &progressLine{s: s, text: text, isTerminal: isTerminal(s.stderr), printedAt: time.Now()}
}

func (p *progressLine) update() {
	switch {
	case p == nil:
		return
	case p.isTerminal && time.Since(p.printedAt) >= time.Second:
		// With the cursor at the start, a warning overwrites the line.
		_, _ = fmt.Fprintf(p.s.stderr, "\x1b[K%s\r", p.text())
		p.isShown = true
	case time.Since(p.printedAt) >= progressLineInterval:
		p.s.printAsyncNotice("%s", p.text())
	default:
		return
	}
	p.printedAt = time.Now()
}

func (p *progressLine) clear() {
	if p != nil && p.isShown {
		_, _ = fmt.Fprint(p.s.stderr, "\x1b[K")
	}
}
