package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/vfs"
	"minikafka/metadata"
)

// fault is something that goes wrong, or that an operator does. Each ends by itself.
type fault struct {
	often int
	do    func(*story)
	meant bool // an operator does it: it is not counted as a fault
}

// faults are all of them.
var faults = []fault{ //nolint:gochecknoglobals // a table
	{6, (*story).killBroker, false},
	{5, (*story).cutPower, false},
	{5, (*story).stopBroker, false},
	{5, (*story).freezeBroker, false},
	{6, (*story).isolate, false},
	{6, (*story).cutOneWay, false},
	{8, (*story).restartController, false},
	{2, (*story).freezeController, false},
	{3, (*story).slowDisk, false},
	{3, (*story).badNetwork, false},
	{3, (*story).driftClocks, false},
	{3, (*story).remakeTopic, true},
	{5, (*story).reassign, true},
	{5, (*story).deleteRecords, true},
	{3, (*story).balance, true},
}

// trouble has one fault after the other happen, until peace.
func (s *story) trouble(until time.Duration) {
	if s.now >= until {
		return
	}
	total := 0
	for _, f := range faults {
		total += f.often
	}
	n := s.random.IntN(total)
	for _, f := range faults {
		if n -= f.often; n < 0 {
			told := s.traced
			f.do(s)
			if !f.meant && s.traced > told { // one that finds no victim tells nothing
				s.faults++
			}
			break
		}
	}
	s.after(s.between(100*time.Millisecond, 15*time.Second), func() { s.trouble(until) })
}

// someBroker runs and is not stopped; nil: none does, or chance chose one that does not.
func (s *story) someBroker() *brokerNode {
	b := s.brokers[int32(1+s.random.IntN(len(s.brokers)))]
	if b.process == nil || b.process.stopped || b.leaving {
		return nil
	}
	return b
}

// killBroker is kill -9: the machine goes on, and has on disk whatever was written.
func (s *story) killBroker() {
	if b := s.someBroker(); b != nil && !s.fragile(b) {
		s.tell("broker %d is killed", b.id)
		s.end(b, vfs.KeepAll)
	}
}

// cutPower loses what was not synced, of one broker at a time: min.insync.replicas is 2.
func (s *story) cutPower() {
	b := s.someBroker()
	if b == nil || s.fragile(b) || !s.spares(b) {
		return
	}
	s.tell("broker %d loses its power", b.id)
	s.recovering = b
	s.end(b, []vfs.Unsynced{vfs.KeepNone, vfs.KeepRandom}[s.random.IntN(2)])
}

func (s *story) end(b *brokerNode, unsynced vfs.Unsynced) {
	epoch := b.lifecycle.Epoch()
	b.kill(unsynced)
	if unsynced == vfs.KeepAll || s.happens(300) {
		s.vanish(b, epoch)
	}
	s.after(s.between(10*time.Millisecond, 15*time.Second), b.start)
}

// vanish has the controller notice that a broker's process ended.
func (s *story) vanish(b *brokerNode, epoch int64) {
	ended := s.happens(800)
	s.vanished(b.id, epoch, ended)
}

// fragile: another broker has lost records and does not have them again, so b's may be the only ones.
func (s *story) fragile(b *brokerNode) bool {
	if s.recovering != nil && s.isWhole(s.recovering) {
		s.recovering = nil
	}
	return s.recovering != nil && s.recovering != b
}

func (s *story) stopBroker() {
	if b := s.someBroker(); b != nil {
		s.tell("broker %d is told to stop", b.id)
		b.stop()
	}
}

// freezeBroker is SIGSTOP, and SIGCONT a while later.
func (s *story) freezeBroker() {
	b := s.someBroker()
	if b == nil {
		return
	}
	d, p := s.between(100*time.Millisecond, 20*time.Second), b.process
	s.tell("broker %d stands still for %v", b.id, d)
	p.stopped = true
	s.after(d, func() {
		s.tell("broker %d goes on", b.id)
		p.resume()
	})
}

