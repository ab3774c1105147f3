package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// forEachInputLine calls fn for each line of standard input. It stops waiting for input once either context is done.
func forEachInputLine(interrupt, sending context.Context, s *session, fn func([]byte) error) error {
	if isTerminal(s.in) {
		s.printHint("Enter one record per line. Press Ctrl-D to finish.")
	}
	// Ctrl-C also ends the writer of a pipe, perhaps within a line. That end of the input can overtake interrupt,
	// but not a channel that signal.Stop has settled.
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	defer context.AfterFunc(interrupt, func() { signal.Stop(signals) })() // A second signal ends the process.

	in := bufio.NewReaderSize(cancelableReader{s.in, interrupt, sending}, 64<<10)
	for {
		line, err := in.ReadBytes('\n')
		isEnd := errors.Is(err, io.EOF)
		if isEnd {
			signal.Stop(signals)
		}
		switch {
		case isEnd && len(signals) > 0:
			return errSignaled
		case isEnd && len(line) == 0:
			return nil
		case err != nil && !isEnd: // The line is incomplete.
			return err
		}
		if err := fn(bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))); err != nil || isEnd {
			return err
		}
	}
}

// cancelableReader abandons a blocked read once either context is done. It must not be used after that.
type cancelableReader struct {
	in                 io.Reader
	interrupt, sending context.Context //nolint:containedctx // Read has no parameter for them.
}

// Read implements io.Reader.
func (r cancelableReader) Read(p []byte) (int, error) {
	var n int
	done := make(chan error, 1)
	go func() {
		var err error
		n, err = r.in.Read(p)
		done <- err
	}()
	select {
	case err := <-done:
		return n, err
	case <-r.interrupt.Done():
		return 0, errSignaled
	case <-r.sending.Done():
		return 0, context.Cause(r.sending)
	}
}
