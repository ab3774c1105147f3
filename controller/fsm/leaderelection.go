package fsm

import (
	"fmt"
	"slices"
	"strings"

	"minikafka/config"
	"minikafka/metadata"
)

// electing says who may lead a partition that gets a new state.
type electing int8

const (
	// electAny keeps the leader if it may stay, else takes the first replica that has all that was committed.
	electAny electing = iota
	// electPreferred takes the first replica of the assignment where it has all that was committed.
	electPreferred
	// electUnclean is electAny, and at the end any replica that is alive: records may be lost.
	electUnclean
)

// partitionChange works out a partition's new state: a wanted one comes in, with who may lead; out comes the record
// that leads there, with ISR, eligible leader replicas (KIP-966) and leader. Everything that changes a partition goes
// through it, so the rules of elections stand here alone.
type partitionChange struct {
	topic     *metadata.Topic
	partition int32
	// wanted is the partition as it is, with what is asked for: replicas, ISR, recovery state.
	wanted metadata.Partition
	// alive says whether a replica can lead: its broker is active, and the replica's directory works.
	alive    func(id int32) bool
	electing electing
	// unclean brokers stopped without flushing: they are not eligible any more.
	unclean []int32

	elr           bool // the feature eligible.leader.replicas.version
	minISR        int
	uncleanLeader bool // the leader was elected although it may lack records
}

// changeOf starts from a partition as it is.
func changeOf(v View, t *metadata.Topic, partition int32, alive func(id int32) bool) *partitionChange {
	c := &partitionChange{
		topic: t, partition: partition, wanted: t.Partitions[partition], alive: alive, electing: electAny, elr: elr(v.Image), minISR: minISR(v.Image, t.Name),
	}
	if allowsUnclean(v, t.Name) {
		c.electing = electUnclean
	}
	return c
}

// without takes a broker out of the wanted ISR.
func (c *partitionChange) without(id int32) *partitionChange {
	c.wanted.ISR = slices.DeleteFunc(slices.Clone(c.wanted.ISR), func(other int32) bool { return other == id })
	return c
}

// record is nil when nothing changes.
func (c *partitionChange) record() *metadata.PartitionChangeRecord {
	old := &c.topic.Partitions[c.partition]
	c.completeReassignment()
	c.makeEligible(old)
	c.elect(old)
	if c.elr && len(c.wanted.ISR) == 0 && len(old.ISR) > 0 && old.Leader != metadata.NoLeader {
		c.wanted.LastKnownELR = []int32{old.Leader}
	}
	if !c.elr && len(c.wanted.ISR) == 0 {
		c.wanted.ISR = old.ISR // the last one stays: it has all that was committed
	}
	r := &metadata.PartitionChangeRecord{TopicID: c.topic.ID, PartitionID: c.partition}
	changed := false
	for _, f := range []struct {
		old, new []int32
		to       *[]int32
	}{
		{old.ISR, c.wanted.ISR, &r.ISR}, {old.Replicas, c.wanted.Replicas, &r.Replicas},
		{old.Removing, c.wanted.Removing, &r.RemovingReplicas}, {old.Adding, c.wanted.Adding, &r.AddingReplicas},
		{old.ELR, c.wanted.ELR, &r.EligibleLeaderReplicas}, {old.LastKnownELR, c.wanted.LastKnownELR, &r.LastKnownELR},
	} {
		if !slices.Equal(f.old, f.new) {
			*f.to, changed = append([]int32{}, f.new...), true
		}
	}
	if !slices.Equal(old.Directories, c.wanted.Directories) {
		r.Directories, changed = c.wanted.Directories, true
	}
	// A replica that leaves must not go on as a follower of this epoch: the leader gets a new one, even if it stays.
	removed := slices.ContainsFunc(old.Replicas, func(id int32) bool { return !slices.Contains(c.wanted.Replicas, id) })
	if c.wanted.Leader != old.Leader || removed {
		r.Leader, changed = &c.wanted.Leader, true
	}
	if c.wanted.LeaderRecoveryState != old.LeaderRecoveryState {
		r.LeaderRecoveryState, changed = &c.wanted.LeaderRecoveryState, true
	}
	if !changed {
		return nil
	}
	return r
}

// completeReassignment ends a reassignment whose new replicas are all in sync.
func (c *partitionChange) completeReassignment() {
	w := &c.wanted
	if len(w.Adding) == 0 && len(w.Removing) == 0 {
		return
	}
	stay := func(ids []int32) []int32 {
		return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(w.Removing, id) })
	}
	replicas, isr := stay(w.Replicas), stay(w.ISR)
	inSync := func(ids []int32) bool {
		return !slices.ContainsFunc(ids, func(id int32) bool { return !slices.Contains(isr, id) })
	}
	// Where there will be fewer replicas than before, all that stay have to be in sync.
	shrinks := len(w.Removing) > len(w.Adding)
	if len(isr) == 0 || !inSync(w.Adding) || shrinks && !inSync(replicas) {
		return
	}
	w.Directories = directoriesOf(*w, replicas)
	w.Replicas, w.ISR, w.Adding, w.Removing = replicas, isr, nil, nil
}

