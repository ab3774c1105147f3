package logguard

import (
	"io"
	"os"
	"sync"
	"unicode/utf8"
)

// Terminal returns f itself unless it is a terminal. Otherwise it returns a writer that escapes
// control characters other than newlines and tabs, so that record data is unchanged only in pipes
// and files.
func Terminal(f *os.File) io.Writer {
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return f
	}
	if null, err := os.Stat(os.DevNull); err == nil && os.SameFile(info, null) {
		return f
	}
	return &escapingWriter{next: f}
}

// IsTerminal reports whether Terminal has returned w for a terminal.
func IsTerminal(w io.Writer) bool {
	_, ok := w.(*escapingWriter)
	return ok
}

type escapingWriter struct {
	mu      sync.Mutex
	next    io.Writer
	partial string // An incomplete UTF-8 sequence at the end of the previous write.
}

func (w *escapingWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := w.partial + string(p)
	end := len(text)
	for i := max(0, end-utf8.UTFMax+1); i < end; i++ {
		if utf8.RuneStart(text[i]) && !utf8.FullRuneInString(text[i:]) {
			end = i
		}
	}
	w.partial = text[end:]
	if _, err := io.WriteString(w.next, Escape(text[:end], "\n\t")); err != nil {
		return 0, err
	}
	return len(p), nil
}
