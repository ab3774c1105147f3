package handlers

import (
	"context"
	"errors"
	"hash/maphash"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/security"
)

// Fetch v4-v18. Partitions are served in the order of the request or session, each up to its own limit and
// what is left of the whole; the first one with records may exceed both by one batch. It answers at once
// with enough bytes, an error, a divergence, or when nothing is to wait for; else it waits at all its
// partitions. Records are never copied: the answer has file ranges, which the connection releases.

// fetchTarget is one partition of a fetch.
type fetchTarget struct {
	key    fetchKey
	name   string           // "" while the id is not known
	cached *cachedPartition // nil without a session

	partition *replication.Partition
	read      replication.ReadRequest
	maxBytes  int32
	// reported: the partition knows how far this follower is.
	reported bool
	// stirred: it was quiet when the request came. The next request reports it, which may let the follower into the ISR.
	stirred     bool
	ownLogStart int64 // the follower's

	result    replication.ReadResult
	preferred int32 // the replica that the consumer is to read from instead; -1: none
	err       error
}

// refusedTarget is a partition whose answer is known without it (unknown topic). It is no reason not to wait. One request can name
// tens of thousands.
type refusedTarget struct {
	key fetchKey
	fetchParams
	code int16
}

// fetchCall is one Fetch request under way. It has no part in the request's bytes.
type fetchCall struct {
	h       *Handlers
	request *Request
	context fetchContext
	image   *metadata.Image
	from    place
	version int16
	share   *security.Share // of what consumers may fetch; nil: as much as they like
	readLimits
	denied  bool             // a follower that may not follow
	quiet   *quietPartitions // of its session, which are no targets; nil: all partitions are
	targets []fetchTarget
	only    [1]fetchTarget  // targets, when there is one: it saves an allocation
	refused []refusedTarget // they come last, as in Kafka's answers
	refusal struct {        // the last one
		err  error
		code int16
	}
	// last is the topic that was looked up last: partitions of one come together.
	last struct {
		name  string
		topic *metadata.Topic
		err   error
	}
}

// readLimits are the limits of the whole request.
type readLimits struct {
	replica            int32  // that fetches; -1: a consumer
	brokerEpoch        int64  // of the replica's broker; -1: not told
	rack               string // where a consumer says that it is: its leader may have sent it to this follower (KIP-392)
	selects            bool   // replica.selector.class is set: followers serve consumers
	isolation          replication.Isolation
	noIsolation        bool // of that name
	minBytes, maxBytes int
}

func (h *Handlers) fetch(_ context.Context, r *Request, req *kmsg.FetchRequest) Answer {
	var fetchContext fetchContext
	refused := kerr.UnknownServerError // of an isolation level that does not exist
	if req.IsolationLevel == 0 || req.IsolationLevel == 1 || req.Version < 7 {
		fetchContext, refused = h.fetchSessions.begin(req, h.Clock.Now())
	}
	if refused != nil {
		return failedFetch(req, refused)
	}
	if before := fetchContext.before; before != nil {
		fetchContext.before = nil
		before.End() // its answer is an error by now
	}
	c := &fetchCall{
		h: h, request: r, context: fetchContext, image: h.Image(), from: r.place(), version: req.Version,
		readLimits: h.limits(req),
	}
	c.denied = c.replica >= 0 && !r.allowCluster(opClusterAction)
	c.limitByQuota()
	c.collect(req)
	if s := c.context.session; s != nil && !s.privileged && (len(c.refused) > mostRefusedInSession || c.fromBroker()) {
		h.fetchSessions.remove(s.id) // a client goes on without one; a follower, whose registration was not here yet, gets one as a follower
		return failedFetch(req, kerr.FetchSessionIDNotFound)
	}
	done := c.try()
	if c.replica >= 0 && r.Woken.Any() {
		r.Woken.Look() // producers come first: the answer to a follower may be long
	}
	if done || req.MaxWaitMillis <= 0 || len(c.targets) == 0 && c.quiet == nil {
		return Answer{Now: c.answer()}
	}
	c.release()
	return Answer{Delayed: c.delayed(time.Duration(req.MaxWaitMillis) * time.Millisecond)}
}

