package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/cli/kafkatools"
)

func perfCommand() *cobra.Command {
	return family("perf", "Measure how fast records are written and read", perfProduce(), perfConsume())
}

// load is a run of perf: what its flags say, and what is measured.
type load struct {
	*session
	flags      *pflag.FlagSet
	limit      time.Duration
	count      int64 // records; 0: no limit
	size       string
	bytes      int // size as a number
	clients    int
	partitions int32
	topic      string
	own        bool // topic is made for this run

	mu       sync.Mutex
	all      *kafkatools.Meter
	lately   *kafkatools.Meter // since the last line
	last     time.Time         // when a record was done
	failures int64             // records that are not written
	failure  error             // the first
}

func (l *load) register(flags *pflag.FlagSet) {
	l.flags = flags
	flags.DurationVar(&l.limit, "time", 10*time.Second, "end after so long; beside --count only where this is given, too")
	flags.StringVar(&l.size, "size", "1000", "bytes of each record that is written, as 100, 16kB or 1MB")
	flags.Int32VarP(&l.partitions, "partitions", "p", -1, "how many partitions its own topic has; -1: as the broker has it (num.partitions)")
}

func (l *load) check() (err error) {
	for name, good := range map[string]bool{"count": l.count >= 0, "time": l.limit > 0, "clients": l.clients > 0} {
		if !good {
			return misuse("--%s %s: that is nothing to do", name, l.flags.Lookup(name).Value)
		}
	}
	if l.flags.Changed("count") && !l.flags.Changed("time") {
		l.limit = math.MaxInt64
	}
	l.bytes, err = parseSize("size", l.size)
	return err
}

// parseSize reads a flag that is a number of bytes.
func parseSize(flag, text string) (int, error) {
	n, err := strconv.ParseInt(inBytes(text), 10, 31)
	if err != nil || n < 1 {
		return 0, misuse("--%s %s: it has to be a number of bytes, as 100, 16kB or 1MB", flag, text)
	}
	return int(n), nil
}

// run does something with the topic that args name, or with one of its own, and prints what was measured. Ctrl-C ends it early.
func (l *load) run(s *session, args []string, do func(context.Context) error) error {
	l.session, l.own = s, len(args) == 0
	if err := l.check(); err != nil {
		return err
	}
	s.patient.Store(true)
	ctx, end := signal.NotifyContext(s.ctx, os.Interrupt, syscall.SIGTERM)
	defer end()
	context.AfterFunc(ctx, end) // a second one ends the program
	if l.own {
		if err := l.create(); err != nil {
			return err
		}
	} else if l.topic = args[0]; l.flags.Changed("partitions") {
		return misuse("--partitions %d is for a topic of its own: %s has its partitions", l.partitions, l.topic)
	} else if _, err := s.find(l.topic); err != nil {
		return err
	}
	err := do(ctx)
	if l.own {
		err = errors.Join(err, l.remove())
	}
	if err != nil && (l.all == nil || l.all.Records == 0) {
		return err
	}
	return errors.Join(l.summary(), err)
}

// create makes a topic for this run alone.
func (l *load) create() error {
	l.topic = "perf-" + strings.ToLower(rand.Text()[:8])
	largest, hour := "104857600", "3600000"
	return l.within(answerTime, func() error {
		if err := l.afford(); err != nil {
			return err
		}
		_, err := l.CreateTopic(l.ctx, l.partitions, -1, map[string]*string{
			"max.message.bytes": &largest, // as large as a request may be
			"retention.ms":      &hour,    // if this program is killed
		}, l.topic)
		if err != nil {
			return fmt.Errorf("topic %s is not created: %w", l.topic, err)
		}
		return nil
	})
}

// afford limits the records to what the disks of the brokers can take: half of what the fullest has left.
func (l *load) afford() error {
	free := int64(math.MaxInt64)
	dirs, _ := l.DescribeAllLogDirs(l.ctx, kadm.TopicsSet{l.topic: nil}) // whoever may not ask has no limit
	dirs.Each(func(d kadm.DescribedLogDir) {
		if d.Err == nil && d.UsableBytes >= 0 {
			free = min(free, d.UsableBytes)
		}
	})
	most := free / 2 / int64(l.bytes)
	if l.count > most {
		return fmt.Errorf("--count %d: so many records of %s take more than half of the %s that a broker's disk has left\n"+
			"Write them to a topic that deletes old ones: minikafka topic create load -c retention.bytes=1GB", l.count, size(int64(l.bytes)), size(free))
	}
	l.count = cmp.Or(l.count, most)
	return nil
}

