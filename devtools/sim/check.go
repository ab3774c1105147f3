package sim

import (
	"cmp"
	"errors"
	"slices"

	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
)

// checker knows what was promised, and looks after every step whether it holds.
type checker struct {
	*world
	story      *story
	partitions map[partitionID]*history
	log        map[int64]committed // of the metadata, by offset
	logEnd     int64
	topics     map[metadata.UUID]bool // that were committed
	active     map[int32]int32        // controllers, by epoch
	newest     int32                  // of these epochs
	answers    int                    // of coordinators
	owners     int                    // shards that were loaded
}

// history is what clients have seen of a partition: committed once, committed for ever.
type history struct {
	id      partitionID
	batches []committed
	end     int64
	deleted int64           // clients wanted to have nothing below it any more
	leaders map[int32]int32 // by leader epoch
	newest  int32           // of them
	// sequence is the next one of a producer.
	sequence map[int64]int32
	// lossy: the topic allows unclean elections. It has no promise but that its replicas become equal again.
	lossy bool
	// kept is what coordinators keep in it; nil: it is not theirs.
	kept *kept
}

// committed is a batch below the high watermark: its place, and all that makes it this one.
type committed struct {
	base  int64
	crc   uint32
	epoch int32
}

// hosted is a partition of which a broker has a replica, and what was seen last of that.
type hosted struct {
	*history
	replica            *replication.Partition
	leads, commits     bool
	epoch              int32
	end, highWatermark int64
	// compared is up to where its records were found to be those of the history.
	compared int64
}

func (c *checker) of(id partitionID) *history {
	h := c.partitions[id]
	if h == nil {
		h = &history{id: id, leaders: map[int32]int32{}, sequence: map[int64]int32{}, lossy: id.name == lossyTopic}
		if coordinated(id.name) {
			h.kept = newKept()
		}
		c.partitions[id] = h
	}
	return h
}

// host notes which replicas a broker has from now on. It knows a topic whole, or not at all.
func (c *checker) host(b *brokerNode, image *metadata.Image) {
	old := b.hosted
	b.hosted = nil
	for t := range image.Topics() {
		if made := int(partitionsOf(t.Name)); len(t.Partitions) != made {
			c.fail("broker %d knows %d partitions of topic %s, which was made with %d", b.id, len(t.Partitions), t.Name, made)
		}
		for i := range t.Partitions {
			id := partitionID{t.ID, t.Name, int32(i)}
			if !slices.Contains(t.Partitions[i].Replicas, b.id) {
				continue
			}
			if at := slices.IndexFunc(old, func(h *hosted) bool { return h.id == id }); at >= 0 {
				b.hosted = append(b.hosted, old[at])
				continue
			}
			b.hosted = append(b.hosted, &hosted{history: c.of(id)})
		}
	}
	slices.SortFunc(b.hosted, func(x, y *hosted) int {
		return cmp.Or(cmp.Compare(x.id.name, y.id.name), cmp.Compare(x.id.partition, y.id.partition))
	})
}

// broker looks at the replicas of a broker that something happened to.
func (c *checker) broker(b *brokerNode) {
	for _, h := range b.hosted {
		p, _ := b.replicas.Lookup(h.id.name, h.id.partition)
		if p == nil || p.Unopened() || p.TopicID() != h.id.topic || p.Log() == nil || p.Log().CheckOnline() != nil {
			continue // a power failure may keep what came later, and that log is offline until it is fetched again
		}
		if p != h.replica {
			*h = hosted{history: h.history, replica: p}
		}
		_, epoch, leads := p.Leader()
		_, highWatermark, _, end := p.Offsets()
		if epoch == h.epoch && leads == h.leads && end == h.end && highWatermark == h.highWatermark {
			continue
		}
		elected := leads && (!h.leads || epoch != h.epoch)
		h.commits = leads || h.leads // what it committed last as a leader may come with the news of the next one
		h.epoch, h.leads, h.end, h.highWatermark = epoch, leads, end, highWatermark
		if elected {
			c.elected(b, h)
		}
		if h.lossy {
			continue
		}
		if end < h.compared {
			c.fail("broker %d cut %v at %d: records up to %d were committed", b.id, h.id, end, h.compared)
		}
		if highWatermark > end {
			c.fail("broker %d: high watermark %d of %v is above the log's end %d", b.id, highWatermark, h.id, end)
		}
		c.compare(b, h, highWatermark)
	}
}