// isolate cuts a node off from all others, from the controllers, or from the brokers.
func (s *story) isolate() {
	ids := s.ids()
	id := ids[s.random.IntN(len(ids))]
	var ways []way
	kind := s.random.IntN(3)
	for _, to := range ids {
		if to != id && (kind == 0 || kind == 1 == (to >= firstController)) {
			ways = append(ways, way{id, to}, way{to, id})
		}
	}
	s.cutWays(fmt.Sprintf("node %d is cut off from %s", id, []string{"all others", "the controllers", "the brokers"}[kind]), ways)
}

// ids are those of all nodes.
func (s *story) ids() (all []int32) {
	for id := range int32(len(s.brokers)) {
		all = append(all, id+1)
	}
	for _, c := range s.controllers {
		all = append(all, c.id)
	}
	return all
}

func (s *story) cutOneWay() {
	ids := s.ids()
	w := way{ids[s.random.IntN(len(ids))], ids[s.random.IntN(len(ids))]}
	if w.from != w.to {
		s.cutWays(fmt.Sprintf("nothing gets from %d to %d", w.from, w.to), []way{w})
	}
}

func (s *story) cutWays(what string, ways []way) {
	d := s.between(100*time.Millisecond, 30*time.Second)
	s.tell("%s for %v", what, d)
	for _, w := range ways {
		s.sever(w)
	}
	s.after(d, func() {
		for _, w := range ways {
			s.heal(w)
		}
	})
}

// restartController kills one, or cuts its power: what it answered is synced. Where there are several, it is often the active one.
func (s *story) restartController() {
	c := s.someController()
	if s.happens(600) {
		c = s.activeController()
	}
	if c.process == nil || c.process.stopped {
		return
	}
	if s.several() && s.happens(300) {
		s.tell("controller %d will lose its power while it writes", c.id)
		c.writes = 1 + s.random.IntN(20)
		return
	}
	if s.several() && s.happens(300) {
		s.tell("controller %d shall end: another one takes its place", c.id)
		c.process.do(func() { c.must(c.steps.TransferLeadership()) })
		s.after(s.between(0, 300*time.Millisecond), func() { s.endController(c) })
		return
	}
	s.endController(c)
}

func (s *story) endController(c *controllerNode) {
	if c.process == nil {
		return
	}
	d := s.between(10*time.Millisecond, 10*time.Second)
	s.tell("controller %d is gone for %v", c.id, d)
	c.kill([]vfs.Unsynced{vfs.KeepNone, vfs.KeepRandom, vfs.KeepAll}[s.random.IntN(3)])
	if s.several() && s.happens(600) {
		s.bereave(c)
	}
	s.after(d, c.start)
}

// freezeController is freezeBroker for one of several controllers.
func (s *story) freezeController() {
	c := s.activeController()
	if !s.several() || c.process == nil || c.process.stopped {
		return
	}
	d, p := s.between(100*time.Millisecond, 10*time.Second), c.process
	s.tell("controller %d stands still for %v", c.id, d)
	p.stopped = true
	s.after(d, p.resume)
}

func (s *story) slowDisk() {
	m := s.someController().machine
	if b := s.someBroker(); b != nil {
		m = b.machine
	}
	m.slow = s.between(time.Millisecond, 2*time.Second)
	s.tell("the disk of node %d takes %v", m.id, m.slow)
	s.after(s.between(time.Second, 20*time.Second), func() { m.slow = 0 })
}

func (s *story) badNetwork() {
	s.lossy, s.slow = s.random.IntN(100), s.between(0, time.Second)
	s.tell("the network loses %d of 1000 messages, and takes up to %v", s.lossy, s.slow)
	s.after(s.between(time.Second, 15*time.Second), func() { s.lossy, s.slow = 1, 0 })
}

func (s *story) driftClocks() {
	s.tell("the clocks drift")
	for id := range int32(len(s.brokers)) {
		s.brokers[id+1].clock.drift(0.9 + 0.2*s.random.Float64())
	}
	for _, c := range s.controllers {
		c.clock.drift(0.9 + 0.2*s.random.Float64())
	}
}

