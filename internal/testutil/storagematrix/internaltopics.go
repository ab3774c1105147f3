package storagematrix

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/topics"
)

// Clients cannot read the internal topics as the coordinators do, so the matrix checks them through the
// coordinators. Each segment has the only record of one group, transactional ID or schema.

// producer is the state of a transactional ID.
type producer struct {
	id    int64
	epoch int16
}

// errWrongData means that a client received a record or value that was never acknowledged.
var errWrongData = errors.New("wrong data")

// populateInternalTopics writes three segments to each internal topic. The brokers' log.roll.ms is 1.
func (s *scenario) populateInternalTopics(client *kgo.Client) {
	admin := kadm.NewClient(client)
	for segment := range 3 {
		time.Sleep(2 * time.Millisecond) // The next timestamps must exceed log.roll.ms.
		name := fmt.Sprint("idle-", segment)
		s.commitOffset(admin, name)
		s.eventually("initializing a transactional ID", func(ctx context.Context) error {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID = &name
			req.TransactionTimeoutMillis = 60_000
			resp, err := req.RequestWith(ctx, client)
			if err != nil {
				return err
			}
			s.producers[name] = producer{resp.ProducerID, resp.ProducerEpoch}
			return kerr.ErrorForCode(resp.ErrorCode)
		})
		if !s.isKafka {
			s.eventually("registering a schema", func(ctx context.Context) (err error) {
				s.schemas[name], err = registerSchema(ctx, client, name)
				return err
			})
		}
		s.awaitFullISR()
	}
	s.setTopicConfig(admin, topics.ConsumerOffsets, "segment.ms", "86400000")
	s.setTopicConfig(admin, topics.TransactionState, "segment.ms", "86400000")
	if !s.isKafka {
		s.setTopicConfig(admin, topics.Schemas, "segment.ms", "86400000")
	}
}

// commitOffset commits committedOffset for a new group.
func (s *scenario) commitOffset(admin *kadm.Client, group string) {
	var offsets kadm.Offsets
	offsets.AddOffset(plainTopic, 0, committedOffset, -1)
	s.eventually("committing an offset", func(ctx context.Context) error {
		return admin.CommitAllOffsets(ctx, group, offsets)
	})
	s.groups = append(s.groups, group)
}

// coordinatorCheck returns the groups, transactional IDs or schemas whose acknowledged state a coordinator lacks.
// It fails if the coordinator is unavailable, or with errWrongData.
type coordinatorCheck func(context.Context, *kgo.Client) (lost []string, err error)

func (s *scenario) findLostOffsets(ctx context.Context, client *kgo.Client) (lost []string, err error) {
	responses := kadm.NewClient(client).FetchManyOffsets(ctx, s.groups...)
	for _, group := range s.groups {
		resp := responses[group]
		if errors.Is(resp.Err, kerr.GroupIDNotFound) {
			resp.Err = nil
		}
		if err := errors.Join(resp.Err, resp.Fetched.Error()); err != nil {
			return nil, err
		}
		if offset, ok := resp.Fetched.Lookup(plainTopic, 0); !ok {
			lost = append(lost, "group "+group)
		} else if offset.At != committedOffset {
			return nil, fmt.Errorf("%w: group %s has offset %d", errWrongData, group, offset.At)
		}
	}
	return lost, nil
}

func (s *scenario) findLostProducers(ctx context.Context, client *kgo.Client) (lost []string, err error) {
	names := slices.Sorted(maps.Keys(s.producers))
	described, err := kadm.NewClient(client).DescribeTransactions(ctx, names...)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		switch got, want := described[name], s.producers[name]; {
		case got.Err != nil && !errors.Is(got.Err, kerr.TransactionalIDNotFound):
			return nil, got.Err
		case got.Err == nil && got.ProducerID != want.id:
			return nil, fmt.Errorf("%w: %s has producer ID %d, want %d", errWrongData, name, got.ProducerID, want.id)
		case got.Err != nil || got.ProducerEpoch < want.epoch:
			lost = append(lost, "transactional ID "+name)
		}
	}
	return lost, nil
}

func (s *scenario) coordinatorChecks() []coordinatorCheck {
	return []coordinatorCheck{s.findLostOffsets, s.findLostProducers, s.findLostSchemas}
}

// retry runs the check until the coordinator is available or ctx is done.
func (check coordinatorCheck) retry(ctx context.Context, client *kgo.Client) (lost []string, err error) {
	for ; ; time.Sleep(500 * time.Millisecond) {
		if lost, err = check(ctx, client); err == nil || errors.Is(err, errWrongData) || ctx.Err() != nil {
			return lost, err
		}
	}
}

// checkInternalTopics fails if a coordinator is unavailable or has lost acknowledged state.
func (s *scenario) checkInternalTopics(client *kgo.Client) {
	for _, check := range s.coordinatorChecks() {
		lost, err := check.retry(s.context(), client)
		if len(lost) > 0 || errors.Is(err, errWrongData) {
			s.outcome = outcomeWrong
		}
		require.NoError(s.t, err)
		require.Empty(s.t, lost, "a coordinator has lost state")
	}
}