// elected: one leader an epoch, and it has all that was ever committed.
func (c *checker) elected(b *brokerNode, h *hosted) {
	c.tell("broker %d leads %v in epoch %d: log to %d, high watermark %d", b.id, h.id, h.epoch, h.end, h.highWatermark)
	if other, twice := h.leaders[h.epoch]; twice && other != b.id {
		c.fail("brokers %d and %d both lead %v in epoch %d", other, b.id, h.id, h.epoch)
	}
	h.leaders[h.epoch], h.newest = b.id, max(h.newest, h.epoch)
	if h.lossy || h.epoch < h.newest {
		return // it learns late that it led, when another does already
	}
	if h.end < h.history.end {
		c.fail("broker %d leads %v in epoch %d with a log to %d: records up to %d were committed", b.id, h.id, h.epoch, h.end, h.history.end)
		return
	}
	c.compare(b, h, h.history.end)
}

// compare: up to an offset, a replica has what everybody saw there. What nobody saw yet is seen now.
func (c *checker) compare(b *brokerNode, h *hosted, to int64) {
	if to <= h.compared || c.failed != nil {
		return
	}
	start := h.replica.Log().LogStartOffset()
	if start > h.deleted {
		c.fail("broker %d has nothing of %v below %d: records were deleted up to %d", b.id, h.id, start, h.deleted)
	}
	from := max(h.compared, min(start, to))
	next := h.at(from)
	err := h.replica.Log().Batches(from, to, func(batch protocol.Batch) error {
		has := committed{batch.BaseOffset(), batch.CRC(), batch.LeaderEpoch()}
		switch {
		case next < len(h.batches) && h.batches[next] != has:
			c.fail("broker %d has other records at offset %d of %v than were committed there: %+v, not %+v", b.id, has.base, h.id, has, h.batches[next])
		case next == len(h.batches) && !h.commits:
			c.fail("broker %d, a follower, shows offset %d of %v, which no leader has committed", b.id, has.base, h.id)
		case next == len(h.batches):
			c.follows(b, h.history, batch)
			h.batches = append(h.batches, has)
			h.history.end = batch.NextOffset()
		}
		next++
		return c.failed
	})
	if err != nil {
		c.fail("broker %d cannot read %v: %v", b.id, h.id, err)
	}
	h.compared = to
}

// follows: a batch that is committed now is the next one of its producer, or a coordinator's.
func (c *checker) follows(b *brokerNode, h *history, batch protocol.Batch) {
	if h.kept != nil {
		c.keep(h, batch)
		return
	}
	if batch.BaseSequence() != h.sequence[batch.ProducerID()] {
		c.fail("broker %d committed sequence %d of producer %d to %v after %d: it is there twice, or something is missing",
			b.id, batch.BaseSequence(), batch.ProducerID(), h.id, h.sequence[batch.ProducerID()]-1)
	}
	h.sequence[batch.ProducerID()] = batch.LastSequence() + 1
}

// at is the batch that has an offset, or will have.
func (h *history) at(offset int64) int {
	next, first := slices.BinarySearchFunc(h.batches, offset, func(a committed, offset int64) int { return cmp.Compare(a.base, offset) })
	if !first && offset < h.end {
		next--
	}
	return next
}

// acknowledged: what a client is told to be written is committed, where he is told.
func (c *checker) acknowledged(b *brokerNode, w *write) {
	h := c.of(w.to)
	if h.lossy || c.failed != nil {
		return
	}
	c.story.acknowledged++
	at, _ := slices.BinarySearchFunc(h.batches, w.last+1, func(a committed, offset int64) int { return cmp.Compare(a.base, offset) })
	if w.last >= h.end || at == 0 || h.batches[at-1].crc != protocol.Batch(w.batch).CRC() {
		c.fail("broker %d acknowledged offset %d of %v: committed is what ends at %d", b.id, w.last, w.to, h.end)
	}
}

// refused: a producer's next batch finds the one before, which was acknowledged; but not with a leader that was replaced and
// has not heard of it.
func (c *checker) refused(b *brokerNode, w *write, epoch int32, why error) {
	h, by := c.of(w.to), c.story.writers[w.to]
	if h.lossy || epoch < h.newest || by == nil || protocol.Batch(w.batch).BaseSequence() != by.sequence {
		return // the batch came late: it is written already
	}
	if errors.Is(why, logstore.ErrOutOfOrderSeq) {
		c.fail("broker %d lacks an acknowledged batch of %v: %v", b.id, w.to, why)
	}
}