// admin sends a request to the controller, and does not care for the answer.
func (s *story) admin(req kmsg.Request) {
	s.ask(s.client, s.activeController().id, req, 10*time.Second, func(any, error) {})
}

// remakeTopic deletes a topic and makes another of the same name. The request may come twice: by name it could delete the new one.
func (s *story) remakeTopic() {
	name := topics[s.random.IntN(len(topics))]
	t := s.seen.TopicByName(name)
	if t == nil {
		return
	}
	s.tell("topic %s is deleted, and made again", name)
	s.deleted[name] = s.now
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version = 6
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: t.ID}}
	s.admin(req)
	s.after(s.between(0, 3*time.Second), s.makeTopics)
}

// reassign moves a partition to other brokers.
func (s *story) reassign() {
	image := s.seen
	t := image.TopicByName(allTopics[s.random.IntN(len(allTopics))])
	if t == nil {
		return
	}
	partition := s.random.IntN(len(t.Partitions))
	var to []int32
	for _, i := range s.random.Perm(len(s.brokers))[:replicationFactor] {
		to = append(to, int32(i+1))
	}
	s.tell("%s-%d moves from %v to %v", t.Name, partition, t.Partitions[partition].Replicas, to)
	ask := func(replicas []int32) {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: t.Name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: int32(partition), Replicas: replicas}},
		}}
		s.admin(req)
	}
	ask(to)
	if s.happens(300) {
		s.after(s.between(0, time.Second), func() {
			s.tell("%s-%d is to stay where it is", t.Name, partition)
			ask(nil)
		})
	}
}

// keptBatches are not deleted: a broker that has none of a producer's batches does not know them when they come again.
const keptBatches = 5

// deleteRecords has the leader of a partition delete older ones.
func (s *story) deleteRecords() {
	t := s.seen.TopicByName(topics[s.random.IntN(len(topics))])
	if t == nil {
		return
	}
	partition := s.random.IntN(len(t.Partitions))
	h, b := s.check.of(partitionID{t.ID, t.Name, int32(partition)}), s.brokers[t.Partitions[partition].Leader]
	if b == nil || b.process == nil || !b.listens {
		return
	}
	b.process.do(func() {
		p := b.replicas.Partition(t.Name, int32(partition))
		if p == nil || p.Log() == nil {
			return
		}
		start, end, _, _ := p.Offsets()
		if !h.lossy {
			end = 0
			if n := len(h.batches) - keptBatches; n > 0 {
				end = h.batches[n].base
			}
		}
		if end <= start {
			return
		}
		if offset, err := p.DeleteRecords(start + 1 + s.random.Int64N(end-start)); err == nil {
			s.tell("%v: records below %d are deleted", h.id, offset)
			h.deleted = max(h.deleted, offset)
		}
	})
}

// balance has the preferred replicas lead.
func (s *story) balance() {
	if c := s.activeController(); c.process != nil {
		s.tell("the preferred replicas shall lead")
		c.process.do(c.steps.BalanceLeaders)
	}
}

// spares says whether another broker is in sync as well with all of which b has a replica. It may have been killed: it still has
// everything.
func (s *story) spares(b *brokerNode) bool {
	for t := range s.seen.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			other := func(id int32) bool { return id != b.id }
			if slices.Contains(p.Replicas, b.id) && !slices.ContainsFunc(p.ISR, other) {
				return false
			}
		}
	}
	return true
}

// isWhole says that a broker is in sync with all of which it has a replica.
func (s *story) isWhole(b *brokerNode) bool {
	return b.process != nil && s.inSync(s.seen, b.id) && b.lifecycle.Epoch() == epochOf(s.seen, b.id)
}

func epochOf(image *metadata.Image, id int32) int64 {
	if b := image.Broker(id); b != nil {
		return b.Epoch
	}
	return -1
}