// directoriesOf are the directories of some of a partition's replicas, and of new ones: their brokers choose.
func directoriesOf(p metadata.Partition, replicas []int32) []metadata.UUID {
	dirs := make([]metadata.UUID, len(replicas))
	for i, id := range replicas {
		dirs[i] = metadata.UnassignedDirectory
		if at := slices.Index(p.Replicas, id); at >= 0 && at < len(p.Directories) {
			dirs[i] = p.Directories[at]
		}
	}
	return dirs
}

// makeEligible keeps those that leave a small ISR eligible: they have all that was committed, because the high
// watermark stands still while the ISR is below min.insync.replicas.
func (c *partitionChange) makeEligible(old *metadata.Partition) {
	if !c.elr {
		if len(old.ISR) > 0 {
			c.wanted.ELR, c.wanted.LastKnownELR = nil, nil // they were eligible when the feature was switched off
		}
		return
	}
	if len(c.wanted.ISR) >= min(c.minISR, len(c.wanted.Replicas)) {
		c.wanted.ELR, c.wanted.LastKnownELR = nil, nil
		return
	}
	var eligible []int32
	for _, id := range append(slices.Clone(old.ELR), old.ISR...) {
		if slices.Contains(c.wanted.Replicas, id) && !slices.Contains(c.wanted.ISR, id) && !slices.Contains(eligible, id) && !slices.Contains(c.unclean, id) {
			eligible = append(eligible, id)
		}
	}
	c.wanted.ELR = eligible
}

func (c *partitionChange) elect(old *metadata.Partition) {
	leader := c.choose(old)
	c.wanted.Leader = leader
	switch {
	case leader == metadata.NoLeader:
	case c.uncleanLeader:
		c.wanted.ISR, c.wanted.LeaderRecoveryState = []int32{leader}, LeaderRecovering
		c.wanted.ELR, c.wanted.LastKnownELR = nil, nil
	case !slices.Contains(c.wanted.ISR, leader): // from the eligible ones
		c.wanted.ISR = []int32{leader}
		c.wanted.ELR = slices.DeleteFunc(slices.Clone(c.wanted.ELR), func(id int32) bool { return id == leader })
		if !c.elr || len(c.wanted.ISR) >= min(c.minISR, len(c.wanted.Replicas)) {
			c.wanted.ELR, c.wanted.LastKnownELR = nil, nil
		}
	}
}

// leaderRecovering is the state of a leader that was elected although it may lack records; it says itself when it is
// ready (KIP-704).
const LeaderRecovering int8 = 1

func (c *partitionChange) choose(old *metadata.Partition) int32 {
	complete := func(id int32) bool {
		return c.alive(id) && (slices.Contains(c.wanted.ISR, id) || len(c.wanted.ISR) == 0 && slices.Contains(c.wanted.ELR, id))
	}
	if c.electing == electPreferred && complete(c.wanted.Replicas[0]) {
		return c.wanted.Replicas[0]
	}
	if complete(old.Leader) {
		return old.Leader
	}
	if i := slices.IndexFunc(c.wanted.Replicas, complete); i >= 0 {
		return c.wanted.Replicas[i]
	}
	// With nobody eligible left, the one that led last is the best guess: it has what it had not lost.
	if c.elr && len(c.wanted.ISR) == 0 && len(c.wanted.ELR) == 0 && len(old.LastKnownELR) == 1 && c.alive(old.LastKnownELR[0]) {
		c.uncleanLeader = true
		return old.LastKnownELR[0]
	}
	if i := slices.IndexFunc(c.wanted.Replicas, c.alive); i >= 0 && c.electing == electUnclean {
		c.uncleanLeader = true
		return c.wanted.Replicas[i]
	}
	return metadata.NoLeader
}

// allowsUnclean is a topic's unclean.leader.election.enable: its own, or the brokers'.
func allowsUnclean(v View, topic string) bool {
	own, ok := v.Image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: topic})[config.UncleanLeaderElectionEnable.Name()]
	if ok {
		return strings.EqualFold(own, "true")
	}
	return config.Get(v.Config, config.UncleanLeaderElectionEnable)
}

// minISR is a topic's min.insync.replicas: its own, the cluster's, or 1.
func minISR(image *metadata.Image, topic string) int {
	for _, r := range []metadata.Resource{{Type: metadata.ResourceTopic, Name: topic}, {Type: metadata.ResourceBroker}} {
		n := 0
		if _, err := fmt.Sscan(image.Configs(r)[configMinISR], &n); err == nil {
			return n
		}
	}
	return 1
}

func appendChange(records []metadata.Record, r *metadata.PartitionChangeRecord) []metadata.Record {
	if r == nil {
		return records
	}
	return append(records, r)
}
