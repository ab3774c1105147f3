package loggers

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"minikafka/internal/lib/humanize"
)

// NewTerminalHandler returns a handler for a person who watches the output. It writes a line such as
//
//	12:01:30 WARN request rejected: a compacted topic needs a key (topic=prices clientId=shop)
//
// The attribute "reason" continues the message. The other attributes have the format of slog.TextHandler.
func NewTerminalHandler(w io.Writer, level slog.Leveler) slog.Handler {
	out := &terminalOutput{w: w}
	omitBuiltIn := func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && (a.Key == slog.LevelKey || a.Key == slog.MessageKey) {
			return slog.Attr{}
		}
		return a
	}
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: omitBuiltIn}
	return terminalHandler{slog.NewTextHandler(&out.attrs, options), out}
}

type terminalHandler struct {
	slog.Handler // It writes to out.attrs.
	out          *terminalOutput
}

type terminalOutput struct {
	w     io.Writer
	mu    sync.Mutex
	attrs bytes.Buffer
}

func (h terminalHandler) Handle(ctx context.Context, r slog.Record) error {
	sentence, others := r.Message, slog.Record{}
	for a := range r.Attrs {
		if a.Key == "reason" {
			sentence += ": " + a.Value.String()
		} else {
			others.AddAttrs(a)
		}
	}
	attrs, err := h.formatAttrs(ctx, others)
	if err != nil {
		return err
	}
	if attrs != "" {
		attrs = " (" + attrs + ")"
	}
	_, err = fmt.Fprintln(h.out.w, r.Time.Format(time.TimeOnly), r.Level, humanize.Line(sentence)+attrs)
	return err
}

func (h terminalHandler) formatAttrs(ctx context.Context, r slog.Record) (string, error) {
	h.out.mu.Lock()
	defer h.out.mu.Unlock()
	h.out.attrs.Reset()
	err := h.Handler.Handle(ctx, r)
	return strings.TrimSpace(h.out.attrs.String()), err
}

func (h terminalHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return terminalHandler{h.Handler.WithAttrs(attrs), h.out}
}

func (h terminalHandler) WithGroup(name string) slog.Handler {
	return terminalHandler{h.Handler.WithGroup(name), h.out}
}
