package replication

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
)

// SimDriver runs a Manager's background work (replica fetches, AlterPartition requests, ISR
// shrinking) step by step without goroutines. It lets devtools/sim run many brokers
// deterministically on one goroutine.
type SimDriver struct {
	*Manager
	fetches           map[*fetcher]*simFetcherState
	alterInflight     bool      // An AlterPartition request is in flight.
	alterRetryAt      time.Time // Earliest time to retry AlterPartition.
	nextISRCheck      time.Time // Time of the next ISR shrink check.
	nextProgressCheck time.Time
}

// simFetcherState is the scheduling state of one simulated fetcher.
type simFetcherState struct {
	seq         int       // Request sequence number, used to ignore stale responses.
	inflight    bool      // A request is in flight.
	interrupted bool      // The in-flight request was canceled.
	sleepUntil  time.Time // The fetcher sleeps until this time unless woken.
}

// SimRequest is an outgoing request and its response callback.
type SimRequest struct {
	Leader  int32 // Destination broker ID, or ToController.
	Request kmsg.Request
	Timeout time.Duration
	// OnResponse must be called once with the response or error. It returns a follow-up request or
	// nil.
	OnResponse func(kmsg.Response, error) *SimRequest
}

// ToController is the SimRequest.Leader value that addresses the active controller.
const ToController int32 = -1

// alterPartitionTimeout matches the timeout of a real broker's controller requests.
const alterPartitionTimeout = 2 * time.Second

var errInterrupted = errors.New("fetch interrupted")

// NewSimDriver returns a driver for a new Manager that starts no goroutines.
func NewSimDriver(o Options) *SimDriver {
	m := NewManager(o)
	m.simulated = true
	m.fetchers.simulated = true
	return &SimDriver{Manager: m, fetches: map[*fetcher]*simFetcherState{}}
}

// Poll returns the requests to send now and the time of the next timer-driven work.
func (s *SimDriver) Poll() (due []*SimRequest, next time.Time) {
	now := s.o.Clock.Now()
	if !s.nextISRCheck.After(now) {
		if !s.nextISRCheck.IsZero() {
			s.maybeShrinkISRs()
		}
		s.nextISRCheck = now.Add(config.Get(s.o.Config(), config.ReplicaLagTimeMaxMs) / 2)
	}
	if !s.nextProgressCheck.After(now) {
		s.nextProgressCheck = now.Add(progressCheckInterval)
		due = s.nextProbes()
	}
	next = minTime(s.nextISRCheck, s.nextProgressCheck)
	s.startLeaderEpochs()
	for _, id := range slices.SortedFunc(maps.Keys(s.fetchers.running), fetcherID.compare) {
		x, wakeAt := s.nextFetch(s.fetchers.running[id].fetcher, now)
		if x != nil {
			due = append(due, x)
		} else if wakeAt.Before(next) && !wakeAt.IsZero() {
			next = wakeAt
		}
	}
	if s.alterInflight || len(s.alterPartition.pending) == 0 {
		return due, next
	}
	if s.alterRetryAt.After(now) {
		return due, minTime(next, s.alterRetryAt)
	}
	if x := s.nextAlterPartition(); x != nil {
		due = append(due, x)
	}
	return due, next
}

// nextProbes runs the progress checks and returns the probes that they ask for.
func (s *SimDriver) nextProbes() (probes []*SimRequest) {
	if s.lastImage == nil {
		return nil
	}
	for _, b := range s.checkProgress() {
		if c := s.fetchers.contactWith(b.ID); c.startProbe() {
			probes = append(probes, &SimRequest{
				Leader:  b.ID,
				Request: newProbeRequest(),
				Timeout: standbyDialTimeout,
				OnResponse: func(_ kmsg.Response, err error) *SimRequest {
					c.finishProbe(err)
					return nil
				},
			})
		}
	}
	return probes
}

// startLeaderEpochs starts the leader epoch of each open partition that just became leader.
func (s *SimDriver) startLeaderEpochs() {
	for _, t := range s.topics {
		for _, p := range *t.partitions.Load() {
			if p != nil && !p.IsInitialized() && !p.NeedsLogOpen() {
				s.startLeaderEpoch(p)
			}
		}
	}
}

