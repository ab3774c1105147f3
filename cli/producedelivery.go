package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/protocol"
	"minikafka/records/recordwriter"
)

const (
	// defaultDeliveryTimeout applies if delivery.timeout.ms is not set.
	defaultDeliveryTimeout = 15 * time.Second
	// defaultLingerMs applies if linger.ms is not set. It is that of Java's producer.
	defaultLingerMs = "5"
)

var (
	errNoAcknowledgement = admin.Errorf(admin.ErrUnavailable, "no acknowledgement")
	// errUnusableName is the error for records that wait for a partition whose directory cannot be created.
	errUnusableName = errors.New("the broker cannot store the topic's name")
)

// deliveryConfig describes how a command writes records to one topic.
type deliveryConfig struct {
	topic       string
	compression string          // If it is empty, compression.type applies.
	partitioner kgo.Partitioner // If it is nil, each record has its partition.
	// onlyPartition, unless nil, is the partition of all records. It narrows the diagnosis of a failure.
	onlyPartition *int32
	// maxMessageBytes is that of the topic. If it is 0, the delivery requests it.
	maxMessageBytes int32
	// rate and onStored are those of recordwriter.Options.
	rate     float64
	onStored func(number int, offset int64)
}

// delivery is a recordwriter.Writer with the properties, the timeouts and the diagnoses of a session.
type delivery struct {
	*recordwriter.Writer // Nil before start.
	deliveryConfig
	client *kgo.Client
	target *recordwriter.Target
	// batchLimit waits for max.request.size or the topic's max.message.bytes. It returns 0 if neither is known.
	batchLimit func() int32
	session    *session
	interrupt  context.Context //nolint:containedctx // It lasts as long as the delivery.
	timeout    time.Duration   // The delivery timeout.
	checkedAt  time.Time       // When checkStall last checked the logs.
	// throttledUntil is the end of the latest throttle time, in Unix nanoseconds. It outlives the throttled
	// connection, so a stall may have another cause.
	throttledUntil   atomic.Int64
	hasReportedQuota bool
}

// addRateFlag adds --rate, for deliveryConfig.
func addRateFlag(f *pflag.FlagSet, rate *float64) {
	f.Func("rate", "write at most this number of records per second, such as 50 or 0.5", func(text string) (err error) {
		*rate, err = strconv.ParseFloat(text, 64)
		if isPositive := *rate > 0; err != nil || !isPositive {
			return errors.New("must be a number above 0")
		}
		return nil
	})
}

// newDelivery returns a delivery that connects in the background. The caller must call close.
func (s *session) newDelivery(config deliveryConfig) (*delivery, error) {
	d := &delivery{deliveryConfig: config, session: s}
	if size, err := strconv.ParseInt(s.props["max.request.size"], 10, 32); err == nil {
		d.maxMessageBytes = max(int32(size), 1)
	}
	ctx, cluster, known := s.ctx, s.Cluster, d.maxMessageBytes
	d.batchLimit = admin.InBackground(func() int32 {
		if known > 0 {
			return known
		}
		ctx, cancel := context.WithTimeout(ctx, retryTimeout)
		defer cancel()
		limit, _ := cluster.MaxMessageBytes(ctx, config.topic)
		return limit
	})
	s.props["linger.ms"] = cmp.Or(s.props["linger.ms"], defaultLingerMs)
	// The Writer applies max.request.size, of which franz-go would reject some values.
	client, err := s.newProducer(config.compression,
		kgo.ProducerBatchMaxBytes(recordwriter.DefaultBatchBytes), kgo.WithHooks(d))
	if err != nil {
		return nil, err
	}
	d.client, d.target = client, recordwriter.Connect(ctx, client, config.topic, config.onlyPartition)
	return d, nil
}

// start lets the delivery accept records. The caller must then call finish. The end of interrupt rejects further
// records, and gives the earlier ones retryTimeout.
func (d *delivery) start(interrupt context.Context) {
	s := d.session
	d.interrupt, d.timeout = interrupt, s.props.Millis("delivery.timeout.ms", defaultDeliveryTimeout)
	codec, _ := protocol.CodecForType(s.props["compression.type"]) // newProducer has validated it.
	d.Writer = recordwriter.New(s.ctx, d.target, recordwriter.Options{
		BatchBytes: d.batchLimit(), Codec: codec, Partitioner: d.partitioner, Rate: d.rate,
		OnStored: d.onStored, OnRetry: newRetryReporter(s), OnStall: d.checkStall,
	})
}

func (d *delivery) close() { d.client.Close() }

