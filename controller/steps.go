package controller

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller/fsm"
	"minikafka/metadata"
	"minikafka/protocol"
)

// Steps is a Controller without goroutines: its parts do what they do when its owner wants. So a cluster runs on one
// goroutine, in an order that one seed decides (devtools/sim).
type Steps struct {
	*Controller
	open   []asked
	tenure *tenure // of one of several controllers, while it is the active one
}

// asked is a request that is decided, and not answered yet.
type asked struct {
	change *change
	resp   *kmsg.Response
	answer func(kmsg.Response)
}

// OpenSteps is Open for the only controller; what it draws by lot comes from random.
func OpenSteps(o Options, random *rand.Rand) (*Steps, error) {
	c, found, err := prepare(context.Background(), o)
	if err != nil {
		return nil, err
	}
	if err := c.lead(found); err != nil {
		return nil, err
	}
	s := &Steps{Controller: c}
	s.draw(random)
	c.begin(c.active)
	return s, s.Store()
}

// JoinSteps is Open for one of the controllers of controller.quorum.voters, whose directories are known. ask brings the parts of
// their snapshots.
func JoinSteps(
	o Options, random *rand.Rand, directory func(node int32) metadata.UUID, ask func(address string, req kmsg.Request) (kmsg.Response, error),
) (*Steps, error) {
	o.ask = ask
	c, found, err := prepare(context.Background(), o)
	if err != nil {
		return nil, err
	}
	c.joins, c.applier.still = true, true
	members := voters(found.image.Voters)
	if members == nil {
		members = slices.Clone(c.named)
		for i := range members {
			members[i].VoterDirectoryID = directory(members[i].VoterID)
		}
		err = found.name(c.o, members)
		found.state.version, found.state.voters = 1, nil
	} else {
		err = found.remembers(c.o)
	}
	if err != nil {
		return nil, err
	}
	if _, err := c.enroll(found, members); err != nil {
		return nil, err
	}
	c.replica.guests.seeking = true // as if it did: whom it seeks it knows
	s := &Steps{Controller: c}
	s.draw(random)
	return s, s.Advance()
}

func (s *Steps) draw(random *rand.Rand) {
	newID := func() (id metadata.UUID) {
		for i := range id {
			id[i] = byte(1 + random.IntN(255))
		}
		return id
	}
	s.machine = fsm.New(s.o.NodeID, metadata.VoterSet(ownVoter(s.o, nil)), newID, random)
}

// Tick lets time go on for one of several controllers; due once a TickEvery.
func (s *Steps) Tick() error { return errors.Join(s.replica.tick(), s.Advance()) }

// TickEvery is how often several controllers look whether they still hear each other.
const TickEvery = tick

// Saying is what one controller says to another.
type Saying struct {
	To      string // host:port
	Content []byte
}

// Said is what this one has to say since it was asked last.
func (s *Steps) Said() (all []Saying) {
	if s.replica.member == nil {
		return nil
	}
	for _, to := range s.replica.peers.list {
		select {
		case <-to.poke:
		default:
			continue
		}
		if content, err := s.replica.peers.words(to); err == nil {
			all = append(all, Saying{To: to.client.Address, Content: content})
		}
	}
	slices.SortFunc(all, func(a, b Saying) int { return cmp.Compare(a.To, b.To) })
	return all
}

// Hear takes what another controller said. Strangers are not heard.
func (s *Steps) Hear(content []byte) error {
	if err := s.hearRaft(context.Background(), content); err != nil {
		return nil //nolint:nilerr // a controller goes on whatever others say
	}
	return s.Advance()
}

// Bereave tells that the process of another controller has ended.
func (s *Steps) Bereave(node int32) error {
	if v := s.replica.members.Load().node(node); v != nil {
		return errors.Join(s.replica.bereaved(raftID(v.VoterID, v.VoterDirectoryID)), s.Advance())
	}
	return nil
}

// HandOver offers the leadership to another controller.
func (s *Steps) HandOver() error { return errors.Join(s.replica.handOver(), s.Advance()) }

