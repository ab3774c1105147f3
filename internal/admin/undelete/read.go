package undelete

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"minikafka/internal/admin"
	"minikafka/internal/admin/restore"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/deletedtopic"
)

// errUnreadable means that every source of an offset has responded, and none can supply it.
var errUnreadable = errors.New("no retained replica can supply the records")

// partitionReader reads a partition from its sources. It changes the source whenever one fails.
type partitionReader struct {
	*topicSource
	partition  int32
	plan       *partitionPlan
	verifyOnly bool
	// hasFallback is true if the caller can use another plan, so that the reader need not wait for a broker.
	hasFallback bool

	cursor deletedtopic.Cursor
	broker int32 // The broker for which cursor.Position is valid.
	// damage holds the reason why each broker cannot supply cursor.Offset.
	damage map[int32]string
}

// next advances the cursor, and returns the size of the batches and, unless verifyOnly is set, the batches. It waits
// for unavailable brokers if no other has the records.
func (r *partitionReader) next(ctx context.Context) (size int64, batches []byte, err error) {
	policy := kclient.Policy{Permanent: []error{errUnreadable}, MaxElapsed: r.timeout}
	if r.hasFallback {
		policy.MaxAttempts = 2 // The first request after a restart fails on the old connection.
	}
	err = kclient.Retry(ctx, policy, func(ctx context.Context) error {
		var failure error
		for _, s := range r.candidates() {
			from := r.cursor.Offset
			var err error
			if size, batches, err = r.readFrom(ctx, s); err != nil {
				failure = err
			} else if r.cursor.Offset > from {
				return nil
			}
		}
		if failure != nil {
			return failure
		}
		return fmt.Errorf("%w at offset %d: %s", errUnreadable, r.cursor.Offset, r.describeDamage())
	})
	return size, batches, err
}

