package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/cli/benchmark"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/units"
)

func perfCommand() *cobra.Command {
	return parentCommand("perf", "Measure produce and consume performance", perfProduceCommand(), perfConsumeCommand())
}

// perfRun holds the flags and measurements common to "perf produce" and "perf consume".
type perfRun struct {
	*session
	flags          *pflag.FlagSet
	duration       time.Duration
	count          int64 // Record limit. 0 means no limit.
	recordSizeFlag string
	recordSize     int // Parsed value of --record-size, in bytes.
	clients        int
	partitions     int32
	topic          string
	tempTopic      bool // Whether the topic is created for this run and deleted afterward.
	writesToTopic  bool // Whether the run also writes to a topic that is not temporary.

	stats    *benchmark.Run // Nil until the clients start.
	firstErr error          // First produce error.
}

func (l *perfRun) registerFlags(flags *pflag.FlagSet) {
	l.flags = flags
	flags.DurationVar(&l.duration, "duration", 10*time.Second,
		"maximum run time; with --count, applies only if set explicitly")
	flags.StringVar(&l.recordSizeFlag, "record-size", "1000", "size of each produced record, such as 100, 16kB or 1MB")
	flags.Int32VarP(&l.partitions, "partitions", "p", -1,
		"partition count of the temporary topic; -1 uses the broker's num.partitions")
}

func (l *perfRun) validateFlags() (err error) {
	for name, valid := range map[string]bool{
		"count":    l.count >= 0,
		"duration": l.duration > 0,
		"clients":  l.clients > 0,
	} {
		if !valid {
			return usageError("invalid --%s %s: must be positive", name, l.flags.Lookup(name).Value)
		}
	}
	if l.flags.Changed("count") && !l.flags.Changed("duration") {
		l.duration = math.MaxInt64
	}
	l.recordSize, err = parseSize("record-size", l.recordSizeFlag)
	return err
}

// parseSize parses a flag value as a positive byte count with an optional unit.
func parseSize(flag, text string) (int, error) {
	n, err := units.ParseSize(text)
	if err != nil || n < 1 || n >= 1<<30 {
		return 0, usageError("invalid --%s %s: must be a size such as 100, 16kB or 1MB", flag, text)
	}
	return int(n), nil
}

// run executes fn against the topic in args, or a temporary topic, and prints the measurements.
// Ctrl-C stops the run early.
func (l *perfRun) run(s *session, args []string, fn func(context.Context) error) error {
	l.session, l.tempTopic = s, len(args) == 0
	if err := l.validateFlags(); err != nil {
		return err
	}
	s.reportOutages.Store(true)
	ctx, stop := s.interruptible()
	defer stop()
	if l.tempTopic {
		if err := l.createTempTopic(); err != nil {
			return err
		}
	} else {
		l.topic = args[0]
		if l.flags.Changed("partitions") {
			return usageError("--partitions %d applies only to a temporary topic, not to %s", l.partitions, l.topic)
		}
		if _, err := s.lookupTopic(l.topic); err != nil {
			return err
		}
		if l.writesToTopic {
			checkCtx, cancel := context.WithTimeout(s.ctx, requestTimeout)
			defer cancel()
			if err := s.confirm(s.LoadTestEffects(checkCtx, l.topic)); err != nil {
				return fmt.Errorf("%w\nTo use a temporary topic, omit the topic", err)
			}
		}
	}
	err := fn(ctx)
	if err == nil && ctx.Err() != nil && l.flags.Changed("count") {
		err = errSignaled
	}
	if l.tempTopic {
		err = errors.Join(err, l.deleteTempTopic())
	}
	hasResults := l.stats != nil && l.stats.Total.Records != 0
	if err != nil && !hasResults {
		return err
	}
	return errors.Join(l.printSummary(), err)
}

// createTempTopic creates a randomly named topic for this run.
func (l *perfRun) createTempTopic() error {
	l.topic = "perf-" + strings.ToLower(rand.Text()[:8])
	largest, hour := "104857600", "3600000"
	return l.withTimeout(requestTimeout, func() error {
		if err := l.limitCountToFreeSpace(); err != nil {
			return err
		}
		_, err := l.CreateTopic(l.ctx, l.partitions, -1, map[string]*string{
			"max.message.bytes": &largest, // Matches the default maximum request size.
			// Frees the disk space if this process is killed before it deletes the topic.
			"retention.ms": &hour,
		}, l.topic)
		if err != nil {
			return fmt.Errorf("failed to create topic %s: %w", l.topic, err)
		}
		return nil
	})
}

