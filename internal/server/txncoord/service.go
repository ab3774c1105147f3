package txncoord

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
)

// Topic is the internal topic that stores transaction state.
const Topic = topics.TransactionState

// commitTimeout limits how long a response waits for its records to be committed.
const commitTimeout = 5 * time.Second

// ServiceOptions holds the dependencies of a Service.
type ServiceOptions struct {
	NodeID int32
	Clock  coordinator.Clock
	Logger *slog.Logger
	Config *config.Values // Startup config; no transaction config is dynamic.
	// IsClockTrusted reports whether transactional IDs may be deleted because of their age. If it is nil, they may.
	IsClockTrusted func() bool
	// Timestamp returns the time in Unix ms to store for a clock reading. If it is nil, they are the same.
	Timestamp func(now time.Time) int64
	// TransactionVersion returns the finalized transaction.version feature level.
	TransactionVersion func() int16
	// OpenLog returns the log of a locally led partition of Topic, or nil if it is unusable.
	OpenLog     func(partition, leaderEpoch int32) coordinator.Log
	ProducerIDs *ProducerIDManager
	Markers     MarkerWriter
	// Budget limits the memory of transactional IDs. If nil, there is no limit.
	Budget *membudget.Account
	// Losses and Logs enable the recovery from lost writes. Either both are nil or neither.
	Losses *LossTracker
	Logs   LocalLogs
	// Activity records the aborts that the coordinator decides. It may be nil.
	Activity *activity.Store
}

// Service routes requests to the shard that owns their transactional ID. It is safe for concurrent
// use.
type Service struct {
	o        ServiceOptions
	settings Settings
	shards   *coordinator.Shards[*shard, *Machine]
	recovery *recovery
}

type shard struct {
	*coordinator.Shard[*Machine]
	epoch   int32 // Leader epoch, used as the coordinator epoch in markers.
	senders *markerSenders
	budget  *membudget.Part
}

// Stop stops the shard and then its marker senders.
func (sh *shard) Stop() {
	sh.Shard.Stop()
	sh.senders.stop()
	sh.budget.Set(0, nil)
}

// Call is the future result of a shard request; see Wait.
type Call = coordinator.Call

// NewService returns a Service with no shards. Apply starts them.
func NewService(o ServiceOptions) *Service {
	if o.Losses == nil {
		o.Losses = NewLossTracker()
	}
	s := &Service{o: o, settings: Settings{
		Expiration:         config.Get(o.Config, config.TransactionalIDExpirationMs),
		ExpiryInterval:     config.Get(o.Config, config.TransactionRemoveExpiredIntervalMs),
		IsClockTrusted:     o.IsClockTrusted,
		Timestamp:          o.Timestamp,
		TransactionVersion: o.TransactionVersion,
		NextProducerID:     o.ProducerIDs.TryNext,
	}}
	if o.Activity != nil {
		s.settings.RecordActivity = o.Activity.Record
	}
	s.shards = coordinator.NewShards(coordinator.ShardsOptions[*shard]{
		Partitions: config.Get(o.Config, config.TransactionStateLogNumPartitions),
		Start:      s.startShard,
	})
	s.recovery = newRecovery(&s.o, s.shards)
	s.settings.IncludesDamagedLog = s.recovery.includesDamagedLog
	return s
}

// Apply implements metadata.Subscriber. It starts and stops shards as partition leadership changes,
// and must run after the replication manager's Apply.
func (s *Service) Apply(image *metadata.Image, delta *metadata.Delta) { s.recovery.apply(image, delta) }

// isRecovering reports whether requests must wait for a recovery; see recovery.go.
func (s *Service) isRecovering() bool { return s.o.Losses.isPending.Load() }

// write submits a step to the shard that owns a transactional ID.
func (s *Service) write(id string, do step) *Call {
	if s.isRecovering() {
		return coordinator.CompletedCall(nil, coordinator.ErrLoading)
	}
	return s.shards.Write(id, do)
}

// read is like write for a step without records.
func (s *Service) read(id string, do step) *Call {
	if s.isRecovering() {
		return coordinator.CompletedCall(nil, coordinator.ErrLoading)
	}
	return s.shards.Read(id, do)
}

func (s *Service) startShard(partition, leaderEpoch int32) (*shard, bool) {
	log := s.o.OpenLog(partition, leaderEpoch)
	if log == nil {
		return nil, false
	}
	settings := s.settings
	settings.MaxBatchBytes = coordinator.BatchCapacity(log)
	// The shard opens its log, which reports any loss, before it replays the first record.
	settings.LostOffset = sync.OnceValue(func() int64 { return s.recovery.lostOffset(partition) })
	settings.budget = s.o.Budget.NewPart()
	sh := &shard{epoch: leaderEpoch, budget: settings.budget}
	logger := s.o.Logger.With("topic", Topic, "partition", partition)
	sh.senders = newMarkerSenders(&s.o, logger, sh)
	sh.senders.started.Add(1)
	sh.Shard = coordinator.Start(coordinator.Options[*Machine]{
		Log: log, NewMachine: func() *Machine { return NewMachine(settings) }, Clock: s.o.Clock, Logger: logger,
		CommitTimeout:   commitTimeout,
		LoadBufferBytes: config.Get(s.o.Config, config.TransactionStateLogLoadBufferSize),
		RunAction:       func(action any) { sh.senders.send(action.(writeMarkersAction)) },
	})
	sh.senders.started.Done()
	return sh, true
}

