package replication

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/protocol"
)

// fetcher fetches from one leader all partitions that follow it, over one connection and in one fetch session
// (KIP-227): a request names only what changed since the last one. Its goroutine appends what comes.
type fetcher struct {
	o       *fetcherOptions
	leader  int32
	address string // host:port
	client  protocol.Client

	mu         sync.Mutex
	partitions map[partitionKey]*followed
	news       []*followed                // whose part of the next request differs from what the session has
	later      []*followed                // news that are put off, and not in the session meanwhile
	asked      map[partitionKey]*followed // what the session has: an answer is to these, whoever follows by now
	opening    map[*followed]struct{}     // whose logs are not there yet
	interrupt  context.CancelFunc
	wake       chan struct{} // one slot

	// The goroutine's.
	session     struct{ id, epoch int32 }
	pause       following // after errors of the connection
	interrupted bool      // the last fetch was: the next one waits for nothing, and comes to its end
	connected   bool      // the leader has answered since the last error; until then a fetch waits for nothing, so that this is soon known
}

// fetcherOptions are what all fetchers of a broker share.
type fetcherOptions struct {
	clock  clock.Clock
	logger *slog.Logger
	nodeID int32
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
	// epoch is this broker's.
	epoch func() int64
	// open has logs opened. It does not wait long for them.
	open func(logs []*Partition)
	// corrupt is told of a log that was found so while it was truncated.
	corrupt func(*Partition)
	lost    lostLeaders
}

type partitionKey struct {
	topic     metadata.UUID
	partition int32
}

// followed is one partition of a fetcher.
type followed struct {
	following
	p      *Partition
	key    partitionKey
	inNews bool // it is in news or in later, and must not be added again
	gone   bool // it follows somebody else by now, or in another epoch
	// keepsUp: it had all below the leader's high watermark when records came last.
	keepsUp bool
	// position is what the session has of it. The leader answers to that again if a request has no room for something newer.
	position fetchPosition
	begun    bool // it was asked for in this epoch
}

// mostNamed is how many partitions a request to another node names: one that names all of a large cluster's is refused. The others are in
// the requests that follow at once.
const mostNamed = 10_000

// Limits of a follower's fetch, Kafka's (replica.fetch.*).
const (
	followerWait      = 500 * time.Millisecond
	followerTimeout   = 30 * time.Second
	followerMaxBytes  = 10 << 20
	partitionMaxBytes = 1 << 20
	throttledPause    = 100 * time.Millisecond // until a throttled partition is looked at again
)

// keepingUpMaxBytes is the limit of a partition that keeps up. Producers wait for it, and have up to five requests under way.
// Within partitionMaxBytes an answer has one batch of a megabyte, and the beginning of the next, which has to come again.
// Replicas that are copied keep the smaller limit: a throttle lets answers through whole.
const keepingUpMaxBytes = 4 << 20

func newFetcher(o *fetcherOptions, leader int32, address string) *fetcher {
	return &fetcher{
		o: o, leader: leader, address: address, wake: make(chan struct{}, 1),
		partitions: map[partitionKey]*followed{}, asked: map[partitionKey]*followed{}, opening: map[*followed]struct{}{},
		client: protocol.Client{ID: "broker-" + strconv.Itoa(int(o.nodeID)) + "-fetcher-0", Address: address, Dial: o.dial, Timeout: followerTimeout},
	}
}

// add begins to follow, or goes on in a newer epoch.
func (f *fetcher) add(p *Partition, leaderEpoch int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := partitionKey{p.topicID, p.tp.Partition}
	if old := f.partitions[key]; old != nil {
		if old.leaderEpoch == leaderEpoch && old.p == p {
			return
		}
		old.gone = true
	}
	next := &followed{p: p, key: key, following: following{leaderEpoch: leaderEpoch}}
	f.partitions[key] = next
	f.changed(next)
	f.hurry()
}