// limitCountToFreeSpace limits the run to half of the free space of the fullest log directory. It
// returns an error if --count exceeds that limit.
func (l *perfRun) limitCountToFreeSpace() error {
	free, isKnown := l.LeastUsableBytes(l.ctx)
	if !isKnown {
		_, _ = fmt.Fprintln(l.stderr, "No broker has reported its free disk space, so this run can fill a disk.")
		return nil
	}
	maxRecords := free / 2 / int64(l.recordSize)
	if l.count > maxRecords {
		return fmt.Errorf("--count %d: records of %s would use more than half of a broker's free disk space (%s)\n"+
			"Write to a topic with size-based retention: minikafka topic create load -c retention.bytes=1GB", l.count,
			humanize.Bytes(int64(l.recordSize)), humanize.Bytes(free))
	}
	l.count = cmp.Or(l.count, maxRecords)
	return nil
}

func (l *perfRun) deleteTempTopic() error {
	l.ctx = context.WithoutCancel(l.ctx)
	return l.withTimeout(requestTimeout, func() error {
		if _, err := l.DeleteTopic(l.ctx, l.topic); err != nil {
			return fmt.Errorf("failed to delete topic %s (run minikafka topic delete %[1]s): %w", l.topic, err)
		}
		return nil
	})
}

// runClients runs fn on each client concurrently, for at most the configured duration, and prints
// progress every second.
func (l *perfRun) runClients(
	ctx context.Context, connect func() (*kgo.Client, error), fn func(context.Context, *kgo.Client) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, l.duration)
	defer cancel()
	clients := make([]*kgo.Client, l.clients)
	for i := range clients {
		client, err := connect()
		if err != nil {
			return usageError("%w", err)
		}
		defer client.Close()
		clients[i] = client
	}
	l.stats = benchmark.NewRun(func(err error) { l.firstErr = cmp.Or(l.firstErr, err) })
	return l.stats.Drive(ctx, clients, fn, time.Second, l.printProgress)
}

// printProgress prints the throughput and latency since the previous progress line.
func (l *perfRun) printProgress(now time.Time) {
	m := newPerfResult(l.stats.Window, now)
	text := fmt.Sprintf("%.0f records/s, %s/s", m.RecordsPerSecond, humanize.Bytes(int64(m.BytesPerSecond)))
	for _, name := range percentileNames() {
		if latency, ok := m.Latency[name]; ok {
			text += fmt.Sprintf(", %s %.2f ms", name, latency)
		}
	}
	if l.stats.Failures > 0 {
		text += fmt.Sprintf(", %s failed", humanize.Count(l.stats.Failures, "record"))
	}
	l.printHint("%s", text)
	l.stats.Window = benchmark.NewMeter()
}

// perfResult holds the measurements of a run in the format of --output json.
type perfResult struct {
	Records          int64   `json:"records"`
	Bytes            int64   `json:"bytes"`
	Seconds          float64 `json:"seconds"`
	RecordsPerSecond float64 `json:"recordsPerSecond"`
	BytesPerSecond   float64 `json:"bytesPerSecond"`
	// Latency in milliseconds, keyed by percentile name.
	Latency map[string]float64 `json:"latencyMs,omitempty"`
	Errors  int64              `json:"errors"`
}

func percentileNames() []string { return []string{"p50", "p95", "p99", "p999", "max"} }

func newPerfResult(m *benchmark.Meter, until time.Time) *perfResult {
	round := func(x float64) float64 { return math.Round(x*1000) / 1000 }
	records, bytes := m.Rates(until)
	v := &perfResult{
		m.Records, m.Bytes, round(until.Sub(m.Start).Seconds()), round(records), round(bytes), map[string]float64{}, 0,
	}
	for i, percent := range []float64{50, 95, 99, 99.9, 100} {
		if latency := m.LatencyPercentile(percent); latency > 0 {
			v.Latency[percentileNames()[i]] = round(latency.Seconds() * 1000)
		}
	}
	return v
}

func (l *perfRun) printSummary() error {
	m := newPerfResult(l.stats.Total, l.stats.Last)
	m.Errors = l.stats.Failures
	return l.printResult(m, func() {
		l.printf("%s (%s) in %.2f s\n\n", humanize.Count(m.Records, "record"), humanize.Bytes(m.Bytes), m.Seconds)
		head := []string{"RECORDS/S", "BYTES/S"}
		row := []string{fmt.Sprintf("%.0f", m.RecordsPerSecond), humanize.Bytes(int64(m.BytesPerSecond))}
		for _, name := range percentileNames() {
			if latency, ok := m.Latency[name]; ok {
				head = append(head, strings.ToUpper(name))
				row = append(row, fmt.Sprintf("%.2f ms", latency))
			}
		}
		if m.Errors > 0 {
			head = append(head, "ERRORS")
			row = append(row, fmt.Sprint(m.Errors))
		}
		l.printTable(head, row)
	})
}
