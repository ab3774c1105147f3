package sharecoord

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
)

// ServiceOptions holds the configuration and dependencies of a Service.
type ServiceOptions struct {
	NodeID int32
	Clock  coordinator.Clock
	Logger *slog.Logger
	Config config.ShareCoordinatorConfig
	// OpenLog returns the log of a __share_group_state partition that this broker leads in
	// leaderEpoch, or nil if it is unavailable.
	OpenLog func(partition, leaderEpoch int32) coordinator.Log
	// DeleteRecords advances the log start offset of such a partition.
	DeleteRecords func(partition int32, offset int64) error
	// Budget limits the memory of the state. If nil, there is no limit.
	Budget *membudget.Account
}

// Service is the share coordinator. It routes each request to its share partition's shard and is
// safe for concurrent use. It has no goroutines until __share_group_state exists.
type Service struct {
	opts    ServiceOptions
	shards  *coordinator.Shards[*shard, *Machine]
	image   atomic.Pointer[metadata.Image]
	pruning sync.WaitGroup
}

type shard struct {
	*coordinator.Shard[*Machine]
	budget *membudget.Part
}

// Stop stops the shard and releases its memory reservation.
func (sh *shard) Stop() {
	sh.Shard.Stop()
	sh.budget.Set(0, nil)
}

// NewService returns a Service without shards. Apply starts them.
func NewService(o ServiceOptions) *Service {
	s := &Service{opts: o}
	s.shards = coordinator.NewShards(coordinator.ShardsOptions[*shard]{
		Partitions: o.Config.Partitions,
		Start:      s.startShard,
	})
	return s
}

// Apply implements metadata.Subscriber. It starts and stops shards as this broker gains and loses
// leadership of __share_group_state partitions, and notifies them of deleted topics. It must run
// after the partitions have applied the same image.
func (s *Service) Apply(image *metadata.Image, delta *metadata.Delta) {
	s.image.Store(image)
	delta.NotifyLeadership(Topic, s.opts.NodeID, s.shards.UpdateLeadership)
	if len(delta.DeletedTopics) == 0 {
		return
	}
	for _, sh := range s.shards.All() {
		sh.Notify((*Machine).TopicsDeleted)
	}
}

func (s *Service) startShard(partition, leaderEpoch int32) (*shard, bool) {
	log := s.opts.OpenLog(partition, leaderEpoch)
	if log == nil {
		return nil, false
	}
	settings := Settings{
		UpdatesPerSnapshot: s.opts.Config.UpdatesPerSnapshot, Image: s.image.Load,
		MaxBatchBytes: coordinator.BatchCapacity(log), Budget: s.opts.Budget.NewPart(),
	}
	logger := s.opts.Logger.With("topic", Topic, "partition", partition)
	prune := func(offset int64) {
		if err := s.opts.DeleteRecords(partition, offset); err != nil {
			logger.Warn("failed to prune share group state; the log keeps superseded records",
				"offset", offset, "error", err)
		}
	}
	return &shard{budget: settings.Budget, Shard: coordinator.Start(coordinator.Options[*Machine]{
		Log: log, Clock: s.opts.Clock, Logger: logger,
		NewMachine:    func() *Machine { return NewMachine(settings) },
		CommitTimeout: s.opts.Config.WriteTimeout, LoadBufferBytes: s.opts.Config.LoadBufferBytes,
		RunAction: func(action any) { s.pruning.Go(func() { prune(action.(PruneAction).Offset) }) },
	})}, true
}

// Close stops all shards. Pending requests fail with NOT_COORDINATOR.
func (s *Service) Close() {
	s.shards.Close()
	s.pruning.Wait()
}

// Submit queues a request on the shard of the given __share_group_state partition. If it returns
// nil, done is called once the result is committed, on the shard's event loop.
func (s *Service) Submit(partition int32, r Request, done func(Response)) *kerr.Error {
	sh, ok := s.shards.ForPartition(partition)
	if !ok {
		return kerr.NotCoordinator
	}
	step := func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result { return m.Handle(now, t, r) }
	return sh.SubmitFunc(r.Operation == ReadSummary, step, func(resp any, err *kerr.Error) {
		if err != nil {
			done(ErrorResponse(err))
			return
		}
		done(resp.([]Response)[0])
	})
}

// Handle submits requests that have the same operation. The returned function waits and returns one
// request and its response per distinct key, in order. Requests for the same key run in order, and
// the response is the first error or else the last result.
func (s *Service) Handle(requests []Request) (wait func(context.Context) ([]Request, []Response)) {
	if len(requests) == 0 {
		return func(context.Context) ([]Request, []Response) { return nil, nil }
	}
	// Round n holds the nth request for each key, because one step needs distinct keys.
	var rounds [][]Request
	counts := map[Key]int{}
	indexes := map[Key]int{}
	for _, r := range requests {
		n := counts[r.Key]
		counts[r.Key]++
		if n == len(rounds) {
			rounds = append(rounds, nil)
		}
		if n == 0 {
			indexes[r.Key] = len(rounds[0])
		}
		rounds[n] = append(rounds[n], r)
	}
	calls := mapSlice(rounds, s.fanOut)
	return func(ctx context.Context) ([]Request, []Response) {
		responses := make([]Response, len(rounds[0]))
		for n := range calls {
			calls[n].ForEach(ctx, func(i int, resp Response) {
				if merged := &responses[indexes[rounds[n][i].Key]]; merged.Err == nil {
					*merged = resp
				}
			})
		}
		return rounds[0], responses
	}
}

func (s *Service) fanOut(requests []Request) *coordinator.FanOutCalls[Request, Response] {
	return coordinator.FanOut(s.shards, requests, coordinator.FanOutSpec[*shard, Request, Response]{
		Key: func(r Request) string { return r.Key.String() },
		Call: func(sh *shard, part []Request) *coordinator.Call {
			submit := sh.WriteMany
			if part[0].Operation == ReadSummary {
				submit = sh.ReadMany
			}
			return submit(len(part), func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
				return m.Handle(now, t, part...)
			})
		},
		Failed: failedResponse,
	})
}
