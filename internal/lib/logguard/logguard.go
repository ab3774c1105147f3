// Package logguard keeps client-supplied text from flooding or corrupting logs and terminals.
package logguard

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	// maxValueBytes limits a message or attribute value, and maxClientIDBytes a client ID.
	maxValueBytes    = 2 << 10
	maxClientIDBytes = 256
	// maxLinesPerInterval limits the lines about clients that have the same message.
	maxLinesPerInterval = 50
	interval            = 10 * time.Second
	// maxMessages bounds the rate limiter's memory. Further messages share one limit.
	maxMessages = 1000
)

// Wrap returns a logger that truncates and escapes values before it passes them to log. Above the
// debug level, it also rate-limits lines about clients, which are recognized by a "remote" or
// "clientId" attribute. The next such line with the same message reports the "dropped" count.
func Wrap(log *slog.Logger) *slog.Logger {
	return slog.New(&handler{next: log.Handler(), limiter: &rateLimiter{byMessage: map[string]*window{}}})
}

type handler struct {
	next        slog.Handler
	limiter     *rateLimiter
	aboutClient bool // An attribute added by WithAttrs identifies a client.
}

func (h *handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{h.next.WithGroup(name), h.limiter, h.aboutClient}
}

func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	clean := make([]slog.Attr, len(attrs))
	aboutClient := h.aboutClient
	for i, a := range attrs {
		clean[i] = sanitizeAttr(a)
		aboutClient = aboutClient || identifiesClient(a)
	}
	return &handler{h.next.WithAttrs(clean), h.limiter, aboutClient}
}

func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	clean := slog.NewRecord(r.Time, r.Level, sanitize(r.Message, maxValueBytes), r.PC)
	aboutClient := h.aboutClient
	r.Attrs(func(a slog.Attr) bool {
		clean.AddAttrs(sanitizeAttr(a))
		aboutClient = aboutClient || identifiesClient(a)
		return true
	})
	if aboutClient && r.Level > slog.LevelDebug {
		dropped, ok := h.limiter.allow(clean.Message, r.Time)
		if !ok {
			return nil
		}
		if dropped > 0 {
			clean.AddAttrs(slog.Int("dropped", dropped))
		}
	}
	return h.next.Handle(ctx, clean)
}

func identifiesClient(a slog.Attr) bool { return a.Key == "remote" || a.Key == "clientId" }

// sanitizeAttr returns a with its text truncated and escaped. Values that need neither keep their
// type.
func sanitizeAttr(a slog.Attr) slog.Attr {
	limit := maxValueBytes
	switch a.Key {
	case "stack":
		return a
	case "clientId":
		limit = maxClientIDBytes
	}
	a.Value = a.Value.Resolve()
	switch a.Value.Kind() { //nolint:exhaustive // other kinds hold no text
	case slog.KindString, slog.KindAny:
		text := a.Value.String()
		if clean := sanitize(text, limit); clean != text {
			return slog.String(a.Key, clean)
		}
	case slog.KindGroup:
		var members []slog.Attr
		for _, member := range a.Value.Group() {
			members = append(members, sanitizeAttr(member))
		}
		a.Value = slog.GroupValue(members...)
	}
	return a
}

// sanitize escapes text and truncates it to about limit bytes. It keeps newlines and tabs, which
// slog's handlers escape.
func sanitize(text string, limit int) string {
	clean := Escape(text[:min(len(text), limit+1)], "\n\t")
	if len(clean) <= limit {
		return clean
	}
	return fmt.Sprintf("%s... (%d bytes)", strings.ToValidUTF8(clean[:limit], ""), len(text))
}

// Escape replaces control characters, line separators, bidirectional overrides and invalid UTF-8 in
// text with Go escape sequences, so that the text cannot control a terminal. The characters in keep are
// retained. It is for whole streams, such as record data; humanize.Name formats a name.
func Escape(text, keep string) string {
	unsafe := func(r rune) bool {
		if r == utf8.RuneError {
			return true
		}
		isControl := unicode.IsControl(r) || unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
		return isControl && !strings.ContainsRune(keep, r)
	}
	var b strings.Builder
	for {
		i := strings.IndexFunc(text, unsafe)
		if i < 0 && b.Len() == 0 {
			return text
		}
		if i < 0 {
			return b.String() + text
		}
		_, size := utf8.DecodeRuneInString(text[i:])
		quoted := strconv.Quote(text[i : i+size])
		b.WriteString(text[:i])
		b.WriteString(quoted[1 : len(quoted)-1])
		text = text[i+size:]
	}
}

// rateLimiter allows maxLinesPerInterval lines per message and interval.
type rateLimiter struct {
	mu        sync.Mutex
	byMessage map[string]*window
}

type window struct {
	start          time.Time
	lines, dropped int
}

// allow reports whether a line may be logged, and how many were dropped since the previous line.
func (l *rateLimiter) allow(message string, now time.Time) (dropped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byMessage[message] == nil && len(l.byMessage) >= maxMessages {
		message = ""
	}
	w := l.byMessage[message]
	if w == nil {
		w = new(window)
		l.byMessage[message] = w
	}
	if now.Sub(w.start) >= interval {
		w.start, w.lines = now, 0
	}
	if w.lines >= maxLinesPerInterval {
		w.dropped++
		return 0, false
	}
	dropped, w.dropped = w.dropped, 0
	w.lines++
	return dropped, true
}
