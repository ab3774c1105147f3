package recordredrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/kclient/systemtopic"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
	"minikafka/records/recordwriter"
)

const (
	// transactionTimeout bounds a batch, and the time for which a killed run blocks read_committed consumers.
	transactionTimeout = time.Minute
	// creationTimeout is how long a cluster may take to create the topic of its transactions.
	creationTimeout = 4 * time.Second
	// A batch starts at minBatchBytes, and grows until it takes batchDuration. A slow link thus makes progress too.
	minBatchBytes, maxGrowth = 256 << 10, 16
	batchDuration            = time.Second
	// letterOverhead is the memory that a letter needs in a batch besides its bytes.
	letterOverhead = 300
)

func (r *Redriver) transactionalID() string { return "minikafka.redrive." + r.Ranges[0].Topic }

// probeTransactions sets r.hasTransactions. It only looks for the coordinator, so it fences no other run.
func (r *Redriver) probeTransactions(ctx context.Context) error {
	start, cluster := time.Now(), r.Source.Cluster
	return kclient.Retry(ctx, kclient.Policy{MaxElapsed: transactionTimeout}, func(ctx context.Context) error {
		err := cluster.FindTxnCoordinators(ctx, r.transactionalID()).Error()
		isMissing := errors.Is(err, kerr.CoordinatorNotAvailable) && time.Since(start) > creationTimeout
		if isMissing { // A single broker cannot create this topic with its default replication factor.
			_, err := cluster.FindTopic(ctx, topics.TransactionState)
			isMissing = admin.IsNotFound(err) || admin.IsAuthorizationError(err)
		}
		if r.hasTransactions = err == nil; !isMissing && !isDeclined(err) {
			return err
		}
		r.forgoTransactions(err)
		return nil
	})
}

func isDeclined(err error) bool { return kclient.IsRejection(err) || admin.IsDeclined(err) }

func (r *Redriver) forgoTransactions(cause error) {
	r.hasTransactions = false
	r.warn(fmt.Sprintf("letters can be sent twice if this run is killed or another one runs meanwhile, "+
		"because transactions with the ID %s are unavailable: %s",
		r.transactionalID(), cmp.Or(admin.DeclineReason(cause), admin.ErrorMessage(cause))))
}

// sender sends one batch at a time, while the scan fills the next one. It does not use a recordwriter.Writer, which
// serves one topic and replaces its clients: a transaction needs one producer for all destinations and the receipts.
type sender struct {
	*Redriver
	client        *kgo.Client
	keyPrefix     string
	filling, busy *batch
	// await returns the outcome of the busy batch, whose goroutine owns the counts of sent letters until then.
	await func() error
	limit int // The size at which filling is sent.
}

// batch holds copies of letters. Its memory is reused.
type batch struct {
	letters []outgoing
	headers []kgo.RecordHeader
	data    []byte
	bytes   int
	elapsed time.Duration
}

type outgoing struct {
	kgo.Record
	from position
	to   *Destination
}

func (r *Redriver) newClient() (*kgo.Client, error) {
	limits := map[string]int32{} // The client's goroutines read it.
	for _, d := range r.Destinations {
		limits[d.Topic] = max(d.maxBytes, 512) // That is the least that franz-go accepts.
	}
	opts := slices.Concat(r.Client.Opts(), []kgo.Opt{kgo.ProducerBatchCompression(kgo.NoCompression())}, r.ClientOpts,
		[]kgo.Opt{
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.StopProducerOnDataLossDetected(),
			kgo.ProducerBatchMaxBytesFn(func(topic string) int32 { return cmp.Or(limits[topic], defaultMaxBytes) }),
			kgo.MaxBufferedRecords(math.MaxInt32), kgo.RecordDeliveryTimeout(0), kgo.UnknownTopicRetries(-1),
			kgo.RetryTimeout(transactionTimeout), kgo.MetadataMinAge(100 * time.Millisecond),
			kclient.RetryClosedConnections(),
		})
	if r.hasTransactions {
		opts = append(opts, kgo.TransactionalID(r.transactionalID()), kgo.TransactionTimeout(transactionTimeout))
	}
	return kgo.NewClient(opts...)
}