// Advance does all that waits, for one of several controllers: what its three goroutines would do.
func (s *Steps) Advance() error {
	r := s.replica
	if r.member == nil {
		return nil
	}
	for {
		if err := s.apply(); err != nil {
			return err
		}
		s.govern()
		r.snapshots.takeIfLarge()
		var err error
		select {
		case event := <-r.events:
			err = event()
		case done := <-r.snapshots.written:
			err = r.snapshots.complete(done)
		default:
			s.answer()
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (s *Steps) apply() error {
	end, _ := s.applier.committed.get()
	return s.applier.apply(end)
}

// govern begins and ends tenures, as Controller.govern does.
func (s *Steps) govern() {
	select {
	case t := <-s.replica.tenures:
		s.tenure, s.active = &t, nil
	default:
	}
	if s.tenure == nil {
		return
	}
	select {
	case <-s.tenure.over:
		s.tenure, s.active = nil, nil
		return
	default:
	}
	if s.active == nil && s.applier.reached.now() >= s.tenure.end {
		s.active = s.ascend(*s.tenure)
	}
}

// Standing is how a controller stands among the others.
type Standing struct {
	Leader, Epoch int32 // of the quorum, as far as it knows; -1: nobody is known
	Decides       bool  // it is the active controller
	Committed     int64 // where the part of its log ends that it knows to be committed
}

// Standing changes when there may be news for brokers.
func (s *Steps) Standing() Standing {
	l := s.replica.leader.Load()
	end, _ := s.applier.committed.get()
	return Standing{Leader: l.id, Epoch: l.epoch, Decides: s.active != nil, Committed: end}
}

// Batches calls visit with the batches of the log from an offset on; start is where the log begins.
func (s *Steps) Batches(from, to int64, visit func(protocol.Batch) error) (start int64, err error) {
	return batchesOf(s.replica.log, from, to, visit)
}

func batchesOf(log metadataLog, from, to int64, visit func(protocol.Batch) error) (start int64, err error) {
	start = log.LogStartOffset()
	return start, log.Batches(max(from, start), to, visit)
}

// Ask decides a request. Its answer comes from a later Store, as a rule; none comes when the change fails as a whole. It is nil where
// another controller is the active one.
func (s *Steps) Ask(req kmsg.Request, answer func(kmsg.Response)) {
	if s.active == nil {
		answer(nil)
		return
	}
	a := asked{resp: new(kmsg.Response), answer: answer}
	a.change = s.change(fsm.RuleFor(kmsg.Key(req.Key())), req, Asker{}, a.resp)
	s.open = append(s.open, a)
	s.decide(a.change)
}

func (s *Steps) decide(t *change) {
	if s.active != nil {
		s.active.take(t)
		s.answer()
	}
}

// answer answers whose change every subscriber has.
func (s *Steps) answer() {
	open := s.open
	s.open = nil
	for _, a := range open {
		select {
		case err := <-a.change.done:
			if err == nil {
				a.answer(*a.resp)
			}
		default:
			s.open = append(s.open, a)
		}
	}
}

// passed is a context that is over: nothing waits with it.
func passed() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// Fetch is Controller.Fetch, and never waits.
func (s *Steps) Fetch(req *kmsg.FetchRequest, listener string) *kmsg.FetchResponse {
	return s.feed.fetch(passed(), req, listener)
}

// Waiting says that there are records to store, and that they can be.
func (s *Steps) Waiting() bool {
	return s.active != nil && s.active.group.changes > 0 && len(s.active.idle) > 0
}

// Store makes what is decided durable, and publishes it, if it needs nobody else. Its error is final.
func (s *Steps) Store() error {
	if s.Waiting() {
		<-s.active.idle
		s.active.send()
		if err := s.replica.agree(<-s.replica.batches); err != nil {
			return err
		}
	}
	if s.replica.member != nil {
		return s.Advance()
	}
	if err := s.apply(); err != nil {
		return err
	}
	s.answer()
	return nil
}

// Expire fences the brokers whose sessions have ended, and says when the next one will; zero: none.
func (s *Steps) Expire() (next time.Time) {
	if s.active == nil {
		return next
	}
	next = s.active.sessions.NextExpiry(s.active.proposed.Image())
	if next.IsZero() || next.After(s.o.Clock.Now()) {
		return next
	}
	s.active.fenceSilent()
	return s.active.sessions.NextExpiry(s.active.proposed.Image())
}

// Balance gives partitions back to the replicas that should lead them.
func (s *Steps) Balance() {
	s.decide(&change{divisible: true, done: make(chan error, 1), decide: func(v fsm.View) ([]metadata.Record, error) { return fsm.BalanceLeaders(v), nil }})
}

// Vanished tells that a broker's connection was closed; ended: its process is gone, too.
func (s *Steps) Vanished(id int32, epoch int64, ended bool) {
	s.decide(&change{divisible: true, done: make(chan error, 1), decide: func(v fsm.View) ([]metadata.Record, error) {
		return s.machine.HandleBrokerDisconnect(v, id, epoch, ended), nil
	}})
}