// failedFetch is the answer to a request that is refused as a whole.
func failedFetch(req *kmsg.FetchRequest, code *kerr.Error) Answer {
	resp := kmsg.NewPtrFetchResponse()
	resp.Version, resp.ErrorCode, resp.Topics = req.Version, code.Code, []kmsg.FetchResponseTopic{}
	return Answer{Now: &protocol.FetchResponse{FetchResponse: resp}}
}

func (h *Handlers) limits(req *kmsg.FetchRequest) readLimits {
	l := readLimits{replica: req.ReplicaID, brokerEpoch: -1, noIsolation: req.IsolationLevel != 0 && req.IsolationLevel != 1}
	if req.Version >= 15 {
		l.replica, l.brokerEpoch = req.ReplicaState.ID, req.ReplicaState.Epoch
	}
	switch {
	case l.replica >= 0:
		l.isolation = replication.ReadLogEnd
	case req.IsolationLevel == 1:
		l.isolation = replication.ReadCommitted
	}
	if l.replica < 0 {
		l.rack = req.Rack
	}
	l.selects = config.Get(h.Config(), config.ReplicaSelectorClass) != ""
	l.maxBytes = int(min(req.MaxBytes, config.Get(h.Config(), config.FetchMaxBytes)))
	l.minBytes = min(int(req.MinBytes), l.maxBytes)
	return l
}

// collect makes the targets: those of the session, or else those of the request.
func (c *fetchCall) collect(req *kmsg.FetchRequest) {
	if s := c.context.session; s != nil {
		c.collectSession(s)
		return
	}
	n := c.makeRoom(req)
	if n == 1 {
		eachPartition(req, func(k fetchKey, p fetchParams) { c.add(k, c.resolve(k), p, nil) })
		return
	}
	// Of a partition that comes twice the last row counts, in the first one's place. Places are by hash: keys take five times the memory.
	seed, places := maphash.MakeSeed(), make(map[uint64]int32, n)
	eachPartition(req, func(k fetchKey, p fetchParams) {
		hash := maphash.Comparable(seed, k)
		at, twice := places[hash]
		switch {
		case twice && at < 0 && c.refused[^at].key == k:
			c.refused[^at].fetchParams = p
		case twice && at >= 0 && c.targets[at].key == k:
			c.targets[at] = c.target(k, c.targets[at].name, p, nil)
		default:
			places[hash] = c.add(k, c.resolve(k), p, nil)
		}
	})
}

// makeRoom makes room for the targets of a request, and says how many partitions it names.
func (c *fetchCall) makeRoom(req *kmsg.FetchRequest) (n int) {
	for i := range req.Topics {
		n += len(req.Topics[i].Partitions)
	}
	room := n
	if n > largeFetch { // a target takes some 300 bytes, and it may be that none of them exists
		room = 0
		eachPartition(req, func(k fetchKey, _ fetchParams) {
			topic, err := findTopic(c.image, c.resolve(k)) // rights are asked for once, when the targets are made
			if partitionOf(topic, err, k.partition) == nil {
				room++
			}
		})
	}
	c.targets = roomFor(room, &c.only)
	c.refused = make([]refusedTarget, 0, n-room)
	return n
}

// roomFor is an empty slice with room for n elements. One element lies in only, which its owner has allocated along with itself.
func roomFor[T any](n int, only *[1]T) []T {
	if n <= 1 {
		return only[:0]
	}
	return make([]T, 0, n)
}