// takeOver fences any other run, which ends its transaction, and only then reads the memory. So the memory has every
// letter that another run will ever commit before this one is fenced in turn.
func (s *sender) takeOver(ctx context.Context) error {
	// The run of another topic blocks the memory while it commits, or until its timeout if it is killed then.
	policy := kclient.Policy{
		MinBackoff: 10 * time.Millisecond, MaxElapsed: 2 * transactionTimeout, Permanent: []error{admin.ErrRejected},
	}
	return kclient.Retry(ctx, policy, func(ctx context.Context) error {
		_, _, err := s.client.ProducerID(ctx)
		if s.hasTransactions && isDeclined(err) { // Finding the coordinator needs only the ACL Describe.
			s.forgoTransactions(err)
			s.client.Close()
			s.client, _ = s.newClient() // It has accepted these options before.
			err = nil
		}
		if err != nil {
			return err
		}
		listed, err := s.Source.Cluster.ListTopicsWithInternal(kadm.WithAuthorizedOps(ctx), topics.Redriven)
		switch t := listed[topics.Redriven]; {
		case errors.Is(t.Err, kerr.UnknownTopicOrPartition): // The next attempt checks the new topic.
			err = cmp.Or(systemtopic.Create(ctx, s.Client, topics.Redriven), t.Err)
		case len(t.AuthorizedOperations) > 0 && !slices.Contains(t.AuthorizedOperations, kadm.OpWrite):
			err = kerr.TopicAuthorizationFailed // Each run would send the letters, and then fail to list them.
		default:
			err = cmp.Or(err, t.Err)
		}
		if err != nil {
			return fmt.Errorf("failed to create or write topic %s, which lists the sent letters and needs "+
				"cleanup.policy=compact: %w", topics.Redriven, err)
		}
		return s.loadMemory(ctx)
	})
}

// add copies l, unless its destination has as many letters as the user has accepted.
func (s *sender) add(l *letter) error {
	if l.to.queued == l.to.Letters {
		return nil
	}
	l.to.queued++
	b, firstHeader := s.filling, len(s.filling.headers)
	for _, h := range l.Headers {
		b.headers = append(b.headers, kgo.RecordHeader{Key: h.Key, Value: b.clone(h.Value)})
	}
	b.letters = append(b.letters, outgoing{
		Topic: l.to.Topic, Partition: l.partition, Key: b.clone(l.Key), Value: b.clone(l.Value),
		Headers: b.headers[firstHeader:], from: position{l.Partition, l.Offset, l.Timestamp.UnixMilli()}, to: l.to,
	})
	if b.bytes += letterOverhead + int(recordwriter.Size(l.Record)); b.bytes < s.limit {
		return nil
	}
	return s.flush()
}

// clone keeps the difference between null and empty.
func (b *batch) clone(data []byte) []byte {
	if len(data) == 0 {
		return slices.Clone(data)
	}
	b.data = append(b.data, data...)
	return b.data[len(b.data)-len(data):]
}

// flush waits for the busy batch, and starts to send the next one.
func (s *sender) flush() error {
	if err := s.await(); err != nil || len(s.filling.letters) == 0 {
		return err
	}
	b, done := s.filling, s.busy
	if done.elapsed > 0 {
		growth := min(maxGrowth, batchDuration.Seconds()/done.elapsed.Seconds())
		s.limit = min(max(minBatchBytes/maxGrowth, int(growth*float64(done.bytes))), s.BatchBytes)
	}
	scale := float64(s.limit) / float64(b.bytes)
	*done = batch{letters: reuse(done.letters, b.letters, scale), headers: reuse(done.headers, b.headers, scale),
		data: reuse(done.data, b.data, scale)}
	s.filling, s.busy, s.await = done, b, admin.InBackground(func() error { return s.send(b) })
	return nil
}

