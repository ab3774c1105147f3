package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// The clients that can read a backlog.
const (
	noReader    = ""
	rawReader   = "raw"
	franzReader = "franz-go"
)

// The names of the workloads that run beside a backlog reader.
const (
	liveAlone           = "live traffic: alone"
	liveWithCachedRaw   = "live traffic: raw reader of a cached backlog"
	liveWithColdRaw     = "live traffic: raw reader of a backlog on disk"
	liveWithCachedFranz = "live traffic: franz-go reader of a cached backlog"
	liveWithColdFranz   = "live traffic: franz-go reader of a backlog on disk"
)

// coldReadWorkloads returns the workloads that measure the latency of one topic while a consumer reads
// the backlog of another. The cached variants separate the effect of CPU use from that of the disk.
func coldReadWorkloads() []workload {
	return []workload{
		{name: liveAlone, maxRuns: secondaryRuns, run: besideBacklogReader(noReader, false)},
		{name: liveWithCachedRaw, maxRuns: secondaryRuns, fullOnly: true, run: besideBacklogReader(rawReader, false)},
		{name: liveWithCachedFranz, maxRuns: secondaryRuns, run: besideBacklogReader(franzReader, false)},
		{name: liveWithColdRaw, maxRuns: secondaryRuns, run: besideBacklogReader(rawReader, true)},
		{name: liveWithColdFranz, maxRuns: secondaryRuns, run: besideBacklogReader(franzReader, true)},
	}
}

// besideBacklogReader measures 1,000 records per second without lingering while reader consumes the
// backlog once. If cold is set, the backlog is first evicted from the page cache.
func besideBacklogReader(reader string, cold bool) runFunc {
	live := traffic{partitions: 1, rate: 1000, codec: noCompression, producers: 1}
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		during := func() error { return sleep(e.duration) }
		if reader != noReader {
			backlog, err := prepareBacklog(c, e, cold)
			if err != nil {
				return nil, resourceUsage{}, err
			}
			during = func() error { return runBacklogReader(reader, c.addr, backlog, e.backlogBytes) }
		}
		topic := e.newTopicName()
		if err := c.createTopic(topic, 1); err != nil {
			return nil, resourceUsage{}, err
		}
		v, u, err := live.measure(c, e, topic, during)
		if err != nil {
			return nil, u, err
		}
		if reader != noReader {
			v[throughput] = float64(e.backlogBytes) / 1e6 / u.seconds
		}
		// The topic is small, so the next run need not wait until its files are gone.
		return v, u, c.requestTopicDeletion(topic)
	}
}

// prepareBacklog returns a topic whose records are on disk, and in the page cache unless cold is set.
func prepareBacklog(c *target, e *environment, cold bool) (topic string, err error) {
	topic, err = c.reuseTopic(e, "backlog", func(name string) error {
		_, _, err := fillTopic(c, name, backlogRecordBytes, e.backlogBytes)
		return err
	})
	if err != nil {
		return "", err
	}
	segments, err := filepath.Glob(filepath.Join(c.dir, "data", topic+"-0", "*.log"))
	if err != nil || len(segments) == 0 {
		return "", errors.Join(fmt.Errorf("found no segments of topic %s in %s", topic, c.dir), err)
	}
	for _, path := range segments {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		if err = f.Sync(); err == nil && cold {
			err = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
		} else if err == nil {
			err = loadIntoPageCache(f)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return "", fmt.Errorf("preparing %s: %w", path, err)
		}
	}
	return topic, nil
}

func loadIntoPageCache(f *os.File) error {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	for {
		n, err := unix.Sendfile(int(null.Fd()), int(f.Fd()), nil, 1<<30)
		if n == 0 || err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

const backlogRecordBytes = 1024

// runBacklogReader runs the reader in its own process, so that it does not delay the goroutines that
// measure the live traffic.
func runBacklogReader(reader, addr, topic string, bytes int64) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	out, err := combinedOutput(exec.Command(self, "read", reader, addr, topic, strconv.FormatInt(bytes, 10)))
	if err != nil {
		return fmt.Errorf("reading the backlog: %w\n%s", err, out)
	}
	return nil
}

// readBacklog implements the internal subcommand "read CLIENT ADDRESS TOPIC BYTES". Both clients fetch
// 1 MiB at a time, the default of max.partition.fetch.bytes.
func readBacklog(args []string) error {
	if len(args) != 4 {
		return errors.New("usage: bench read raw|franz-go ADDRESS TOPIC BYTES")
	}
	reader := args[0]
	addr := args[1]
	topic := args[2]
	bytes, err := strconv.ParseInt(args[3], 10, 64)
	if err != nil {
		return err
	}
	batch, records := fillBatch(backlogRecordBytes)
	if reader == rawReader {
		_, _, err := fetchAll(addr, topic, len(batch), records, mib, bytes)
		return err
	}
	return withClient(&target{addr: addr}, func(cl *kgo.Client) error {
		return consumeRecords(cl, int(bytes)/len(batch)*records)
	}, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
}
