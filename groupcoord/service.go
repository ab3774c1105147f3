package groupcoord

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/sharecoord"
	"minikafka/internal/spec/topics"
)

// Topic is the internal topic that stores group metadata and committed offsets.
const Topic = topics.ConsumerOffsets

// ServiceOptions holds the configuration and dependencies of a Service.
type ServiceOptions struct {
	NodeID int32
	Clock  coordinator.Clock
	Logger *slog.Logger
	Config *config.Values // broker config at startup
	// Values returns the current broker config, including dynamic updates. If nil, Config is used.
	Values func() *config.Values
	// OpenLog returns the log of a __consumer_offsets partition that this broker leads in
	// leaderEpoch, or nil if it is unavailable.
	OpenLog func(partition, leaderEpoch int32) coordinator.Log
	// IsClockTrusted reports whether offsets may be deleted because of their age. If it is nil,
	// they may.
	IsClockTrusted func() bool
	// Timestamp returns the time in Unix ms to store for a clock reading. If it is nil, they are
	// the same.
	Timestamp func(now time.Time) int64
	// NewMemberID generates the random part of a member ID.
	NewMemberID func() string
	// Activity records the events of groups. It may be nil.
	Activity *activity.Store
	// Budget limits the memory of groups and offsets. If nil, there is no limit.
	Budget *membudget.Account
	// ShareState initializes and deletes the state of share partitions.
	ShareState sharecoord.Client
	// SimDriver lets the simulator schedule the shards. If nil, they run on goroutines.
	SimDriver coordinator.SimDriver
}

// Service is the group coordinator. It routes each request to its group's shard and is safe for
// concurrent use.
type Service struct {
	opts     ServiceOptions
	settings Settings
	shards   *coordinator.Shards[*shard, *Machine]
	topics   atomic.Pointer[imageTopics] // topics of the latest metadata image
	regexes  regexCache
	memory   memberMemory
	// refreshMu serializes background regex refreshes, limiting them to one CPU.
	refreshMu sync.Mutex

	lastConnectionID atomic.Uint64
}

type shard struct {
	*coordinator.Shard[*Machine]
	memory  *shardMemory
	budget  *membudget.Part
	actions *actionScope
}

// Stop stops the shard and releases its members' memory reservation.
func (sh *shard) Stop() {
	sh.Shard.Stop()
	sh.actions.reset()
	sh.memory.setUsed(0)
	sh.budget.Set(0, nil)
}

// Call is a request submitted to a shard. Use Wait to get its response.
type Call = coordinator.Call

// NewService returns a Service without shards. Apply starts them.
func NewService(o ServiceOptions) *Service {
	s := &Service{opts: o, settings: Settings{
		MinSessionTimeout:      config.Get(o.Config, config.GroupMinSessionTimeoutMs),
		MaxSessionTimeout:      config.Get(o.Config, config.GroupMaxSessionTimeoutMs),
		InitialRebalanceDelay:  config.Get(o.Config, config.GroupInitialRebalanceDelayMs),
		MaxSize:                int(config.Get(o.Config, config.GroupMaxSize)),
		OffsetMetadataMaxBytes: int(config.Get(o.Config, config.OffsetMetadataMaxBytes)),
		OffsetsRetention:       config.Get(o.Config, config.OffsetsRetentionMinutes),
		ExpiryInterval:         config.Get(o.Config, config.OffsetsRetentionCheckIntervalMs),
		NewMemberID:            o.NewMemberID,
		IsClockTrusted:         o.IsClockTrusted,
		Timestamp:              o.Timestamp,
	}}
	if o.Activity != nil {
		s.settings.RecordActivity = o.Activity.Record
	}
	empty := metadata.Empty("")
	s.topics.Store(&imageTopics{image: empty, version: empty.Offset})
	s.settings.Consumer = NewConsumerSettings(s.config, s.groupConfigOverrides)
	s.settings.DisconnectTimeout = func() time.Duration {
		return config.Get(s.config(), config.GroupDisconnectTimeoutMs)
	}
	s.settings.ShareConfig = s.shareConfig
	s.settings.StreamsConfig = s.streamsConfig
	s.settings.Topics = func() Topics { return s.topics.Load() }
	s.shards = coordinator.NewShards(coordinator.ShardsOptions[*shard]{
		Partitions: config.Get(o.Config, config.OffsetsTopicNumPartitions),
		Start:      s.startShard,
		SimDriver:  o.SimDriver,
	})
	return s
}

// Apply implements metadata.Subscriber. It starts and stops shards as this broker gains and loses
// leadership of __consumer_offsets partitions, and notifies them of deleted topics. It must run
// after the partitions have applied the same image.
func (s *Service) Apply(image *metadata.Image, delta *metadata.Delta) {
	s.topics.Store(s.topics.Load().withImage(image, delta))
	deleted := map[string]UUID{}
	for _, t := range delta.DeletedTopics {
		if t.Name == Topic {
			continue
		}
		deleted[t.Name] = t.ID
	}

	delta.NotifyLeadership(Topic, s.opts.NodeID, s.shards.UpdateLeadership)
	if len(deleted) > 0 {
		for _, sh := range s.shards.All() {
			// The shard writes the tombstones later, once its log is writable.
			sh.Notify(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
				return m.TopicsDeleted(now, t, deleted)
			})
		}
	}
}