// add returns the place of a target, or the complement of a refused one's.
func (c *fetchCall) add(k fetchKey, name string, p fetchParams, cached *cachedPartition) int32 {
	if err := c.refuse(name, k.partition); err != nil {
		if cached != nil { // errors are always answered, and what follows one, too
			cached.highWatermark, cached.logStart = -1, -1
		}
		if err != c.refusal.err { //nolint:errorlint // the same one, as for the partition before
			c.refusal.err, c.refusal.code = err, c.h.codeOf(err, kmsg.Fetch, c.version)
		}
		c.refused = append(c.refused, refusedTarget{k, p, c.refusal.code})
		return ^int32(len(c.refused) - 1)
	}
	c.targets = append(c.targets, c.target(k, name, p, cached))
	return int32(len(c.targets) - 1)
}

func (c *fetchCall) resolve(k fetchKey) string {
	if c.version < 13 {
		return k.name
	}
	if t := c.image.TopicByID(k.id); t != nil {
		return t.Name
	}
	return ""
}

// refuse says why a partition is not fetched; nil: it is. Followers may fetch all, or nothing.
func (c *fetchCall) refuse(name string, partition int32) error {
	switch {
	case c.noIsolation:
		return kerr.UnknownServerError
	case c.denied:
		return ErrTopicAuthorization
	case name == "" && c.version >= 13:
		return ErrUnknownTopicID
	}
	if l := &c.last; l.name != name || l.topic == nil && l.err == nil {
		l.name = name
		if c.replica < 0 {
			l.topic, l.err = c.request.topic(opRead, c.image, name)
		} else {
			l.topic, l.err = findTopic(c.image, name)
		}
	}
	return partitionOf(c.last.topic, c.last.err, partition)
}

func (c *fetchCall) target(k fetchKey, name string, p fetchParams, cached *cachedPartition) fetchTarget {
	t := fetchTarget{key: k, name: name, cached: cached, maxBytes: p.maxBytes, ownLogStart: p.ownLogStart, preferred: -1}
	t.read = replication.ReadRequest{
		Offset: p.offset, Isolation: c.isolation,
		// Fetch leaves every negative epoch unchecked; ListOffsets and OffsetForLeaderEpoch only -1.
		CurrentLeaderEpoch: max(p.currentLeaderEpoch, -1), LastFetchedEpoch: p.lastFetchedEpoch,
		KnownLogStart: math.MaxInt64, KnownHighWatermark: math.MaxInt64, AnyReplica: c.rack != "",
	}
	if cached != nil && cached.logStart >= 0 {
		t.read.KnownLogStart = cached.logStart
		if c.selects { // its consumers wait for it
			t.read.KnownHighWatermark = cached.highWatermark
		}
	}
	t.partition = c.h.Partitions.Partition(name, k.partition)
	return t
}

// try reads every partition and says whether that is an answer. What it has read is to be released or
// answered.
func (c *fetchCall) try() (done bool) {
	left, minOne, size := c.maxBytes, true, 0
	for i := range c.targets {
		n, answers := c.readUpTo(&c.targets[i], left, minOne)
		done = done || answers
		size += n
		left = max(0, left-n)
		minOne = minOne && n == 0
	}
	return done || size >= c.minBytes
}

// readUpTo reads a partition into its target. answers: there is something that is told at once, however few bytes it has.
func (c *fetchCall) readUpTo(t *fetchTarget, most int, minOne bool) (size int, answers bool) {
	t.read.MaxBytes, t.read.MinOne = min(t.maxBytes, int32(most)), minOne
	t.result, t.err = c.readTarget(t)
	if t.result.Records != nil {
		size = t.result.Records.Size()
	}
	return size, t.err != nil || t.preferred >= 0 || t.result.DivergingEpoch >= 0 || t.read.HasNews(t.result.LogStartOffset, t.result.HighWatermark)
}

