package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/time/rate"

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

// errUnusableName is the error for records that wait for a partition whose directory cannot be created.
var errUnusableName = errors.New("the broker cannot store the topic's name")

// addRateFlag adds --rate, for newLimiter.
func addRateFlag(f *pflag.FlagSet, perSecond *float64) {
	const usage = "write at most this number of records per second, such as 50 or 0.5"
	f.Func("rate", usage, func(text string) (err error) {
		*perSecond, err = strconv.ParseFloat(text, 64)
		if isPositive := *perSecond > 0; err != nil || !isPositive {
			return errors.New("must be a number above 0")
		}
		return nil
	})
}

// newLimiter returns the limiter for a value of --rate, or nil for 0.
func newLimiter(perSecond float64) recordwriter.Limiter {
	if perSecond == 0 {
		return nil
	}
	const maxCatchUp = 50 * time.Millisecond // It covers a late timer, but no pause of the input.
	burst := 1 + int(min(perSecond*maxCatchUp.Seconds(), math.MaxInt32-1))
	limiter := rate.NewLimiter(rate.Limit(min(perSecond, math.MaxFloat64)), burst)
	limiter.AllowN(time.Now(), burst-1)
	return limiter
}

// producerOpts returns the options of a producer for the client properties. compression may be empty.
func (s *session) producerOpts(compression string) ([]kgo.Opt, error) {
	s.props["compression.type"] = cmp.Or(compression, s.props["compression.type"], "none")
	s.props["delivery.timeout.ms"] = cmp.Or(
		s.props["delivery.timeout.ms"], fmt.Sprint(defaultDeliveryTimeout.Milliseconds()),
	)
	opts, err := s.props.ProducerOpts()
	if err != nil {
		return nil, usageError("%w", err)
	}
	return opts, nil
}

// newWriter returns a writer with the properties, the timeout and the notices of the session. max.request.size
// replaces o.BatchBytes, and compression.type a missing codec. The end of interrupt gives the records in flight
// retryTimeout.
func (s *session) newWriter(
	interrupt context.Context, topic string, o recordwriter.Options,
) (_ *recordwriter.Writer, err error) {
	s.props["linger.ms"] = cmp.Or(s.props["linger.ms"], defaultLingerMs)
	if o.ClientOpts, err = s.producerOpts(""); err != nil {
		return nil, err
	}
	if size, err := strconv.ParseInt(s.props["max.request.size"], 10, 32); err == nil {
		o.BatchBytes = func() int32 { return max(int32(size), 1) }
	}
	codec, _ := protocol.CodecForType(s.props["compression.type"]) // producerOpts has validated it.
	o.Codec = cmp.Or(o.Codec, codec)
	o.Timeout = max(s.props.Millis("delivery.timeout.ms", defaultDeliveryTimeout), time.Millisecond)
	o.OnStall = (&stallReporter{session: s, topic: topic, interrupt: interrupt, reported: map[any]bool{}}).report
	w, err := recordwriter.New(s.ctx, s.client, topic, o)
	if err != nil {
		return nil, usageError("invalid client properties: %w", err)
	}
	return w, nil
}

// closeWriter is Close with a notice if it takes long.
func (s *session) closeWriter(w *recordwriter.Writer) error {
	return s.withTimeout(math.MaxInt64, w.Close) // The writer has its own timeout.
}

// stallReporter tells the user why records wait. The session reports a broker that it cannot reach.
type stallReporter struct {
	session   *session
	topic     string
	interrupt context.Context //nolint:containedctx // It lasts as long as the writer.
	reported  map[any]bool    // The quota, and each error code.
	checkedAt time.Time       // When report last checked the logs.
}

// report returns an error if the user has interrupted the command, or if the topic's name is unusable.
func (r *stallReporter) report(ctx context.Context, stall recordwriter.Stall) error {
	notifyOnce := func(subject any, format string, args ...any) {
		if !r.reported[subject] {
			r.reported[subject] = true
			r.session.printAsyncNotice(format, args...)
		}
	}
	if stall.Throttle > 0 {
		notifyOnce("quota", "a client quota slows the writes to topic %s; see minikafka quota list", r.topic)
	}
	if code, ok := errors.AsType[*kerr.Error](stall.Cause); ok && stall.Duration >= waitNoticeDelay {
		notifyOnce(code, "retrying after %v", stall.Cause)
	}
	switch {
	case stall.Duration > retryTimeout && r.interrupt.Err() != nil:
		return errSignaled
	case errors.Is(stall.Cause, kerr.KafkaStorageError) && min(stall.Duration, time.Since(r.checkedAt)) > retryTimeout:
		// The delay lets another replica take over.
		if l := r.session.findUnavailableLog(ctx, r.topic); l != nil && l.UnusableName {
			return fmt.Errorf("failed to produce to topic %s: %w", r.topic, errUnusableName)
		}
		r.checkedAt = time.Now()
	}
	return nil
}

// findUnavailableLog returns a partition whose leader cannot use its log, or nil.
func (s *session) findUnavailableLog(ctx context.Context, topic string) *admin.UnavailableLog {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	t, err := s.FindTopic(ctx, topic)
	if err != nil {
		return nil
	}
	if logs := s.UnavailableLogs(ctx, kadm.TopicDetails{topic: t}); len(logs) > 0 {
		return &logs[0]
	}
	return nil
}

// explainWrite adds the remedy to the error of a writer, if the topic's configs, a size limit, a restore or an
// unavailable log has caused it.
func (s *session) explainWrite(topic string, err error) error {
	if failed, ok := errors.AsType[*recordwriter.RecordError](err); ok {
		failed.Cause = s.ProduceError(s.ctx, topic, failed.Cause)
	}
	if own, _ := strconv.Atoi(s.props["max.request.size"]); own > 0 && errors.Is(err, kerr.MessageTooLarge) {
		if limit, _ := s.MaxMessageBytes(s.ctx, topic); own < int(limit) {
			return exitErrorf(exitFailure, "%w\nRaise the client's max.request.size, which is %d", err, own)
		}
	}
	stall, isStall := errors.AsType[*recordwriter.StallError](err)
	if !isStall && !errors.Is(err, errUnusableName) {
		return err
	}
	ctx, cancel := context.WithTimeout(s.ctx, retryTimeout)
	defer cancel()
	if cause := s.CheckWritable(ctx, topic); cause != nil {
		return exitErrorf(exitFailure, "%w: %w", err, cause)
	}
	if !isStall || errors.Is(stall.Cause, kerr.KafkaStorageError) {
		if l := s.findUnavailableLog(s.ctx, topic); l != nil {
			f := l.Finding()
			return exitErrorf(exitFailure, "%w\n%s %s", err, f.Cause, f.Remedy)
		}
	}
	switch {
	case !isStall:
		return err
	case errors.Is(stall.Cause, kerr.KafkaStorageError):
		return exitErrorf(exitUnavailable, "%w\nSee the state of the disks with: minikafka cluster health", err)
	case errors.Is(stall.Cause, recordwriter.ErrConnectionLost):
		err = fmt.Errorf("%w\nIf a proxy or the broker's socket.request.max.bytes limits requests, "+
			"set a lower limit with -X max.request.size=BYTES", err)
	}
	return admin.Errorf(admin.ErrUnavailable, "%v", err)
}
