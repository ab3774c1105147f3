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

// Steps does, one at a time and when its owner wants, what the goroutines of a Manager do: fetch from leaders, ask the
// controller for other in-sync replicas, watch who keeps up. So many brokers run on one goroutine, in an order that one
// seed decides (devtools/sim).
type Steps struct {
	*Manager
	fetches    map[*fetcher]*fetchStep
	asking     bool      // the controller
	askAgain   time.Time // not before
	checkAgain time.Time // who keeps up
}

// fetchStep is where a fetcher stands.
type fetchStep struct {
	number      int       // of the exchange that is under way; answers to earlier ones come too late
	busy        bool      // one is
	interrupted bool      // it is not to be waited for any more
	rest        time.Time // until then, unless there is news
}

// Exchange is a request to another node, and who takes the answer.
type Exchange struct {
	Leader  int32 // ToController: the active controller
	Request kmsg.Request
	Timeout time.Duration
	// Answer takes the response, or why there is none. It is called once, and returns what is to be asked next, if anything.
	Answer func(kmsg.Response, error) *Exchange
}

// ToController is the Leader of an exchange with the active controller.
const ToController int32 = -1

// alterTimeout is when the controller has not answered, as for a broker's own requests.
const alterTimeout = 2 * time.Second

var errInterrupted = errors.New("not waited for any more")

// NewSteps makes a manager without goroutines.
func NewSteps(o Options) *Steps {
	m := NewManager(o)
	m.stepped, m.followers.stepped = true, true
	return &Steps{Manager: m, fetches: map[*fetcher]*fetchStep{}}
}

// Due are the exchanges that begin now. next is when there may be others without any news.
func (s *Steps) Due() (due []*Exchange, next time.Time) {
	now := s.o.Clock.Now()
	if !s.checkAgain.After(now) {
		if !s.checkAgain.IsZero() {
			s.checkISRs()
		}
		s.checkAgain = now.Add(config.Get(s.o.Config(), config.ReplicaLagTimeMaxMs) / 2)
	}
	next = s.checkAgain
	s.beginTerms()
	for _, leader := range slices.Sorted(maps.Keys(s.followers.leader)) {
		x, again := s.fetch(s.followers.leader[leader].fetcher, now)
		if x != nil {
			due = append(due, x)
		} else if again.Before(next) && !again.IsZero() {
			next = again
		}
	}
	if s.asking || len(s.alter.waiting) == 0 {
		return due, next
	}
	if s.askAgain.After(now) {
		return due, earliest(next, s.askAgain)
	}
	if x := s.ask(); x != nil {
		due = append(due, x)
	}
	return due, next
}

// beginTerms has the partitions lead that are to.
func (s *Steps) beginTerms() {
	for _, t := range s.topics {
		for _, p := range *t.partitions.Load() {
			if p != nil && !p.Settled() && !p.Unopened() {
				s.begin(p)
			}
		}
	}
}

func (k partitionKey) compare(other partitionKey) int {
	return cmp.Or(bytes.Compare(k.topic[:], other.topic[:]), cmp.Compare(k.partition, other.partition))
}

func earliest(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// fetch is a fetcher's next exchange; nil: it waits for an answer, or until next.
func (s *Steps) fetch(f *fetcher, now time.Time) (x *Exchange, next time.Time) {
	step := s.fetches[f]
	if step == nil {
		step = &fetchStep{}
		s.fetches[f] = step
	}
	if step.interrupted {
		step.interrupted, step.busy = false, false
		f.answered(nil, errInterrupted, true)
	}
	if step.busy {
		return nil, time.Time{}
	}
	select {
	case <-f.wake:
	default:
		if step.rest.After(now) {
			return nil, step.rest
		}
	}
	slices.SortFunc(f.news, func(a, b *followed) int { return a.key.compare(b.key) }) // they came from maps, which have no order
	req, next := f.request(func() { step.interrupted = true })
	if req == nil {
		step.rest = next
		return nil, next
	}
	step.busy = true
	step.number++
	number := step.number
	return &Exchange{Leader: f.leader, Request: req, Timeout: followerTimeout, Answer: func(resp kmsg.Response, err error) *Exchange {
		if step.number != number || !step.busy || step.interrupted {
			return nil
		}
		step.busy = false
		var lost []*followed
		if lost, step.rest = f.answered(resp, err, false); len(lost) == 0 {
			return nil
		}
		step.busy = true
		return s.ends(f, step, f.findEnds(lost), earliestTimestamp)
	}}, time.Time{}
}

// ends asks for one end of a leader's logs.
func (s *Steps) ends(f *fetcher, step *fetchStep, l *lostLogs, timestamp int64) *Exchange {
	return &Exchange{Leader: f.leader, Request: l.request(timestamp), Timeout: followerTimeout, Answer: func(resp kmsg.Response, err error) *Exchange {
		if l.answered(timestamp, resp, err) {
			return s.ends(f, step, l, latestTimestamp)
		}
		step.busy = false
		return nil
	}}
}

// ask is the exchange about all in-sync replicas that should be others.
func (s *Steps) ask() *Exchange {
	req, open := s.alter.request()
	if req == nil {
		return nil
	}
	slices.SortFunc(req.Topics, func(a, b kmsg.AlterPartitionRequestTopic) int { return bytes.Compare(a.TopicID[:], b.TopicID[:]) })
	for i := range req.Topics {
		slices.SortFunc(req.Topics[i].Partitions, func(a, b kmsg.AlterPartitionRequestTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
	}
	s.asking = true
	return &Exchange{Leader: ToController, Request: req, Timeout: alterTimeout, Answer: func(resp kmsg.Response, err error) *Exchange {
		s.asking = false
		if !s.alter.answered(resp, err, open) {
			s.askAgain = s.o.Clock.Now().Add(alterAgain)
		}
		return nil
	}}
}