// startShard starts the shard of a partition that this broker now leads. It returns false if the
// log is unavailable. Whenever the shard reloads, the previous Machine's memory reservation is
// released and its actions are canceled.
func (s *Service) startShard(partition, leaderEpoch int32) (*shard, bool) {
	log := s.opts.OpenLog(partition, leaderEpoch)
	if log == nil {
		return nil, false
	}

	settings := s.settings
	settings.MaxBatchBytes = coordinator.BatchCapacity(log)
	reservation := &shardMemory{total: &s.memory}
	settings.memory = reservation
	settings.budget = s.opts.Budget.NewPart()
	actions := &actionScope{}
	return &shard{
		memory:  reservation,
		budget:  settings.budget,
		actions: actions,
		Shard: coordinator.Start(coordinator.Options[*Machine]{
			Log:       log,
			Clock:     s.opts.Clock,
			SimDriver: s.opts.SimDriver,
			NewMachine: func() *Machine {
				reservation.setUsed(0)
				actions.reset()
				return NewMachine(settings)
			},
			Logger:          s.opts.Logger.With("topic", Topic, "partition", partition),
			CommitTimeout:   config.Get(s.opts.Config, config.OffsetsCommitTimeoutMs),
			LoadBufferBytes: config.Get(s.opts.Config, config.OffsetsLoadBufferSize),
			RunAction: func(action any) {
				switch a := action.(type) {
				case RefreshRegexAction:
					go s.refreshRegexes(a)
				case *ShareStateAction:
					go s.runShareStateAction(actions.context(), a)
				}
			},
		}),
	}, true
}

// Close stops all shards. Pending requests fail with NOT_COORDINATOR.
func (s *Service) Close() { s.shards.Close() }

// PartitionFor returns the __consumer_offsets partition that stores a group.
func (s *Service) PartitionFor(group string) int32 { return s.shards.PartitionFor(group) }

// IsStarting reports whether image makes this broker the coordinator of a group whose shard does not run yet. An
// image is published before Apply receives it.
func (s *Service) IsStarting(image *metadata.Image, group string) bool {
	topic := image.TopicByName(Topic)
	partition := s.PartitionFor(group)
	if topic == nil || int(partition) >= len(topic.Partitions) {
		return false
	}
	_, isRunning := s.shards.ForPartition(partition)
	return !isRunning && topic.Partitions[partition].Leader == s.opts.NodeID
}

type shardOperation = coordinator.Step[*Machine]

// CheckJoin validates the group ID and session timeout of a JoinGroup request.
func (s *Service) CheckJoin(req *kmsg.JoinGroupRequest) *kerr.Error { return s.settings.CheckJoin(req) }

// JoinGroup submits [Machine.JoinGroup] to the group's shard. It replaces the request's byte slices
// with copies.
func (s *Service) JoinGroup(c Client, req *kmsg.JoinGroupRequest) *Call {
	for i := range req.Protocols {
		req.Protocols[i].Metadata = slices.Clone(req.Protocols[i].Metadata)
	}
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.JoinGroup(now, t, c, req)
	})
}

// SyncGroup submits [Machine.SyncGroup] to the group's shard. It replaces the request's byte slices
// with copies.
func (s *Service) SyncGroup(c Client, req *kmsg.SyncGroupRequest) *Call {
	for i := range req.GroupAssignment {
		req.GroupAssignment[i].MemberAssignment = slices.Clone(req.GroupAssignment[i].MemberAssignment)
	}
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.SyncGroup(now, t, c, req)
	})
}

// Heartbeat submits [Machine.Heartbeat] to the group's shard.
func (s *Service) Heartbeat(c Client, req *kmsg.HeartbeatRequest) *Call {
	return s.shards.Read(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.Heartbeat(now, t, c, req)
	})
}

// LeaveGroup submits [Machine.LeaveGroup] to the group's shard.
func (s *Service) LeaveGroup(c Client, req *kmsg.LeaveGroupRequest) *Call {
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.LeaveGroup(now, t, c, req)
	})
}

// OffsetCommit submits [Machine.OffsetCommit] to the group's shard. Unlike other requests, it waits
// while the shard is under min ISR, because clients soon pass a commit's errors to the application.
func (s *Service) OffsetCommit(c *Commit) *Call {
	shard, ok := s.shards.ForKey(c.Group)
	if !ok {
		return coordinator.CompletedCall(nil, coordinator.ErrNotCoordinator)
	}
	return shard.WriteAwaitingReplicas(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.OffsetCommit(now, t, c)
	})
}

// OffsetDelete submits [Machine.OffsetDelete] to the group's shard.
func (s *Service) OffsetDelete(req *kmsg.OffsetDeleteRequest) *Call {
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.OffsetDelete(now, t, req)
	})
}

// List submits [Machine.List] to every shard on this broker and returns one Call per shard.
func (s *Service) List(states, types []string) []*Call {
	byState := NewFilter(states)
	byType := NewFilter(types)
	shards := s.shards.All()
	calls := make([]*Call, 0, len(shards))
	for _, p := range slices.Sorted(maps.Keys(shards)) {
		calls = append(calls, shards[p].Read(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.List(now, t, byState, byType)
		}))
	}
	return calls
}

// Wait blocks until the call completes or ctx is done, and returns the response or a protocol
// error.
func Wait[T any](ctx context.Context, c *Call) (T, *kerr.Error) {
	return coordinator.Wait[T](ctx, c)
}
