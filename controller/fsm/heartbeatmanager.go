package fsm

import (
	"cmp"
	"math"
	"slices"
	"time"

	"minikafka/metadata"
)

// sessions is which brokers are alive, as the active controller sees it. It is pure: time comes in as an argument. It
// is soft state: a new active controller gives every unfenced broker a whole new session.
type HeartbeatManager struct {
	self    int32         // a broker in this node's own process is alive as long as this is; noBroker: there is none
	timeout time.Duration // broker.session.timeout.ms
	brokers map[int32]*session
	// fetched is where a broker's copy of the metadata log ends, which may be newer than what it said; nil: not known.
	FetchOffset func(id int32) int64
}

// noBroker is no broker's id.
const NoBroker = -1

type session struct {
	epoch       int64 // the broker's
	registered  int64 // offset of its registration record: it serves once it has seen that
	lastContact time.Time
	// offset is the last one of the metadata that the broker said it has; -1 before it said so.
	offset int64
	// shutdownOffset is that of the last record of the broker's controlled shutdown; -1: none is under way.
	shutdownOffset int64
	// closed: so is the connection by which the broker said that it lives. The session goes on, but the broker's next
	// life need not wait for its end.
	closed bool
}

// newSessions begins with the unfenced brokers of an image, but for this node's own: what the image knows of that is
// its last life, and it is about to register anew.
func NewHeartbeatManager(image *metadata.Image, self int32, timeout time.Duration, now time.Time) *HeartbeatManager {
	s := &HeartbeatManager{self: self, timeout: timeout, brokers: map[int32]*session{}}
	for b := range image.Brokers() {
		if !b.Fenced && b.ID != self {
			s.begin(b.ID, b.Epoch, b.Epoch, now)
		}
	}
	return s
}

// unheard is told at the beginning of a tenure: no broker has said yet that it lives, so none is in the way of its own next life.
func (s *HeartbeatManager) MarkAllDisconnected() {
	for _, b := range s.brokers {
		b.closed = true
	}
}

// begin starts the session of a new broker epoch, or goes on with that of the same.
func (s *HeartbeatManager) begin(id int32, epoch, registered int64, now time.Time) {
	if b := s.brokers[id]; b != nil && b.epoch == epoch {
		b.lastContact, b.closed = now, false
		return
	}
	s.brokers[id] = &session{epoch: epoch, registered: registered, lastContact: now, offset: -1, shutdownOffset: -1}
}

// touch takes a sign of life of a registered broker; offset is the last one of its metadata, -1 if it did not say.
func (s *HeartbeatManager) touch(id int32, epoch, offset int64, now time.Time) *session {
	s.begin(id, epoch, epoch, now)
	b := s.brokers[id]
	b.offset = max(b.offset, offset)
	return b
}

// end forgets a broker that was told to stop, or that is not registered any more.
func (s *HeartbeatManager) end(id int32) { delete(s.brokers, id) }

// close takes the news that a broker's connection is closed.
func (s *HeartbeatManager) close(id int32, epoch int64) {
	if b := s.brokers[id]; b != nil && b.epoch == epoch {
		b.closed = true
	}
}

// inPlace says whether no other process may register as this broker yet.
func (s *HeartbeatManager) inPlace(id int32, epoch int64, now time.Time) bool {
	return s.alive(id, epoch, now) && !s.brokers[id].closed
}

// alive says whether a broker has a valid session of this epoch.
func (s *HeartbeatManager) alive(id int32, epoch int64, now time.Time) bool {
	b := s.brokers[id]
	return b != nil && b.epoch == epoch && (id == s.self || now.Sub(b.lastContact) < s.timeout)
}

// unfenced are the sessions of brokers that serve.
func (s *HeartbeatManager) unfenced(image *metadata.Image) func(func(*metadata.Broker, *session) bool) {
	return func(yield func(*metadata.Broker, *session) bool) {
		for id, b := range s.brokers {
			if r := image.Broker(id); r != nil && !r.Fenced && r.Epoch == b.epoch && !yield(r, b) {
				return
			}
		}
	}
}

// nextExpiry is when the next session of an unfenced broker ends; zero: none will.
func (s *HeartbeatManager) NextExpiry(image *metadata.Image) (next time.Time) {
	for r, b := range s.unfenced(image) {
		if r.ID == s.self {
			continue
		}
		if at := b.lastContact.Add(s.timeout); next.IsZero() || at.Before(next) {
			next = at
		}
	}
	return next
}

// stoodStill is how late this node looks at a session's end at most, unless it was stopped, or waited for its disk.
const stoodStill = time.Second

// woke gives everybody a whole new session when the controller itself stood still: it heard nobody meanwhile, and would
// fence brokers that are well.
func (s *HeartbeatManager) RenewAfterStall(image *metadata.Image, now time.Time) bool {
	if next := s.NextExpiry(image); next.IsZero() || now.Sub(next) <= stoodStill {
		return false
	}
	s.RenewAll(now)
	return true
}

// renew gives everybody a whole new session.
func (s *HeartbeatManager) RenewAll(now time.Time) {
	for _, b := range s.brokers {
		b.lastContact = now
	}
}

// expired are the unfenced brokers whose sessions have ended, by id.
func (s *HeartbeatManager) ExpiredBrokers(image *metadata.Image, now time.Time) (out []*metadata.Broker) {
	for r := range s.unfenced(image) {
		if !s.alive(r.ID, r.Epoch, now) {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b *metadata.Broker) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// seenByOthers says whether all other active brokers have the metadata up to an offset. This node's own has it when
// the answer leaves.
func (s *HeartbeatManager) seenByOthers(image *metadata.Image, id int32, offset int64) bool {
	lowest := int64(math.MaxInt64)
	for other := range image.Brokers() {
		if b := s.brokers[other.ID]; other.ID != id && other.ID != s.self && other.Active() && b != nil {
			has := b.offset
			if s.FetchOffset != nil {
				has = max(has, s.FetchOffset(other.ID)-1)
			}
			lowest = min(lowest, has)
		}
	}
	return lowest >= offset
}