// adopt takes over what another fetcher followed.
func (f *fetcher) adopt(other *fetcher) {
	other.mu.Lock()
	var all []*followed
	for _, p := range other.partitions {
		p.gone = true
		all = append(all, p)
	}
	clear(other.partitions) // what it is answered yet changes nothing
	other.mu.Unlock()
	for _, p := range all {
		f.add(p.p, p.leaderEpoch)
	}
}

// remove ends it, and says whether anybody is left.
func (f *fetcher) remove(p *Partition) (left bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old := f.partitions[partitionKey{p.topicID, p.tp.Partition}]; old != nil && old.p == p {
		f.drop(old)
	}
	return len(f.partitions) > 0
}

// drop is called with mu held. If the partition is followed in a newer epoch, that goes on.
func (f *fetcher) drop(p *followed) {
	if f.partitions[p.key] == p {
		p.gone = true
		delete(f.partitions, p.key)
		f.changed(p)
	}
}

// changed notes a partition for the next request. Caller holds mu.
func (f *fetcher) changed(p *followed) {
	if !p.inNews {
		p.inNews = true
		f.news = append(f.news, p)
	}
}

// hurry ends a fetch that only waits: new partitions are not to wait with it. Caller holds mu.
func (f *fetcher) hurry() {
	if f.interrupt != nil {
		f.interrupt()
	}
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// run fetches until ctx ends.
func (f *fetcher) run(ctx context.Context) {
	defer f.client.Close()
	asked, interrupt := context.WithCancel(ctx)
	found := func() {}
	defer func() { interrupt(); found() }()
	for ctx.Err() == nil {
		if asked.Err() != nil {
			interrupt()
			asked, interrupt = context.WithCancel(ctx)
		}
		req, next := f.request(interrupt)
		if req == nil {
			f.rest(ctx, next)
			continue
		}
		resp, err := f.client.Do(asked, req)
		was := f.connected
		lost, next := f.answered(resp, err, asked.Err() != nil)
		switch {
		case was && !f.connected:
			found = f.o.lost.add(ctx, f.o.clock)
		case !was && f.connected:
			found()
		}
		if !next.IsZero() {
			f.rest(ctx, next)
		}
		if len(lost) > 0 {
			f.askEnds(ctx, lost)
		}
	}
}

// answered takes the answer to a fetch, or why there is none; interrupted: because this side wanted none. lost are the
// partitions whose ends have to be asked for. next is when to fetch again; zero: now.
func (f *fetcher) answered(resp kmsg.Response, err error, interrupted bool) (lost []*followed, next time.Time) {
	f.interrupted = err != nil && interrupted
	if !f.interrupted {
		f.connected = err == nil
	}
	f.mu.Lock()
	f.interrupt = nil
	f.mu.Unlock()
	if err == nil && f.session.epoch == 0 { // a leader that refuses a new session would refuse the next one, too
		err = kerr.ErrorForCode(resp.(*kmsg.FetchResponse).ErrorCode)
	}
	if err == nil {
		f.pause.calm()
		return f.take(resp.(*kmsg.FetchResponse)), time.Time{}
	}
	f.forgetSession()
	if interrupted {
		return nil, time.Time{}
	}
	f.o.logger.Debug("cannot fetch from a leader", "leader", f.leader, "error", err)
	f.pause.wait(f.o.clock.Now())
	return nil, f.pause.after
}

// rest waits until a time, or for news.
func (f *fetcher) rest(ctx context.Context, until time.Time) {
	timer := f.o.clock.NewTimer(until.Sub(f.o.clock.Now()))
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-f.wake:
	case <-ctx.Done():
	}
}

// forgetSession has the next request name every partition. It names the old session, too, which the leader then ends.
func (f *fetcher) forgetSession() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.session.epoch = 0
	clear(f.asked)
	for _, p := range f.partitions {
		f.changed(p)
	}
}