// reuse empties s, and gives it room for a multiple of latest. Growing a large batch in steps would take longer.
func reuse[T any](s, latest []T, scale float64) []T {
	return slices.Grow(s[:0], int(float64(len(latest))*min(scale, maxGrowth))+1)
}

// send writes the letters of b, and then the receipts of those that are stored.
func (s *sender) send(b *batch) error {
	defer func(start time.Time) { b.elapsed = time.Since(start) }(time.Now())
	ctx, cancel := context.WithTimeout(context.Background(), transactionTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, s.client.Close)() // Only that fails the records that are in flight.
	if s.hasTransactions {
		if err := s.client.BeginTransaction(); err != nil {
			return explainWrite(err)
		}
	}
	stored, failure := s.produce(ctx, b.letters)
	err, risk := failure, "Consumers without isolation.level=read_committed"
	if failure == nil || !s.hasTransactions {
		err = s.writeReceipts(ctx, stored)
	}
	if s.hasTransactions { // If an abort fails, the timeout or the next run ends the transaction.
		err = cmp.Or(err, explainWrite(s.client.EndTransaction(ctx, kgo.TransactionEndTry(err == nil))))
	} else {
		risk = "Consumers"
	}
	if err != nil {
		return fmt.Errorf("%w\n%s can receive the last %s twice", cmp.Or(failure, err), risk,
			humanize.Count(len(b.letters), "letter"))
	}
	for i := range stored {
		stored[i].to.Sent++
	}
	s.Sent += len(stored)
	return failure
}

func (s *sender) writeReceipts(ctx context.Context, letters []outgoing) error {
	positions := make([]position, len(letters))
	for i := range letters {
		positions[i] = letters[i].from
	}
	if err := s.client.ProduceSync(ctx, newReceipts(s.keyPrefix, positions)...).FirstErr(); err != nil {
		return fmt.Errorf("failed to list the sent letters in topic %s: %w", topics.Redriven, explainWrite(err))
	}
	return nil
}

// produce returns the letters that are acknowledged, and the error of the first other one.
func (s *sender) produce(ctx context.Context, letters []outgoing) (stored []outgoing, failure error) {
	records := make([]*kgo.Record, len(letters))
	for i := range letters {
		records[i] = &letters[i].Record
	}
	results := s.client.ProduceSync(ctx, records...)
	if results.FirstErr() == nil {
		return letters, nil
	}
	errs := map[*kgo.Record]error{}
	for _, result := range results {
		errs[result.Record] = result.Err
	}
	for i, l := range letters {
		if err := errs[records[i]]; err == nil {
			stored = append(stored, l)
		} else if failure == nil {
			failure = fmt.Errorf("failed to write to %s-%d, from the letter in partition %d at offset %d on: %w",
				l.Topic, l.Partition, l.from.partition, l.from.offset, explainWrite(err))
		}
	}
	return stored, failure
}

// awaitMarkers lets a consumer that starts after the run find its letters. A commit returns before they are visible.
func (s *sender) awaitMarkers(ctx context.Context) {
	id, policy := s.transactionalID(), kclient.Policy{MinBackoff: 2 * time.Millisecond, MaxElapsed: creationTimeout}
	_ = kclient.Retry(ctx, policy, func(ctx context.Context) error { // The letters are sent in any case.
		if described, _ := s.Source.Cluster.DescribeTransactions(ctx, id); described[id].State == "PrepareCommit" {
			return errors.New("the commit is not complete")
		}
		return nil
	})
}

func explainWrite(err error) error {
	switch {
	case errors.Is(err, kerr.ProducerFenced) || errors.Is(err, kerr.InvalidProducerEpoch):
		return admin.Errorf(admin.ErrRejected, "another redrive has taken over, or the transaction has timed out")
	case errors.Is(err, kgo.ErrClientClosed) || errors.Is(err, context.DeadlineExceeded):
		return admin.Errorf(admin.ErrUnavailable, "no acknowledgement for %v", transactionTimeout)
	}
	return err
}
