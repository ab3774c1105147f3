package cli

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"minikafka/admin/task"
	"minikafka/internal/spec/health"
)

// interruptible returns a context that ends on SIGINT or SIGTERM. A second signal kills the process.
func (s *session) interruptible() (context.Context, context.CancelFunc) {
	return untilSignal(s.ctx, signalRepeatWindow, os.Interrupt, syscall.SIGTERM)
}

// signalRepeatWindow is the time in which a second signal is part of the first. timeout(1), for example, signals a
// process and then its group.
const signalRepeatWindow = 200 * time.Millisecond

// untilSignal returns a context that ends on one of the signals. A further one has no effect for repeatWindow, even
// after the context is canceled, because the command has yet to print its outcome. A later one kills the process.
func untilSignal(
	ctx context.Context, repeatWindow time.Duration, signals ...os.Signal,
) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(ctx, signals...)
	received := make(chan os.Signal, 1)
	signal.Notify(received, signals...)
	context.AfterFunc(ctx, func() {
		stop() // It waits until a signal has reached all channels.
		if len(received) > 0 {
			time.Sleep(repeatWindow)
		}
		signal.Stop(received)
	})
	return ctx, stop
}

// watchEnv returns the environment of a task that runs in this process and logs to standard error.
// Unless httpAddr is empty, it serves /metrics and /healthz there until stop is called.
func (s *session) watchEnv(httpAddr string) (env *task.Env, stop func(), err error) {
	var metrics atomic.Pointer[[]health.Metric]
	var failure atomic.Pointer[string]
	metrics.Store(new([]health.Metric))
	env = task.NewEnv(s.client, slog.New(slog.NewTextHandler(s.stderr, nil)))
	env.SetMetrics = func(m []health.Metric) { metrics.Store(&m) }
	env.Report = func(err error) {
		if err == nil {
			if failure.Swap(nil) != nil {
				env.Logger.Info("task recovered")
			}
		} else if previous := failure.Swap(new(err.Error())); previous == nil || *previous != err.Error() {
			env.Logger.Error("task failed", "error", err)
		}
	}
	if httpAddr == "" {
		return env, func() {}, nil
	}
	listener, err := new(net.ListenConfig).Listen(s.ctx, "tcp", httpAddr)
	if err != nil {
		return nil, nil, usageError("cannot listen on --http %s: %v", httpAddr, err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		_, _ = fmt.Fprint(w, formatMetrics(*metrics.Load()))
	})
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		if message := failure.Load(); message != nil {
			http.Error(w, *message, http.StatusServiceUnavailable)
			return
		}
		_, _ = fmt.Fprintln(w, "ok")
	})
	server := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second}
	go func() { _ = server.Serve(listener) }() // It returns when stop is called.
	env.Logger.Info("serving /metrics and /healthz", "address", listener.Addr().String())
	return env, func() { _ = server.Close() }, nil
}

// formatMetrics returns the series in Prometheus's text format, grouped by name.
func formatMetrics(metrics []health.Metric) string {
	var lines []string
	for _, m := range metrics {
		var labels []string
		for _, name := range slices.Sorted(maps.Keys(m.Labels)) {
			labels = append(labels, fmt.Sprintf("%s=%q", name, m.Labels[name]))
		}
		series := m.Name
		if len(labels) > 0 {
			series += "{" + strings.Join(labels, ",") + "}"
		}
		lines = append(lines, fmt.Sprintf("%s %g\n", series, m.Value))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}
