package recordredrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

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
	// isolationTimeout limits the search for the rejected letters of a batch, which leaves time for the commit.
	isolationTimeout = transactionTimeout / 3
	// creationTimeout is how long a cluster may take to create the topic of its transactions.
	creationTimeout = 4 * time.Second
	// A batch starts at minBatchBytes, and grows until it takes batchDuration. A slow link thus makes progress too.
	minBatchBytes, maxGrowth = 256 << 10, 16
	batchDuration            = time.Second
	// letterOverhead is the memory that a letter needs in a batch besides its bytes.
	letterOverhead = 300
)

var errManyRejections = errors.New("the broker has rejected many letters")

func (r *Redriver) transactionalID() string { return "minikafka.redrive." + r.Ranges[0].Topic }

// probeTransactions sets r.hasTransactions. It only looks for the coordinator, so it fences no other run.
func (r *Redriver) probeTransactions(ctx context.Context) error {
	start, cluster := time.Now(), r.Source.Cluster
	findState := func() error {
		_, err := cluster.FindTopic(ctx, topics.TransactionState)
		return err
	}
	if r.DryRun && admin.IsNotFound(findState()) { // The search for the coordinator would create that topic.
		return nil
	}
	return kclient.Retry(ctx, kclient.Policy{MaxElapsed: transactionTimeout}, func(ctx context.Context) error {
		err := cluster.FindTxnCoordinators(ctx, r.transactionalID()).Error()
		isMissing := errors.Is(err, kerr.CoordinatorNotAvailable) && time.Since(start) > creationTimeout
		if isMissing { // A single broker cannot create this topic with its default replication factor.
			err := findState()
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
	reason := cmp.Or(admin.DeclineReason(cause), admin.ErrorMessage(cause))
	if admin.IsAuthorizationError(cause) {
		reason += "; grant access with: minikafka acl allow USER write --transactional-id " + r.transactionalID()
	}
	r.warn(fmt.Sprintf("letters can be sent twice if this run is killed or another one runs meanwhile, "+
		"because transactions with the ID %s are unavailable: %s", r.transactionalID(), reason))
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
	letters  []outgoing
	rejected []*outgoing // The letters that the broker has rejected on their own.
	headers  []kgo.RecordHeader
	data     []byte
	bytes    int
	elapsed  time.Duration
}

type outgoing struct {
	kgo.Record
	from position
	to   *Destination
	err  error // The outcome of the last attempt.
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
			// A rejection then fails all later letters of its partition, so none overtakes a letter that is repeated.
			kgo.ManualFlushing(), kgo.MaxBufferedBytes(0),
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
		if err := s.checkMemoryAccess(ctx, func(ctx context.Context) error { // The next attempt checks the new topic.
			return cmp.Or[error](systemtopic.Create(ctx, s.Client, topics.Redriven), kerr.UnknownTopicOrPartition)
		}); err != nil {
			return err
		}
		return s.loadMemory(ctx)
	})
}

// add copies l, unless its destination has as many letters as the user has accepted.
func (s *sender) add(l *letter) error {
	if l.to.queued == l.to.Letters {
		return unsendablef("topic %s would get more letters than the preview has shown; try again", l.to.Topic)
	}
	l.to.queued++
	b, firstHeader := s.filling, len(s.filling.headers)
	for _, h := range l.Headers {
		b.headers = append(b.headers, kgo.RecordHeader{Key: h.Key, Value: b.clone(h.Value)})
	}
	b.letters = append(b.letters, outgoing{
		Topic: l.to.Topic, Partition: l.partition, Key: b.clone(l.Key), Value: b.clone(l.Value),
		Headers: b.headers[firstHeader:], from: l.position(), to: l.to,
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

// settle waits for the busy batch, and counts its rejected letters.
func (s *sender) settle() error {
	err := s.await()
	for _, l := range s.busy.rejected {
		_ = s.reportUnsendable(l.from, unsendablef("topic %s has rejected it", l.Topic)) // It only counts the letter.
		if errors.Is(l.err, kerr.InvalidRecord) {
			s.warn("topic " + l.Topic + " has rejected letters with INVALID_RECORD; " +
				"they may lack a schema or a key that it requires")
		} else {
			s.warn("topic " + l.Topic + " has rejected letters with MESSAGE_TOO_LARGE; raise its max.message.bytes")
		}
	}
	s.busy.rejected = nil
	return err
}

// flush waits for the busy batch, and starts to send the next one.
func (s *sender) flush() error {
	if err := s.settle(); err != nil || len(s.filling.letters) == 0 {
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
	letters := make([]*outgoing, len(b.letters))
	for i := range letters {
		letters[i] = &b.letters[i]
	}
	failure := s.store(ctx, b, letters, time.Now().Add(isolationTimeout))
	stored := slices.DeleteFunc(letters, func(l *outgoing) bool { return l.err != nil })
	err, risk := failure, "Consumers without isolation.level=read_committed"
	if failure == nil || errors.Is(failure, errManyRejections) || !s.hasTransactions {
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
	for _, l := range stored {
		l.to.Sent++
	}
	s.Sent += len(stored)
	return failure
}

func (s *sender) writeReceipts(ctx context.Context, letters []*outgoing) error {
	positions := make([]position, len(letters))
	for i, l := range letters {
		positions[i] = l.from
	}
	var receipts []*outgoing
	for _, r := range newReceipts(s.keyPrefix, positions) {
		receipts = append(receipts, &outgoing{Record: *r})
	}
	if failed := s.produce(ctx, receipts); len(failed) > 0 {
		return fmt.Errorf("failed to list the sent letters in topic %s: %w",
			topics.Redriven, explainWrite(failed[0].err))
	}
	return nil
}

// store writes letters of b, and adds those that the broker rejects to b.rejected. The broker rejects whole batches,
// so store repeats the failed letters in halves, until the deadline. An abort would be simpler, but each further run
// would then show the preceding letters again to the consumers that read uncommitted records.
func (s *sender) store(ctx context.Context, b *batch, letters []*outgoing, deadline time.Time) error {
	failed := s.produce(ctx, letters)
	for _, l := range failed {
		if !errors.Is(l.err, kerr.InvalidRecord) && !errors.Is(l.err, kerr.MessageTooLarge) {
			return fmt.Errorf("failed to write to %s-%d, from the letter in %s on: %w",
				l.Topic, l.Partition, s.locate(l.from), explainWrite(l.err))
		}
	}
	if len(failed) == 0 || len(letters) == 1 {
		b.rejected = append(b.rejected, failed...)
		return nil
	}
	for half := range slices.Chunk(failed, (len(failed)+1)/2) {
		if time.Now().After(deadline) {
			return errManyRejections
		} else if err := s.store(ctx, b, half, deadline); err != nil {
			return err
		}
	}
	return nil
}

// produce sets the outcome of each record, and returns those that are not acknowledged.
func (s *sender) produce(ctx context.Context, records []*outgoing) (failed []*outgoing) {
	var wg sync.WaitGroup
	wg.Add(len(records))
	for _, r := range records {
		s.client.Produce(ctx, &r.Record, func(_ *kgo.Record, err error) {
			r.err = err
			wg.Done()
		})
	}
	_ = s.client.Flush(ctx) // The end of ctx fails the records.
	wg.Wait()
	for _, r := range records {
		if r.err != nil {
			failed = append(failed, r)
		}
	}
	return failed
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