func (c *fetchCall) readTarget(t *fetchTarget) (replication.ReadResult, error) {
	none := replication.ReadResult{}
	switch {
	case t.partition == nil:
		return none, replication.ErrNotLeader
	case c.version >= 13 && t.partition.TopicID() != metadata.UUID(t.key.id):
		return none, ErrInconsistentTopicID
	case c.replica >= 0 && !t.reported && c.knowsLife():
		t.reported = true
		if err := c.report(t); err != nil {
			return none, err
		}
	}
	if t.read.MaxBytes < 0 {
		if err := t.partition.CheckEpoch(t.read.CurrentLeaderEpoch); err != nil {
			return none, err
		}
		return none, kerr.UnknownServerError // as in Kafka
	}
	if t.preferred = c.preferredReplica(t); t.preferred >= 0 || c.replica >= 0 && t.partition.HoldsBack(c.replica) {
		read := t.read
		read.OnlyEnds = true
		return t.partition.Read(read)
	}
	result, err := t.partition.Read(t.read)
	if c.replica >= 0 || !errors.Is(err, logstore.ErrOffsetOutOfRange) {
		return result, err
	}
	if _, _, leads := t.partition.Leader(); !leads { // the leader may have it: a consumer that gives its offset up loses its place
		return none, replication.ErrNotLeader
	}
	if t.read.Offset >= t.partition.Log().LogStartOffset() { // beyond the end, or of an epoch that is not known here
		err = c.h.behind(err)
	}
	return result, err
}

// preferredReplica is the one in the consumer's rack that has the most, where the leader is in another; -1: there is none, and the leader serves.
// It is what Apache Kafka's RackAwareReplicaSelector chooses.
func (c *fetchCall) preferredReplica(t *fetchTarget) int32 {
	if c.rack == "" || !c.selects {
		return -1
	}
	isThere := func(b *metadata.Broker) bool { return b != nil && b.Rack != nil && *b.Rack == c.rack }
	if leader, _, here := t.partition.Leader(); !here || isThere(c.image.Broker(leader)) {
		return -1
	}
	return t.partition.PreferredReplica(t.read.Offset, func(id int32) bool {
		b := c.image.Broker(id)
		if !isThere(b) || b.Fenced {
			return false
		}
		_, reached := c.from.endpoint(c.image, b)
		return reached
	})
}

// knowsLife says whether the metadata knows this life of the follower. Another may read, but counts for nothing: the one that is
// known would be taken for an earlier life, and be shut out.
func (c *fetchCall) knowsLife() bool {
	if c.brokerEpoch < 0 {
		return true // it does not say
	}
	b := c.image.Broker(c.replica)
	return b != nil && c.brokerEpoch <= b.Epoch
}

// fromBroker says whether a broker of the cluster asks as a follower: with the epoch that the controller gave it, which others may guess, and
// the right to follow.
func (c *fetchCall) fromBroker() bool {
	if c.replica < 0 || c.denied { // a consumer, as nearly always
		return false
	}
	b := c.image.Broker(c.replica)
	return b != nil && c.brokerEpoch == b.Epoch
}

// report tells the partition how far a follower is.
func (c *fetchCall) report(t *fetchTarget) error {
	b := c.image.Broker(c.replica)
	return t.partition.Fetched(replication.FollowerFetch{
		Replica: c.replica, BrokerEpoch: c.brokerEpoch, Offset: t.read.Offset, LastEpoch: t.read.LastFetchedEpoch, LogStart: t.ownLogStart,
		Eligible: b != nil && b.Active() && (c.brokerEpoch == -1 || c.brokerEpoch == b.Epoch),
		Woken:    c.request.Woken,
	}, t.read.CurrentLeaderEpoch)
}

// release lets go of what was read.
func (c *fetchCall) release() {
	for i := range c.targets {
		c.targets[i].drop()
	}
}

// fetchAnswer is a response with room for one partition: the usual answer is one allocation.
type fetchAnswer struct {
	protocol.FetchResponse
	body   kmsg.FetchResponse
	topic  [1]kmsg.FetchResponseTopic
	row    [1]kmsg.FetchResponseTopicPartition
	source [1]protocol.RecordSource
}