// Close stops all shards and fails pending requests with NOT_COORDINATOR.
func (s *Service) Close() {
	s.recovery.close()
	s.shards.Close()
}

// PartitionFor returns the partition of Topic that owns a transactional ID.
func (s *Service) PartitionFor(id string) int32 { return s.shards.PartitionFor(id) }

type step = coordinator.Step[*Machine]

// ValidateTimeout returns INVALID_TRANSACTION_TIMEOUT unless timeoutMs is positive and at most
// transaction.max.timeout.ms.
func (s *Service) ValidateTimeout(timeoutMs int32) *kerr.Error {
	if timeoutMs <= 0 ||
		time.Duration(timeoutMs)*time.Millisecond > config.Get(s.o.Config, config.TransactionMaxTimeoutMs) {
		return kerr.InvalidTransactionTimeout
	}
	return nil
}

// InitProducerID runs Machine.InitProducerID on the owning shard and waits for the result.
func (s *Service) InitProducerID(ctx context.Context, r InitProducerIDRequest) ProducerIDAndEpoch {
	return s.writeWithProducerID(ctx, r.TransactionalID,
		func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.InitProducerID(now, t, r)
		})
}

// EndTxn runs Machine.EndTxn on the owning shard and waits for the result.
func (s *Service) EndTxn(ctx context.Context, r EndTxnRequest) ProducerIDAndEpoch {
	return s.writeWithProducerID(ctx, r.TransactionalID,
		func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.EndTxn(now, t, r)
		})
}

// writeWithProducerID runs a step and, if it needs a new producer ID, retries it once an ID is
// available.
func (s *Service) writeWithProducerID(ctx context.Context, id string, do step) ProducerIDAndEpoch {
	for {
		result, e := Wait[ProducerIDAndEpoch](ctx, s.write(id, do))
		switch {
		case e != nil:
			return errorResult(e)
		case !result.needsID:
			return result
		}
		if err := s.o.ProducerIDs.AwaitAvailable(ctx); err != nil {
			s.o.Logger.Warn("failed to allocate a producer ID", "transactionalId", id, "error", err)
			return errorResult(kerr.CoordinatorLoadInProgress)
		}
	}
}

// AddPartitions submits Machine.AddPartitions; the response is an AddPartitionsResult. Verification
// works even while the log is not writable, so producers can keep writing to partitions they have
// already added.
func (s *Service) AddPartitions(r AddPartitionsRequest) *Call {
	submit := s.write
	if r.VerifyOnly {
		submit = s.read
	}
	return submit(r.TransactionalID, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.AddPartitions(now, t, r)
	})
}

// Describe submits Machine.Describe to each shard that owns one of ids.
func (s *Service) Describe(
	ids []string) *coordinator.FanOutCalls[string, kmsg.DescribeTransactionsResponseTransactionState] {
	return fanOutByID(s, ids, (*Machine).Describe, DescribeError)
}

// DescribeBytes fans [Machine.DescribeBytes] out to the shards. The size is 0 if a shard is unavailable.
func (s *Service) DescribeBytes(ids []string) *coordinator.FanOutCalls[string, int] {
	return fanOutByID(s, ids, (*Machine).DescribeBytes, func(string, *kerr.Error) int { return 0 })
}

func fanOutByID[A any](
	s *Service, ids []string, read func(*Machine, time.Time, coordinator.Token, []string) coordinator.Result,
	failed func(string, *kerr.Error) A,
) *coordinator.FanOutCalls[string, A] {
	return coordinator.FanOut(s.shards, ids, coordinator.FanOutSpec[*shard, string, A]{
		Key: func(id string) string { return id },
		Call: func(sh *shard, part []string) *Call {
			return sh.ReadMany(len(part), func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
				return read(m, now, t, part)
			})
		},
		Failed: failed,
	})
}

// List submits Machine.List to every shard on this broker.
func (s *Service) List(f ListFilter) []*Call {
	if s.isRecovering() {
		return []*Call{coordinator.CompletedCall(nil, coordinator.ErrLoading)}
	}
	shards := s.shards.All()
	calls := make([]*Call, 0, len(shards))
	for _, p := range slices.Sorted(maps.Keys(shards)) {
		calls = append(calls, shards[p].Read(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.List(now, t, f)
		}))
	}
	return calls
}

// Wait blocks until c completes and returns its response as a T, or the Kafka error for its
// failure.
func Wait[T any](ctx context.Context, c *Call) (T, *kerr.Error) {
	return coordinator.Wait[T](ctx, c)
}
