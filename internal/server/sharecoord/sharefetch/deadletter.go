package sharefetch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/sharestats"
	"minikafka/internal/spec/topics"
	"minikafka/protocol"
)

// A record that is rejected or reaches the delivery limit is persisted as archiving, then written
// to the dead-letter topic, and then persisted as archived. A new leader resumes at the second
// step, so the dead-letter topic receives each record at least once.

const (
	// maxDeadLetterBatches limits the dead-letter batches that a broker holds in memory.
	maxDeadLetterBatches = 8
	// maxDeadLetterBatchBytes limits a batch of several records.
	maxDeadLetterBatchBytes = 1 << 20
	deadLetterTimeout       = 30 * time.Second
	minDeadLetterBackoff    = 100 * time.Millisecond
	maxDeadLetterBackoff    = 10 * time.Second
)

// DeadLetterProducer writes to dead-letter topics. Its errors are kerr values if a broker rejected
// the request.
type DeadLetterProducer interface {
	// Produce appends a record batch with acks=all on the partition's local or remote leader.
	Produce(ctx context.Context, topic *metadata.Topic, partition int32, batch []byte) error
	// CreateTopic creates a topic with the default partition count and replication factor. It
	// succeeds if the topic exists.
	CreateTopic(ctx context.Context, name string, configs map[string]string) error
}

// DeadLetterFailure describes a failed write to a group's dead-letter topic.
type DeadLetterFailure struct {
	Group string
	Err   error
	time  time.Duration
}

// DeadLetterFailure returns the latest failure, or nil if it is older than five minutes or the
// group has since written successfully. The receiver may be nil.
func (m *Manager) DeadLetterFailure() *DeadLetterFailure {
	if m == nil {
		return nil
	}
	if f := m.deadLetterFailure.Load(); f != nil && m.now()-f.time < faultRetention {
		return f
	}
	return nil
}

var (
	// errDeadLetterConfig marks a failure that only an administrator can fix.
	errDeadLetterConfig = errors.New("invalid dead-letter topic")
	// errDeadLettersDisabled means that an administrator has given up the records that were waiting.
	errDeadLettersDisabled = errors.New("the group's errors.deadletterqueue.topic.name is no longer set")
)

// startDeadLetters starts a goroutine for m's archiving records, if necessary. The caller must hold
// mu.
func (p *Partition) startDeadLetters(m *machine) {
	if !p.deadLettering && len(m.deadLetters()) > 0 {
		p.deadLettering = true
		p.manager.startTask(p.writeDeadLetters)
	}
}

// writeDeadLetters runs until no record is archiving. Kafka archives records after five failed
// attempts, or at once if the topic is unusable. Here they wait for as long as the group names a
// dead-letter topic, because nothing else remembers which records have failed.
func (p *Partition) writeDeadLetters() {
	backoff := minDeadLetterBackoff
	for {
		m, letters := p.nextDeadLetters()
		if len(letters) == 0 {
			return
		}
		covered, records, err := p.writeDeadLetterBatch(letters)
		permanent := errors.Is(err, errDeadLettersDisabled)
		if permanent {
			covered = letters
			for _, l := range letters {
				records += l.last - l.first + 1
			}
		}
		if err != nil && p.ctx.Err() == nil {
			p.reportDeadLetterFailure(err, permanent, covered)
		} else if f := p.manager.deadLetterFailure.Load(); f != nil && f.Group == p.key.Group {
			p.manager.deadLetterFailure.CompareAndSwap(f, nil)
		}
		if err == nil || permanent {
			p.finishDeadLetters(m, covered, records, err)
			backoff = minDeadLetterBackoff
			continue
		}
		timer := clock.WithoutOffset(p.manager.opts.Clock).NewTimer(backoff)
		select {
		case <-timer.C():
		case <-p.ctx.Done():
			timer.Stop()
		}
		backoff = min(2*backoff, maxDeadLetterBackoff)
	}
}

func (p *Partition) reportDeadLetterFailure(err error, permanent bool, letters []deadLetter) {
	p.mu.Lock()
	p.recordFault(sharestats.DeadLetterFailed)
	p.mu.Unlock()
	p.manager.counters.failedDeadLetterWrites.Add(1)
	p.manager.deadLetterFailure.Store(&DeadLetterFailure{p.key.Group, err, p.manager.now()})
	if !permanent {
		p.logEvent(slog.LevelWarn, "failed to write to the dead-letter topic; retrying", "error", err)
		return
	}
	p.logEvent(slog.LevelError,
		"failed to write to the dead-letter topic; archiving the records without dead-letter records",
		"firstOffset", letters[0].first, "lastOffset", letters[len(letters)-1].last, "error", err)
}