// request is the next fetch; nil when no partition may be asked for before next. interrupt ends its wait for records.
func (f *fetcher) request(interrupt context.CancelFunc) (req *kmsg.FetchRequest, next time.Time) {
	if f.o.epoch() < 0 { // a leader must not take this life of the broker for its last one
		return nil, f.o.clock.Now().Add(leastBackoff)
	}
	if f.interrupted {
		interrupt = nil
	}
	news := f.takeNews()
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.o.clock.Now()
	switch next = now.Add(time.Minute); {
	case len(f.news) > 0: // others are in the request after this one
		next = now
	case len(f.opening) > 0:
		next = now.Add(openPatience)
	}
	b := fetchBuilder{f: f, topics: map[metadata.UUID]int{}, forgotten: map[metadata.UUID]int{}, req: kmsg.NewPtrFetchRequest()}
	for _, p := range news {
		p.inNews = false
		if !p.p.Unopened() {
			delete(f.opening, p)
		}
		switch {
		case p.gone || p.p.Unopened() || p.p.isBroken(): // a broken one must not get into the ISR, either
			b.forget(p)
		case f.putOff(p, now):
			b.forget(p)
			p.inNews, f.later = true, append(f.later, p)
		default:
			b.ask(p)
		}
	}
	for _, p := range f.later {
		next = earliest(next, p.after)
	}
	if len(f.asked) == 0 && len(b.req.ForgottenTopics) == 0 {
		return nil, next
	}
	b.req.Version, b.req.MaxWaitMillis, b.req.MinBytes = 18, int32(min(followerWait, next.Sub(now)).Milliseconds()), 1
	if interrupt == nil || !f.connected {
		b.req.MaxWaitMillis = 0
	}
	b.req.MaxBytes, b.req.SessionID, b.req.SessionEpoch = followerMaxBytes, f.session.id, f.session.epoch
	b.req.ReplicaState.ID, b.req.ReplicaState.Epoch = f.o.nodeID, f.o.epoch()
	f.interrupt = interrupt
	return b.req, next
}

// putOff says that the partition cannot be asked for before p.after.
func (f *fetcher) putOff(p *followed, now time.Time) bool {
	switch {
	case !p.due(now):
	case p.p.waitsAsFollower(f.o.nodeID).After(now):
		p.after = now.Add(throttledPause)
	case !p.begun && !p.p.atRest(): // a truncation for the leader before may still take away what this one would count on
		p.after = now.Add(leastBackoff)
	default:
		return false
	}
	return true
}

// takeNews has the logs opened that the next request needs: without the lock, as that takes a moment. One that takes longer is news again once it
// is there, whoever opened it.
func (f *fetcher) takeNews() (news []*followed) {
	f.mu.Lock()
	for p := range f.opening {
		if !p.p.Unopened() {
			delete(f.opening, p)
			f.changed(p)
		}
	}
	now := f.o.clock.Now()
	f.later = slices.DeleteFunc(f.later, func(p *followed) (over bool) {
		if over = p.gone || p.due(now); over {
			f.news = append(f.news, p)
		}
		return over
	})
	n := min(len(f.news), mostNamed)
	news, f.news = f.news[:n:n], f.news[n:]
	var unopened []*Partition
	for _, p := range news {
		if _, begun := f.opening[p]; !begun && !p.gone && p.p.Unopened() {
			f.opening[p] = struct{}{}
			unopened = append(unopened, p.p)
		}
	}
	f.mu.Unlock()
	if len(unopened) > 0 {
		f.o.open(unopened)
	}
	return news
}

// fetchBuilder gathers partitions by topic.
type fetchBuilder struct {
	f                 *fetcher
	req               *kmsg.FetchRequest
	topics, forgotten map[metadata.UUID]int
}

func (b *fetchBuilder) ask(p *followed) {
	p.position, p.begun = p.p.position(p.leaderEpoch), true
	q := kmsg.NewFetchRequestTopicPartition()
	q.Partition, q.CurrentLeaderEpoch, q.FetchOffset = p.key.partition, p.leaderEpoch, p.position.end
	q.LastFetchedEpoch, q.LogStartOffset, q.PartitionMaxBytes = p.position.lastEpoch, p.p.log.LogStartOffset(), partitionMaxBytes
	if p.keepsUp {
		q.PartitionMaxBytes = keepingUpMaxBytes
	}
	i, ok := b.topics[p.key.topic]
	if !ok {
		i = len(b.req.Topics)
		b.topics[p.key.topic] = i
		b.req.Topics = append(b.req.Topics, kmsg.FetchRequestTopic{TopicID: p.key.topic})
	}
	b.req.Topics[i].Partitions = append(b.req.Topics[i].Partitions, q)
	b.f.asked[p.key] = p
}