// newProducer creates a producer client from the client properties. compression may be empty.
func (s *session) newProducer(compression string, extraOpts ...kgo.Opt) (*kgo.Client, error) {
	s.props["compression.type"] = cmp.Or(compression, s.props["compression.type"], "none")
	s.props["delivery.timeout.ms"] = cmp.Or(
		s.props["delivery.timeout.ms"], fmt.Sprint(defaultDeliveryTimeout.Milliseconds()),
	)
	opts, err := s.props.ProducerOpts()
	if err != nil {
		return nil, usageError("%w", err)
	}
	return s.newClient(append(opts, extraOpts...)...)
}

// send writes r to the topic. After an interruption it returns errSignaled.
func (d *delivery) send(r *kgo.Record) error {
	err := d.Write(d.interrupt, r)
	if err != nil && d.interrupt.Err() != nil {
		return errSignaled
	}
	return err
}

// finish is Close with a notice if it takes long.
func (d *delivery) finish() error {
	return d.session.withTimeout(math.MaxInt64, d.Close) // checkStall ends the wait.
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (d *delivery) OnBrokerThrottle(_ kgo.BrokerMetadata, throttle time.Duration, _ bool) {
	until := time.Now().Add(throttle).UnixNano()
	for known := d.throttledUntil.Load(); known < until && !d.throttledUntil.CompareAndSwap(known, until); {
		known = d.throttledUntil.Load()
	}
}

// checkStall reports once that records wait for a quota. It returns an error in these cases:
//   - The delivery timeout has elapsed.
//   - The user has interrupted the command, and retryTimeout has elapsed.
//   - The topic's name is unusable.
func (d *delivery) checkStall(ctx context.Context, stalled time.Duration) error {
	throttle := time.Until(time.Unix(0, d.throttledUntil.Load()))
	if throttle > 0 && !d.hasReportedQuota {
		d.hasReportedQuota = true
		d.session.printAsyncNotice("a client quota slows the writes to topic %s; see minikafka quota list", d.topic)
	}
	switch {
	case stalled > d.timeout && throttle > 0:
		return fmt.Errorf("failed to produce to topic %s: %w for %v (a broker has reported a quota delay, which ends "+
			"in %v; if that is the cause, raise the quota or the client's delivery.timeout.ms)",
			d.topic, errNoAcknowledgement, d.timeout, throttle.Round(time.Millisecond))
	case stalled > d.timeout:
		return fmt.Errorf("failed to produce to topic %s: %w for %v", d.topic, errNoAcknowledgement, d.timeout)
	case stalled > retryTimeout && d.interrupt.Err() != nil:
		return errSignaled
	case min(stalled, time.Since(d.checkedAt)) > retryTimeout: // The delay lets another replica take over.
		if l := d.findUnavailableLog(ctx); l != nil && l.UnusableName {
			return fmt.Errorf("failed to produce to topic %s: %w", d.topic, errUnusableName)
		}
		d.checkedAt = time.Now()
	}
	return nil
}

// findUnavailableLog returns a target partition whose leader cannot use its log, or nil.
func (d *delivery) findUnavailableLog(ctx context.Context) *admin.UnavailableLog {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	t, err := d.session.FindTopic(ctx, d.topic)
	if err != nil {
		return nil
	}
	for _, l := range d.session.UnavailableLogs(ctx, kadm.TopicDetails{d.topic: t}) {
		if d.onlyPartition == nil || *d.onlyPartition == l.Partition {
			return &l
		}
	}
	return nil
}

// explain adds the remedy to an error of send or finish, if the topic's configs, a size limit, a restore or an
// unavailable log has caused it.
func (d *delivery) explain(err error) error {
	s := d.session
	if failed, ok := errors.AsType[*recordwriter.RecordError](err); ok {
		failed.Cause = s.ProduceError(s.ctx, d.topic, failed.Cause)
	}
	if own, _ := strconv.Atoi(s.props["max.request.size"]); own > 0 && errors.Is(err, kerr.MessageTooLarge) {
		if limit, _ := s.MaxMessageBytes(s.ctx, d.topic); own < int(limit) {
			return exitErrorf(exitFailure, "%w\nRaise the client's max.request.size, which is %d", err, own)
		}
	}
	causes := []error{errUnusableName, errNoAcknowledgement, context.DeadlineExceeded}
	if !slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) }) {
		return err
	}
	ctx, cancel := context.WithTimeout(s.ctx, retryTimeout)
	defer cancel()
	if cause := s.CheckWritable(ctx, d.topic); cause != nil {
		return exitErrorf(exitFailure, "%w: %w", err, cause)
	}
	l := d.findUnavailableLog(s.ctx)
	if l == nil {
		return err
	}
	f := l.Finding()
	return exitErrorf(exitFailure, "%w\n%s %s", err, f.Cause, f.Remedy)
}