// nextDeadLetters returns the archiving ranges. If there are none, the goroutine must exit.
func (p *Partition) nextDeadLetters() (m *machine, letters []deadLetter) {
	m = p.lockMachine()
	defer p.unlockMachine()
	if m != nil {
		letters = m.deadLetters()
	}
	p.deadLettering = len(letters) > 0
	return m, letters
}

// finishDeadLetters archives letters, which hold the given number of records. They were not written
// if err is set.
func (p *Partition) finishDeadLetters(m *machine, letters []deadLetter, records int64, err error) {
	current := p.lockMachine()
	defer p.unlockMachine()
	if current != m {
		return
	}
	event := DeadLettered
	if err != nil {
		event = DeadLetterDropped
	}
	m.events[event] += records
	m.archiveDeadLetters(letters)
}

// writeDeadLetterBatch writes one batch. It returns the prefix of letters that the batch covers, or
// nil if it failed before building the batch, and the number of records in the batch.
func (p *Partition) writeDeadLetterBatch(letters []deadLetter) (covered []deadLetter, records int64, err error) {
	select {
	case p.manager.deadLetterPermits <- struct{}{}:
		defer func() { <-p.manager.deadLetterPermits }()
	case <-p.ctx.Done():
		return nil, 0, p.ctx.Err()
	}
	ctx, cancel := context.WithTimeout(p.ctx, deadLetterTimeout)
	defer cancel()
	c := p.manager.groupConfig(p.group)
	topic, topicConfig, err := p.manager.findDeadLetterTopic(ctx, c.DeadLetterTopic)
	if err != nil {
		return nil, 0, err
	}
	b := deadLetterBuilder{
		group: p.key.Group, source: p.replica.TopicPartition(), timestampMs: p.manager.opts.Clock.Now().UnixMilli(),
		maxBytes: int(config.Get(topicConfig, config.MaxMessageBytes)), copyRecords: c.DeadLetterCopyRecord,
		letters: letters,
	}
	batch, covered, err := b.build(p.replica.Log())
	if batch == nil || err != nil {
		return covered, 0, err
	}
	records = int64(protocol.Batch(batch).Count())
	if err := p.manager.opts.DeadLetters.Produce(
		ctx, topic, p.key.Partition%int32(len(topic.Partitions)), batch,
	); err != nil {
		return covered, records, fmt.Errorf("producing to %s: %w", topic.Name, err)
	}
	return covered, records, nil
}

// findDeadLetterTopic returns a dead-letter topic and its configs, and creates it if that is
// allowed. The prefix and the topic config keep a group's owner from writing to arbitrary topics
// with the broker's permissions.
func (m *Manager) findDeadLetterTopic(ctx context.Context, name string) (*metadata.Topic, *config.Values, error) {
	const enableConfig = "errors.deadletterqueue.group.enable"
	c := m.opts.Config().DeadLetterQueue()
	switch {
	case name == "":
		return nil, nil, errDeadLettersDisabled
	case topics.IsReserved(name):
		return nil, nil, fmt.Errorf("%w: %s is reserved for internal topics", errDeadLetterConfig, name)
	case !strings.HasPrefix(name, c.TopicPrefix):
		return nil, nil, fmt.Errorf("%w: %s does not start with %q (errors.deadletterqueue.topic.name.prefix)",
			errDeadLetterConfig, name, c.TopicPrefix)
	}
	image := m.opts.Image()
	if image.TopicByName(name) == nil {
		if !c.AutoCreateTopics {
			return nil, nil, fmt.Errorf("%w: %s does not exist; create it with %s=true",
				errDeadLetterConfig, name, enableConfig)
		}
		err := m.opts.DeadLetters.CreateTopic(ctx, name, map[string]string{
			enableConfig:             "true",
			"message.timestamp.type": "CreateTime",
		})
		if err != nil {
			return nil, nil, fmt.Errorf("creating %s: %w", name, err)
		}
		image = m.opts.Image()
	}
	topic := image.TopicByName(name)
	if topic == nil || len(topic.Partitions) == 0 {
		return nil, nil, fmt.Errorf("%s is not in this broker's metadata yet", name)
	}
	values := m.opts.Config().Topic(image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: name}))
	if !values.DeadLetterQueue().TopicEnabled {
		return nil, nil, fmt.Errorf("%w: %s does not have %s=true", errDeadLetterConfig, name, enableConfig)
	}
	return topic, values, nil
}