// answer makes the response. Of a session's partitions only those are in it that have something new.
func (c *fetchCall) answer() kmsg.Response {
	a := new(fetchAnswer)
	a.body.Default()
	resp := &a.FetchResponse
	resp.FetchResponse = &a.body
	resp.Version, resp.Topics = c.version, a.topic[:0]
	if s := c.context.session; s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		resp.SessionID = s.id
		if s.epoch != c.context.epoch { // a newer request came meanwhile
			c.release()
			resp.ErrorCode = kerr.InvalidFetchSessionEpoch.Code
			return resp
		}
		s.waiting = nil
		if c.quiet != nil {
			c.quiet.waiting.Store(nil)
		}
	}
	wait, given := c.offer()
	resp.ThrottleMillis = int32(wait.Milliseconds())
	if !given {
		c.release()
		return resp
	}
	resp.Sources = roomFor(len(c.targets), &a.source)
	for i := range c.targets {
		c.addRow(a, i)
		if c.quiet != nil {
			c.quiet.settle(&c.targets[i])
		}
	}
	c.addRefused(resp)
	if c.context.create {
		resp.SessionID = c.newSession(resp.FetchResponse)
	}
	return resp
}

func (c *fetchCall) addRow(a *fetchAnswer, at int) {
	resp, t := &a.FetchResponse, &c.targets[at]
	row := kmsg.NewFetchResponseTopicPartition()
	row.Partition, row.HighWatermark = t.key.partition, -1
	row.LastStableOffset, row.LogStartOffset, row.PreferredReadReplica = -1, -1, -1
	c.fillRow(&row, t)
	size := 0
	if t.result.Records != nil {
		size = t.result.Records.Size()
	}
	if t.cached != nil {
		if !t.cached.changed(&row, size) {
			t.drop()
			return
		}
		if size > 0 {
			c.context.session.served(t.cached)
		}
	}
	topic := topicOfAnswer(resp, t.key)
	if len(resp.Sources) == 0 { // the first row
		topic.Partitions = roomFor(c.rowsOfTopic(at), &a.row)
	} else if topic.Partitions == nil {
		topic.Partitions = make([]kmsg.FetchResponseTopicPartition, 0, c.rowsOfTopic(at))
	}
	if row.CurrentLeader.LeaderID >= 0 && c.replica < 0 {
		c.endpoint(resp.FetchResponse, row.CurrentLeader.LeaderID)
	}
	topic.Partitions = append(topic.Partitions, row)
	var source protocol.RecordSource // an interface without a value when there are no records
	if t.result.Records != nil {
		source = t.result.Records
		if c.replica >= 0 {
			t.partition.Sent(size)
		} else {
			t.partition.Count(replication.BytesOut, int64(size))
		}
		t.result.Records = nil
	}
	resp.Sources = append(resp.Sources, source)
}

// topicOfAnswer is the answer's last topic. It is made when the last one is another.
func topicOfAnswer(resp *protocol.FetchResponse, k fetchKey) *kmsg.FetchResponseTopic {
	n := len(resp.Topics)
	if n == 0 || resp.Topics[n-1].Topic != k.name || resp.Topics[n-1].TopicID != k.id {
		resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: k.name, TopicID: k.id})
		n++
	}
	return &resp.Topics[n-1]
}

func (c *fetchCall) addRefused(resp *protocol.FetchResponse) {
	if len(c.refused) == 0 {
		return
	}
	resp.Refused = make([]protocol.RefusedPartition, len(c.refused))
	for i := range c.refused {
		r := &c.refused[i]
		topicOfAnswer(resp, r.key)
		resp.Refused[i] = protocol.RefusedPartition{Topic: int32(len(resp.Topics) - 1), Partition: r.key.partition, ErrorCode: r.code}
	}
}

// rowsOfTopic is how many rows the answer will have of a target's topic from there on. In a session most have nothing new.
func (c *fetchCall) rowsOfTopic(at int) int {
	end := at + 1
	for c.context.session == nil && end < len(c.targets) && c.targets[end].key.name == c.targets[at].key.name && c.targets[end].key.id == c.targets[at].key.id {
		end++
	}
	return end - at
}

