// Package recordscan selects the records of topics by position, time and content, and decodes them on demand.
//
// A Source turns positions into offset ranges, and reads them with a recordreader.Reader. Its Matcher tests one record
// at a time. Neither prints anything: hooks report what a user should know.
package recordscan

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/records/recordreader"
)

// requestTimeout bounds a request for metadata or offsets, including its retries.
const requestTimeout = 10 * time.Second

// ErrStop ends a Scan without an error.
var ErrStop = errors.New("the scan has found what it needs")

// Cluster is an admin.Cluster with what its owner knows about the connections. The functions may be nil.
type Cluster struct {
	*admin.Cluster
	// BeforeWait is called before a wait for the cluster that is usually short, and its result afterwards.
	BeforeWait func() (after func())
	// HasUnreachableBroker reports whether a broker does not accept connections at its advertised address.
	HasUnreachableBroker func() bool
}

// Await calls wait within BeforeWait.
func (c Cluster) Await(wait func() error) error {
	if c.BeforeWait != nil {
		defer c.BeforeWait()()
	}
	return wait()
}

// Request is like Await, with the timeout of a request for metadata.
func (c Cluster) Request(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return c.Await(func() error { return request(ctx) })
}

// Source reads the selected records of some topics. It is not safe for concurrent use, and must not be copied.
type Source struct {
	Matcher
	Cluster Cluster
	// Topics has the topics to read. The Source updates their leaders.
	Topics kadm.TopicDetails
	// Partitions limits each topic to these partitions, unless it is empty.
	Partitions []int32
	// OnDeleted is that of recordreader.Reader.
	OnDeleted func(recordreader.Range)
	// Limits is that of recordreader.Reader.
	Limits recordreader.Limits
	// OnBlocked, if not nil, receives the rest of each range of a Scan that an open transaction withholds.
	OnBlocked func(withheld recordreader.Range, lastStableOffset int64)

	logStarts, highWatermarks admin.PartitionOffsets // The last result of ListBounds.
	cache                     recordreader.Cache
}

// NewReader returns a reader of all records of the topics, whatever the Matcher selects.
func (s *Source) NewReader() *recordreader.Reader {
	reader := s.Cluster.NewReader(s.Topics)
	reader.ReadCommitted, reader.OnDeleted, reader.Cache = !s.ReadUncommitted, s.OnDeleted, &s.cache
	reader.Limits = s.Limits
	return reader
}

// Scan passes the chunks of ranges to handle, which applies the Matcher if it wants to. It advances the Start of a
// range past each chunk for which handle returns nil. Any other result ends the scan; ErrStop is not returned.
func (s *Source) Scan(ctx context.Context, ranges []recordreader.Range, handle func(*recordreader.Chunk) error) error {
	if err := s.scan(ctx, ranges, 0, handle); !errors.Is(err, ErrStop) {
		return err
	}
	return nil
}

// scan adds firstIndex to the index of each chunk.
func (s *Source) scan(
	ctx context.Context, ranges []recordreader.Range, firstIndex int, handle func(*recordreader.Chunk) error,
) error {
	requested := slices.Clone(ranges)
	for chunk, err := range s.NewReader().Read(ctx, requested) {
		if err != nil {
			return err
		}
		i := chunk.Index
		chunk.Index += firstIndex
		if err := handle(chunk); err != nil {
			return err
		}
		ranges[i].Start = chunk.Next
		switch isFirstFetch := i == 0 && chunk.Next == requested[0].Start; {
		case !chunk.IsBlocked || s.OnBlocked == nil:
		case isFirstFetch:
			s.OnBlocked(ranges[i], chunk.LastStableOffset)
		default: // The transaction may have ended while earlier records were handled.
			if err := s.scan(ctx, ranges[i:i+1], chunk.Index, handle); err != nil {
				return err
			}
		}
	}
	return nil
}

// TrackProgress returns a function that tells which percentage of the offsets of ranges a Scan has passed since.
func TrackProgress(ranges []recordreader.Range) (percent func() int64) {
	countOffsets := func() (count int64) {
		for _, r := range ranges {
			count += max(0, r.End-r.Start)
		}
		return count
	}
	total := countOffsets()
	return func() int64 { return 100 * (total - countOffsets()) / max(1, total) }
}