// reigns: one active controller an epoch, and it has all that was ever committed.
func (c *checker) reigns(n *controllerNode) {
	other, twice := c.active[n.stands.Epoch]
	if !twice {
		c.tell("controller %d is active in epoch %d: metadata to %d", n.id, n.stands.Epoch, n.stands.HighWatermark)
	}
	if twice && other != n.id {
		c.fail("controllers %d and %d are both active in epoch %d", other, n.id, n.stands.Epoch)
	}
	c.active[n.stands.Epoch] = n.id
	if n.stands.HighWatermark < c.logEnd && n.stands.Epoch >= c.newest {
		c.fail("controller %d is active in epoch %d with metadata to %d: up to %d it was committed", n.id, n.stands.Epoch, n.stands.HighWatermark, c.logEnd)
	}
	c.newest = max(c.newest, n.stands.Epoch)
}

// metadataLog is a controller's, or a broker's copy.
type metadataLog interface {
	Batches(from, to int64, visit func(protocol.Batch) error) (start int64, err error)
}

// sameMetadata: what is committed of the metadata log is the same wherever it is, for ever. checked is up to where a log was
// compared before.
func (c *checker) sameMetadata(who string, log metadataLog, to int64, checked *int64) {
	if to <= *checked || c.failed != nil {
		return
	}
	start, err := log.Batches(*checked, to, func(b protocol.Batch) error {
		has := committed{b.BaseOffset(), b.CRC(), b.LeaderEpoch()}
		if known, seen := c.log[has.base]; seen && known != has {
			c.fail("%s has other metadata at offset %d than was committed there: %+v, not %+v", who, has.base, has, known)
		}
		c.log[has.base] = has // one that only a snapshot had until now is new
		return c.failed
	})
	if err != nil && c.failed == nil {
		c.fail("%s cannot read the metadata log from %d to %d, which begins at %d: %v", who, *checked, to, start, err)
	}
	*checked, c.logEnd = to, max(c.logEnd, to)
}

// made: a topic that a client is told of is there, or was.
func (c *checker) made(name string, id metadata.UUID) {
	if !c.topics[id] {
		c.fail("a client was told that topic %s (%v) is made, but it never was", name, id)
	}
}

// metadata looks at the partitions after a committed change.
func (c *checker) metadata(before, now *metadata.Image) {
	for t := range now.Topics() {
		c.topics[t.ID] = true
		for i := range t.Partitions {
			var old *metadata.Partition
			if before != nil {
				if o := before.TopicByID(t.ID); o != nil && i < len(o.Partitions) {
					old = &o.Partitions[i]
				}
			}
			c.partition(now, partitionID{t.ID, t.Name, int32(i)}, old, &t.Partitions[i])
		}
	}
}

func (c *checker) partition(image *metadata.Image, id partitionID, old, p *metadata.Partition) {
	if old != nil {
		if p.LeaderEpoch < old.LeaderEpoch || p.PartitionEpoch < old.PartitionEpoch {
			c.fail("an epoch of %v fell: %+v, then %+v", id, *old, *p)
		}
		if p.Leader != old.Leader && p.LeaderEpoch == old.LeaderEpoch {
			c.fail("%v has another leader in the same epoch: %+v, then %+v", id, *old, *p)
		}
	}
	if p.Leader != metadata.NoLeader && !slices.Contains(p.ISR, p.Leader) {
		c.fail("%v is led by broker %d, which is not in sync: %+v", id, p.Leader, *p)
	}
	for _, member := range p.ISR {
		if b := image.Broker(member); b == nil || !b.Active() || !slices.Contains(p.Replicas, member) {
			c.fail("broker %d is in sync with %v, but is fenced or has no replica: %+v", member, id, *p)
		}
		if slices.Contains(p.ELR, member) {
			c.fail("broker %d is in sync with %v and eligible besides: %+v", member, id, *p)
		}
		c.complete(image, id, member)
	}
	for _, member := range p.ELR {
		c.complete(image, id, member)
	}
}

// complete: each replica that may lead a partition next has all that was committed.
func (c *checker) complete(image *metadata.Image, id partitionID, member int32) {
	h, b := c.of(id), c.story.brokers[member]
	if h.lossy || b == nil || b.process == nil || b.replicas == nil {
		return
	}
	if r := image.Broker(member); r == nil || r.Epoch != b.lifecycle.Epoch() {
		return // the controller does not know this life of the broker yet
	}
	p, _ := b.replicas.Lookup(id.name, id.partition)
	if p == nil || p.Unopened() || p.TopicID() != id.topic {
		return
	}
	if _, _, _, end := p.Offsets(); end < h.end {
		c.fail("broker %d may lead %v, and has it to %d: records up to %d were committed", member, id, end, h.end)
	}
}