func (l *load) remove() error {
	l.ctx = context.WithoutCancel(l.ctx)
	return l.within(answerTime, func() error {
		if _, err := l.DeleteTopic(l.ctx, l.topic); err != nil {
			return fmt.Errorf("topic %s is not deleted (minikafka topic delete %[1]s): %w", l.topic, err)
		}
		return nil
	})
}

// measure has each client do something until the time is up, and shows the user how it goes.
func (l *load) measure(ctx context.Context, connect func() (*kgo.Client, error), do func(context.Context, *kgo.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, l.limit)
	defer cancel()
	l.all, l.lately, l.last = kafkatools.NewMeter(), kafkatools.NewMeter(), time.Now()
	ended := make(chan error, l.clients)
	for range l.clients {
		client, err := connect()
		if err != nil {
			return misuse("%w", err)
		}
		defer client.Close()
		go func() { ended <- do(ctx, client) }()
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var first error
	for running := l.clients; running > 0; {
		select {
		case now := <-tick.C:
			l.tell(now)
		case err := <-ended:
			if running--; err != nil {
				first = cmp.Or(first, err)
				cancel()
			}
		}
	}
	return first
}

// tell says what the time since the last line was like.
func (l *load) tell(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := newMeasured(l.lately, now)
	text := fmt.Sprintf("%.0f records/s, %s/s", m.RecordsPerSecond, size(int64(m.BytesPerSecond)))
	for _, name := range latencies() {
		if took, ok := m.Latency[name]; ok {
			text += fmt.Sprintf(", %s %.2f ms", name, took)
		}
	}
	if l.failures > 0 {
		text += fmt.Sprintf(", %s not written", plural(l.failures, "record"))
	}
	l.note("%s", text)
	l.lately = kafkatools.NewMeter()
}

// add counts a record that is done. Whoever calls it has mu.
func (l *load) add(at time.Time, bytes int, took time.Duration) {
	l.all.Add(bytes, took)
	l.lately.Add(bytes, took)
	l.last = at
}

// measured is what was measured, for programs.
type measured struct {
	Records          int64              `json:"records"`
	Bytes            int64              `json:"bytes"`
	Seconds          float64            `json:"seconds"`
	RecordsPerSecond float64            `json:"recordsPerSecond"`
	BytesPerSecond   float64            `json:"bytesPerSecond"`
	Latency          map[string]float64 `json:"latencyMs,omitempty"` // by names of latencies
	Errors           int64              `json:"errors"`
}

func latencies() []string { return []string{"p50", "p95", "p99", "p999", "max"} }

func newMeasured(m *kafkatools.Meter, until time.Time) *measured {
	round := func(x float64) float64 { return math.Round(x*1000) / 1000 }
	records, bytes := m.Rates(until)
	v := &measured{m.Records, m.Bytes, round(until.Sub(m.Start).Seconds()), round(records), round(bytes), map[string]float64{}, 0}
	for i, percent := range []float64{50, 95, 99, 99.9, 100} {
		if took := m.Took(percent); took > 0 {
			v.Latency[latencies()[i]] = round(took.Seconds() * 1000)
		}
	}
	return v
}

func (l *load) summary() error {
	m := newMeasured(l.all, l.last)
	m.Errors = l.failures
	return l.show(m, func() {
		l.printf("%s (%s) in %.2f s\n\n", plural(m.Records, "record"), size(m.Bytes), m.Seconds)
		head, row := []string{"RECORDS/S", "BYTES/S"}, []string{fmt.Sprintf("%.0f", m.RecordsPerSecond), size(int64(m.BytesPerSecond))}
		for _, name := range latencies() {
			if took, ok := m.Latency[name]; ok {
				head, row = append(head, strings.ToUpper(name)), append(row, fmt.Sprintf("%.2f ms", took))
			}
		}
		if m.Errors > 0 {
			head, row = append(head, "NOT WRITTEN"), append(row, fmt.Sprint(m.Errors))
		}
		l.rows(head, row)
	})
}