// drop lets go of what was read.
func (t *fetchTarget) drop() {
	if t.result.Records != nil {
		t.result.Records.Release()
		t.result.Records = nil
	}
}

// fillRow puts a target's outcome into its row, whose offsets are all -1.
func (c *fetchCall) fillRow(row *kmsg.FetchResponseTopicPartition, t *fetchTarget) {
	if t.err != nil {
		row.ErrorCode = c.h.codeOf(t.err, kmsg.Fetch, c.version)
		moved := row.ErrorCode == kerr.NotLeaderForPartition.Code || row.ErrorCode == kerr.FencedLeaderEpoch.Code
		if moved && c.version >= 16 {
			row.CurrentLeader.LeaderID, row.CurrentLeader.LeaderEpoch, _ = currentLeader(c.h.Image(), t.name, t.key.partition)
		}
		return
	}
	r := &t.result
	row.HighWatermark, row.LastStableOffset, row.LogStartOffset = r.HighWatermark, r.LastStableOffset, r.LogStartOffset
	row.PreferredReadReplica = t.preferred
	if r.DivergingEpoch >= 0 {
		row.DivergingEpoch.Epoch, row.DivergingEpoch.EndOffset = r.DivergingEpoch, r.DivergingEndOffset
	}
	if r.Aborted == nil || t.preferred >= 0 {
		return
	}
	row.AbortedTransactions = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, len(r.Aborted))
	for i, a := range r.Aborted {
		row.AbortedTransactions[i].ProducerID, row.AbortedTransactions[i].FirstOffset = a.ProducerID, a.FirstOffset
	}
}

// endpoint adds where a leader is that a row names (KIP-951).
func (c *fetchCall) endpoint(resp *kmsg.FetchResponse, leader int32) {
	for i := range resp.Brokers {
		if resp.Brokers[i].NodeID == leader {
			return
		}
	}
	b := c.image.Broker(leader)
	if b == nil {
		return
	}
	if e, ok := c.from.endpoint(c.image, b); ok {
		node := kmsg.NewFetchResponseBroker()
		node.NodeID, node.Host, node.Port, node.Rack = b.ID, e.Host, int32(e.Port), b.Rack
		resp.Brokers = append(resp.Brokers, node)
	}
}

// newSession keeps what a full fetch asked and was answered; 0: the cache has no place for it.
func (c *fetchCall) newSession(resp *kmsg.FetchResponse) int32 {
	slots := int(config.Get(c.h.Config(), config.MaxIncrementalFetchSessionCacheSlots))
	partitions := len(c.targets) + len(c.refused)
	s := newFetchSession(c.version >= 13, c.fromBroker())
	if slots <= 0 || !s.privileged && (partitions > mostCachedPartitions || len(c.refused) > mostRefusedInSession) ||
		slices.ContainsFunc(c.refused, func(r refusedTarget) bool { return r.key.isNoTopics() }) {
		return 0
	}
	if !c.h.fetchSessions.admits(s, partitions, slots, c.h.Clock.Now()) {
		return 0
	}
	s.partitions = make(map[fetchKey]*cachedPartition, partitions)
	next := 0
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			row, t := &resp.Topics[i].Partitions[j], &c.targets[next]
			next++
			p := s.set(t.key, fetchParams{t.read.Offset, t.maxBytes, t.read.CurrentLeaderEpoch, t.read.LastFetchedEpoch, t.ownLogStart})
			p.name, p.highWatermark, p.logStart = t.name, row.HighWatermark, row.LogStartOffset
		}
	}
	for i := range c.refused {
		s.set(c.refused[i].key, c.refused[i].fetchParams)
	}
	return c.h.fetchSessions.add(s, slots, c.h.Clock.Now(), func() int32 {
		return 1 + rand.Int32N(1<<31-1) //nolint:gosec // an id, no secret
	})
}
