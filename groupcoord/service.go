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
	"minikafka/coordinator"
	"minikafka/metadata"
)

// Topic holds the records of groups and offsets.
const Topic = "__consumer_offsets"

// ServiceOptions say what a service stands on.
type ServiceOptions struct {
	NodeID int32
	Clock  coordinator.Clock
	Logger *slog.Logger
	Config *config.Values // of the start
	// Values are the present ones, for what is dynamic; nil: those of the start.
	Values func() *config.Values
	// OpenLog is a partition of Topic that this broker leads in an epoch; nil when it cannot be used.
	OpenLog func(partition, leaderEpoch int32) coordinator.Log
	// NewMemberID makes the random part of a member id.
	NewMemberID func() string
	// Steps run the shards; nil: goroutines do.
	Steps coordinator.Steps
}

// Service finds the shard of a group. It is safe for concurrent use.
type Service struct {
	o        ServiceOptions
	settings Settings
	shards   *coordinator.Shards[*shard, *Machine]
	seen     atomic.Pointer[imageTopics] // of the present image
	patterns patterns
	memory   memory
	// refreshing is held while a group's patterns are looked for again: all together they keep one processor busy at most.
	refreshing sync.Mutex
}

type shard struct {
	*coordinator.Shard[*Machine]
	memory *memoryShare
}

// Stop ends the shard, and gives back what its members took.
func (sh *shard) Stop() {
	sh.Shard.Stop()
	sh.memory.set(0)
}

// Call is a request that waits in a shard: see Wait.
type Call = coordinator.Call

// NewService is a service without shards; Apply brings them.
func NewService(o ServiceOptions) *Service {
	s := &Service{o: o, settings: Settings{
		MinSessionTimeout:      config.Get(o.Config, config.GroupMinSessionTimeoutMs),
		MaxSessionTimeout:      config.Get(o.Config, config.GroupMaxSessionTimeoutMs),
		InitialRebalanceDelay:  config.Get(o.Config, config.GroupInitialRebalanceDelayMs),
		MaxSize:                int(config.Get(o.Config, config.GroupMaxSize)),
		OffsetMetadataMaxBytes: int(config.Get(o.Config, config.OffsetMetadataMaxBytes)),
		OffsetsRetention:       config.Get(o.Config, config.OffsetsRetentionMinutes),
		ExpiryInterval:         config.Get(o.Config, config.OffsetsRetentionCheckIntervalMs),
		NewMemberID:            o.NewMemberID,
	}}
	empty := metadata.Empty("")
	s.seen.Store(&imageTopics{empty, empty.Offset})
	s.settings.Consumer = s.consumerSettings()
	s.settings.Topics = func() Topics { return s.seen.Load() }
	s.shards = coordinator.NewShards(coordinator.ShardsOptions[*shard]{
		Partitions: config.Get(o.Config, config.OffsetsTopicNumPartitions),
		Start:      s.start,
		Steps:      o.Steps,
	})
	return s
}

// Apply is the metadata.Subscriber: it starts shards of partitions that this broker leads now and stops
// those of others. It comes after the partitions themselves.
func (s *Service) Apply(image *metadata.Image, delta *metadata.Delta) {
	s.seen.Store(s.seen.Load().next(image, delta))
	gone := map[string]UUID{}
	for _, t := range delta.DeletedTopics {
		if t.Name == Topic {
			s.shards.Lead(nil)
			continue
		}
		gone[t.Name] = t.ID
	}
	for _, t := range delta.Topics {
		if t.Name == Topic {
			s.shards.Lead(t.LeaderEpochs(s.o.NodeID))
		}
	}
	if len(gone) > 0 {
		for _, sh := range s.shards.All() {
			sh.Tell(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome { // it writes later, when it can
				return m.TopicsDeleted(now, t, gone)
			})
		}
	}
}

func (s *Service) start(partition, leaderEpoch int32) (*shard, bool) {
	log := s.o.OpenLog(partition, leaderEpoch)
	if log == nil {
		return nil, false
	}
	settings := s.settings
	settings.MaxBatchBytes = coordinator.RoomForRecords(log)
	share := &memoryShare{of: &s.memory}
	settings.memory = share
	return &shard{memory: share, Shard: coordinator.Start(coordinator.Options[*Machine]{
		Log: log, Clock: s.o.Clock, Steps: s.o.Steps,
		NewMachine: func() *Machine {
			share.set(0)
			return NewMachine(settings)
		},
		Logger:          s.o.Logger.With("topic", Topic, "partition", partition),
		CommitTimeout:   config.Get(s.o.Config, config.OffsetsCommitTimeoutMs),
		LoadBufferBytes: config.Get(s.o.Config, config.OffsetsLoadBufferSize),
		Act:             func(action any) { go s.refresh(action.(Stale)) },
	})}, true
}

// Close stops all shards; what waits is answered with NOT_COORDINATOR.
func (s *Service) Close() { s.shards.Close() }

// PartitionFor is the partition of Topic that holds a group.
func (s *Service) PartitionFor(group string) int32 { return s.shards.PartitionFor(group) }

type step = coordinator.Step[*Machine]

// CheckJoin is what is wrong with a JoinGroup whatever the group; nil: nothing.
func (s *Service) CheckJoin(req *kmsg.JoinGroupRequest) *kerr.Error { return s.settings.CheckJoin(req) }

// JoinGroup is Machine.JoinGroup. The request's bytes are copied.
func (s *Service) JoinGroup(c Client, req *kmsg.JoinGroupRequest) *Call {
	for i := range req.Protocols {
		req.Protocols[i].Metadata = slices.Clone(req.Protocols[i].Metadata)
	}
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
		return m.JoinGroup(now, t, c, req)
	})
}

// SyncGroup is Machine.SyncGroup. The request's bytes are copied.
func (s *Service) SyncGroup(req *kmsg.SyncGroupRequest) *Call {
	for i := range req.GroupAssignment {
		req.GroupAssignment[i].MemberAssignment = slices.Clone(req.GroupAssignment[i].MemberAssignment)
	}
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
		return m.SyncGroup(now, t, req)
	})
}

// Heartbeat is Machine.Heartbeat.
func (s *Service) Heartbeat(req *kmsg.HeartbeatRequest) *Call {
	return s.shards.Read(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
		return m.Heartbeat(now, t, req)
	})
}

// LeaveGroup is Machine.LeaveGroup.
func (s *Service) LeaveGroup(req *kmsg.LeaveGroupRequest) *Call {
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
		return m.LeaveGroup(now, t, req)
	})
}

// OffsetCommit is Machine.OffsetCommit.
func (s *Service) OffsetCommit(c *Commit) *Call {
	return s.shards.Write(c.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
		return m.OffsetCommit(now, t, c)
	})
}

// OffsetDelete is Machine.OffsetDelete.
func (s *Service) OffsetDelete(req *kmsg.OffsetDeleteRequest) *Call {
	return s.shards.Write(req.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
		return m.OffsetDelete(now, t, req)
	})
}

// List is Machine.List of every shard of this broker.
func (s *Service) List(states, types []string) []*Call {
	byState, byType := NewFilter(states), NewFilter(types)
	shards := s.shards.All()
	calls := make([]*Call, 0, len(shards))
	for _, p := range slices.Sorted(maps.Keys(shards)) {
		calls = append(calls, shards[p].Read(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
			return m.List(now, t, byState, byType)
		}))
	}
	return calls
}

// Wait is a call's answer, or the code of why there is none.
func Wait[T any](ctx context.Context, c *Call) (T, *kerr.Error) {
	return coordinator.Wait[T](ctx, c)
}