// candidates returns the sources that may have the cursor's offset. The last one used comes first, and brokers
// whose last read failed come last.
func (r *partitionReader) candidates() []source {
	list := slices.DeleteFunc(slices.Clone(r.plan.sources), func(s source) bool {
		return !s.covers(r.cursor.Offset) || r.damage[s.broker] != ""
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	rank := func(s source) int {
		switch {
		case r.failed[s.broker]:
			return 2
		case s.broker != r.broker:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(list, func(a, b source) int { return rank(a) - rank(b) })
	return list
}

// readFrom sends one request to s. It either advances the cursor, records damage or returns an error.
func (r *partitionReader) readFrom(ctx context.Context, s source) (size int64, batches []byte, err error) {
	from := r.cursor
	if s.broker != r.broker {
		from.Position = 0
	}
	resp, batches, err := send(ctx, kclient.Broker(r.client, s.broker), deletedtopic.Request{
		Operation: deletedtopic.Read, ID: r.topic.definition.ID,
		Read: deletedtopic.ReadRange{
			Partition: r.partition, From: from, End: min(s.end, r.plan.end), VerifyOnly: r.verifyOnly,
		},
	})
	r.mu.Lock()
	r.failed[s.broker] = err != nil
	r.mu.Unlock()
	if err != nil {
		return 0, nil, err
	}
	result := resp.Read
	hasAdvanced := result.Next.Offset > from.Offset
	if !hasAdvanced && result.Damage == "" || !r.verifyOnly && int64(len(batches)) != result.Bytes {
		return 0, nil, fmt.Errorf("broker %d sent an invalid response to a read at offset %d", s.broker, from.Offset)
	}
	if hasAdvanced {
		r.cursor, r.broker, r.damage = result.Next, s.broker, map[int32]string{}
	}
	if result.Damage != "" {
		r.damage[s.broker] = result.Damage
	}
	return result.Bytes, batches, nil
}

func (r *partitionReader) describeDamage() string {
	var reasons []string
	for _, broker := range slices.Sorted(maps.Keys(r.damage)) {
		reasons = append(reasons, fmt.Sprintf("broker %d: %s", broker, r.damage[broker]))
	}
	return strings.Join(reasons, "; ")
}

func (s *topicSource) newReader(partition int32, offset int64) *partitionReader {
	return &partitionReader{
		topicSource: s, partition: partition, plan: &s.topic.plans[partition],
		cursor: deletedtopic.Cursor{Offset: offset}, broker: -1, damage: map[int32]string{},
	}
}

// verify has the brokers verify every planned batch. It shortens the plans to what can be read, and sets their sizes.
func (s *topicSource) verify(ctx context.Context, onProgress func(bytes, totalBytes int64)) error {
	var mu sync.Mutex
	var verified int64
	report := func(bytes int64) {
		mu.Lock()
		defer mu.Unlock()
		if verified += bytes; onProgress != nil {
			onProgress(verified, max(verified, s.topic.Bytes))
		}
	}
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(restore.MaxOpenPartitions)
	for partition := range s.topic.Partitions {
		workers.Go(func() error { return s.verifyPartition(ctx, partition, report) })
	}
	err := workers.Wait()
	s.topic.summarize()
	return err
}

// verifyPartition replaces a partition's plan with the one among it and its alternatives that restores the most.
func (s *topicSource) verifyPartition(ctx context.Context, partition int32, report func(bytes int64)) (err error) {
	planned := s.topic.plans[partition]
	var best *partitionPlan
	for i, p := range append([]partitionPlan{planned}, planned.alternatives...) {
		r := s.newReader(partition, p.start)
		r.plan, r.verifyOnly, r.hasFallback = &p, true, i < len(planned.alternatives) || best != nil
		if failure := r.verifyPlan(ctx, report); failure != nil {
			err = failure
		} else if best == nil || p.end-p.start > best.end-best.start {
			best = &p
		}
		if best != nil && best.problem == "" {
			err = nil
			break
		}
	}
	if err == nil { // Otherwise an unavailable broker may have a better replica.
		s.topic.plans[partition] = *best
	}
	return err
}

// verifyPlan shortens the reader's plan to what can be read, and sets its size.
func (r *partitionReader) verifyPlan(ctx context.Context, report func(bytes int64)) error {
	s, p, partition := r.topicSource, r.plan, r.partition
	for p.bytes = 0; r.cursor.Offset < p.end; {
		size, _, err := r.next(ctx)
		if errors.Is(err, errUnreadable) {
			cause := r.describeDamage() + s.describeUnreported(partition)
			r.cursor = deletedtopic.Cursor{Offset: p.skipUnreadable(r.cursor.Offset, cause)}
			r.damage = map[int32]string{}
			continue
		}
		if err != nil {
			return admin.Errorf(err, "failed to verify partition %d of deleted topic %s: %s",
				partition, s.topic.Name, admin.ErrorMessage(err))
		}
		p.bytes += size
		report(size)
	}
	return nil
}

// describeUnreported returns a clause that names the eligible replicas of a partition that were not found, or "".
func (s *topicSource) describeUnreported(partition int32) (text string) {
	var eligible, found []int32
	for _, r := range s.topic.replicas {
		if r.Replica.Partition != partition {
			continue
		}
		if found = append(found, r.broker); r.Replica.Assignment != nil {
			eligible = r.Replica.Assignment.Eligible
		}
	}
	for _, id := range eligible {
		if !slices.Contains(found, id) {
			text += fmt.Sprintf("; broker %d may have another replica, if it is down", id)
		}
	}
	return text
}

// batchStream is the io.ReadCloser of a partitionReader.
type batchStream struct {
	next    func() ([]byte, error)
	pending []byte
}

func (b *batchStream) Read(p []byte) (n int, err error) {
	for len(b.pending) == 0 {
		if b.pending, err = b.next(); err != nil {
			return 0, err
		}
	}
	n = copy(p, b.pending)
	b.pending = b.pending[n:]
	return n, nil
}

func (*batchStream) Close() error { return nil }

// Open implements restore.Source.
func (s *Source) Open(ctx context.Context, topic string, partition int32, offset int64) (io.ReadCloser, error) {
	t := s.topicNamed(topic)
	r := t.newReader(partition, max(offset, t.topic.plans[partition].start))
	return &batchStream{next: func() ([]byte, error) {
		if r.cursor.Offset >= r.plan.end {
			return nil, io.EOF
		}
		_, batches, err := r.next(ctx)
		if err != nil { // The error of a closed connection must not look like the end of the stream.
			return nil, fmt.Errorf("deleted partition %s-%d: %s", topic, partition, admin.ErrorMessage(err))
		}
		return batches, nil
	}}, nil
}