func (k partitionKey) compare(other partitionKey) int {
	return cmp.Or(bytes.Compare(k.topic[:], other.topic[:]), cmp.Compare(k.partition, other.partition))
}

func minTime(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// nextFetch returns a fetcher's next request, or nil if one is in flight or the fetcher sleeps
// until next.
func (s *SimDriver) nextFetch(f *fetcher, now time.Time) (x *SimRequest, next time.Time) {
	step := s.fetches[f]
	if step == nil {
		step = &simFetcherState{}
		s.fetches[f] = step
	}
	if step.interrupted {
		step.interrupted = false
		step.inflight = false
		f.handleResponse(nil, errInterrupted, true)
	}
	if step.inflight {
		return nil, time.Time{}
	}
	select {
	case <-f.wake:
	default:
		if step.sleepUntil.After(now) {
			return nil, step.sleepUntil
		}
	}
	// Sort for determinism: the partitions were collected from maps.
	slices.SortFunc(f.dirty, func(a, b *fetcherPartition) int { return a.key.compare(b.key) })
	req, next := f.buildRequest(func() { step.interrupted = true })
	if req == nil {
		step.sleepUntil = next
		return nil, next
	}
	step.inflight = true
	step.seq++
	seq := step.seq
	return &SimRequest{
		Leader:  f.leader,
		Request: req,
		Timeout: f.o.config.timeout,
		OnResponse: func(resp kmsg.Response, err error) *SimRequest {
			if step.seq != seq || !step.inflight || step.interrupted {
				return nil
			}
			step.inflight = false
			var outOfRange []*fetcherPartition
			outOfRange, step.sleepUntil = f.handleResponse(resp, err, false)
			if len(outOfRange) == 0 {
				return nil
			}
			step.inflight = true
			return s.nextListOffsets(f, step, f.newOutOfRangePartitions(outOfRange), TimestampEarliest)
		},
	}, time.Time{}
}

// nextListOffsets returns the request for the leader's log start or end offsets.
func (s *SimDriver) nextListOffsets(
	f *fetcher, step *simFetcherState, l *outOfRangePartitions, timestamp int64,
) *SimRequest {
	return &SimRequest{
		Leader:  f.leader,
		Request: l.buildRequest(timestamp),
		Timeout: f.o.config.timeout,
		OnResponse: func(resp kmsg.Response, err error) *SimRequest {
			if l.handleResponse(timestamp, resp, err) {
				return s.nextListOffsets(f, step, l, TimestampLatest)
			}
			step.inflight = false
			return nil
		},
	}
}

// nextAlterPartition returns the request for the pending ISR changes, or nil if there are none.
func (s *SimDriver) nextAlterPartition() *SimRequest {
	req, inflight := s.alterPartition.buildRequest()
	if req == nil {
		return nil
	}
	slices.SortFunc(req.Topics, func(a, b kmsg.AlterPartitionRequestTopic) int {
		return bytes.Compare(a.TopicID[:], b.TopicID[:])
	})
	for i := range req.Topics {
		slices.SortFunc(req.Topics[i].Partitions, func(a, b kmsg.AlterPartitionRequestTopicPartition) int {
			return cmp.Compare(a.Partition, b.Partition)
		})
	}
	s.alterInflight = true
	return &SimRequest{
		Leader:  ToController,
		Request: req,
		Timeout: alterPartitionTimeout,
		OnResponse: func(resp kmsg.Response, err error) *SimRequest {
			s.alterInflight = false
			if !s.alterPartition.handleResponse(resp, err, inflight) {
				s.alterRetryAt = s.o.Clock.Now().Add(alterPartitionRetryBackoff)
			}
			return nil
		},
	}
}

// HasLogDirMoves reports whether a move between log directories is in progress.
func (s *SimDriver) HasLogDirMoves() bool { return len(s.mover.moves) > 0 }

// AdvanceLogDirMoves performs one step of each move between log directories.
func (s *SimDriver) AdvanceLogDirMoves() {
	byName := func(a, b *logDirMove) int { return cmp.Compare(a.p.tp.String(), b.p.tp.String()) }
	for _, move := range slices.SortedFunc(maps.Values(s.mover.moves), byName) {
		if s.advanceLogDirMove(move) {
			s.mover.finishMove(move)
		}
	}
}