// forget takes a partition out of the session, but not one that is followed anew: the leader would forget it after it
// took in what is asked now.
func (b *fetchBuilder) forget(p *followed) {
	if b.f.asked[p.key] == nil || p.gone && b.f.partitions[p.key] != nil {
		return
	}
	delete(b.f.asked, p.key)
	i, ok := b.forgotten[p.key.topic]
	if !ok {
		i = len(b.req.ForgottenTopics)
		b.forgotten[p.key.topic] = i
		b.req.ForgottenTopics = append(b.req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{TopicID: p.key.topic})
	}
	b.req.ForgottenTopics[i].Partitions = append(b.req.ForgottenTopics[i].Partitions, p.key.partition)
}

// take appends what came, and does what else the answer asks for. lost are the partitions whose offset the leader does not
// have.
func (f *fetcher) take(resp *kmsg.FetchResponse) (lost []*followed) {
	if resp.ErrorCode != 0 {
		f.o.logger.Debug("a leader ends the fetch session", "leader", f.leader, "error", kerr.ErrorForCode(resp.ErrorCode))
		f.forgetSession()
		return nil
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			answer := &t.Partitions[j]
			key := partitionKey{t.TopicID, answer.Partition}
			f.mu.Lock()
			p := f.partitions[key]
			late := f.asked[key] != p
			f.mu.Unlock()
			if p == nil || late {
				continue
			}
			f.takePartition(p, answer)
			if p.lost {
				lost = append(lost, p)
			}
		}
	}
	f.session.id, f.session.epoch = resp.SessionID, max(1, f.session.epoch+1)
	if resp.SessionID == 0 { // the leader keeps none
		f.forgetSession()
	}
	return lost
}

func (f *fetcher) takePartition(p *followed, answer *kmsg.FetchResponseTopicPartition) {
	what, offset := p.fetched(f.o.clock.Now(), p.p.ownLog(), answer.ErrorCode, answer.DivergingEpoch.Epoch, answer.DivergingEpoch.EndOffset)
	var err error
	switch what {
	case deedAppend:
		start := p.p.log.LogStartOffset()
		if err = p.p.replicate(p.position, answer.RecordBatches, answer.HighWatermark, answer.LogStartOffset); err == nil {
			p.calm()
			p.p.fetched(f.o.nodeID, len(answer.RecordBatches))
			if len(answer.RecordBatches) == 0 && start == p.p.log.LogStartOffset() {
				return // the next request need not name it
			}
			p.keepsUp = p.p.Lag() == 0
		}
	case deedTruncate:
		if err = p.p.truncate(p.position, offset, false); err == nil {
			p.calm()
		}
	case deedLeave:
		f.mu.Lock()
		defer f.mu.Unlock()
		f.drop(p)
		return
	case deedRestart, deedAsk, deedWait:
	}
	f.settle(p, err)
}

// settle notes what the next request has to say of a partition, and puts one off that failed.
func (f *fetcher) settle(p *followed, err error) {
	if err != nil {
		level := slog.LevelWarn
		if errors.Is(err, ErrFencedLeaderEpoch) { // the answer came after the metadata of the next epoch
			level = slog.LevelDebug
		}
		f.o.logger.Log(context.Background(), level, "cannot follow a leader", "topic", p.p.tp.Topic, "partition", p.p.tp.Partition, "leader", f.leader,
			"epoch", p.leaderEpoch, "error", err)
		p.wait(f.o.clock.Now())
		if isCorrupt(p.p.log) {
			f.o.corrupt(p.p)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changed(p)
}
