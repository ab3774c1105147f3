package fsm

import (
	"slices"
	"strconv"
	"strings"

	"minikafka/config"
	"minikafka/internal/lib/invariant"
	"minikafka/internal/server/metadata"
)

// electionType selects how a partition's leader is elected.
type electionType int8

const (
	// electAny keeps the current leader if possible, and otherwise elects the first replica that
	// has all committed records.
	electAny electionType = iota
	// electPreferred elects the preferred (first) replica if it has all committed records.
	electPreferred
	// electUnclean is like electAny but falls back to any available replica, which may lose
	// records.
	electUnclean
)

// partitionChange builds a PartitionChangeRecord, like Kafka's PartitionChangeBuilder. Given a
// target state and the available replicas, it computes the new ISR, eligible leader replicas (ELR,
// KIP-966) and leader. All leader elections go through it.
//
// Followers truncate their logs to match a new leader, so a leader that lacks a committed record
// erases it everywhere. The controller does not know the replicas' logs. It relies on these
// invariants:
//
//   - Every ISR member has all committed records. The leader advances the high watermark only when
//     the whole ISR has the records, and proposes a new member only when it has caught up.
//   - Every ELR member has all committed records. A replica enters the ELR only from the ISR, and
//     only if the high watermark then stops: because the ISR is below min.insync.replicas
//     (Partition.EffectiveMinISR), or because the leader first has the ELR cleared (docs/design/replication.md). Any
//     AlterPartition with that many members does.
//   - A broker that may have lost unflushed records leaves both sets when it registers again.
//   - LastKnownELR is empty while there is a leader. From the moment the ISR becomes empty it holds
//     the last leader, unless revokeLastKnownLeader has found that broker's log to be lost.
//
// chooseLeader tries the available replicas in order of decreasing safety:
//
//  1. An ISR member.
//  2. An ELR member, if the ISR is empty. It is out of sync, so it may lack records above the high
//     watermark that the ISR has, such as those acknowledged with acks=1.
//  3. The last known leader, if the ISR and ELR are both empty. No replica is then certain to have
//     the committed records, and that replica had the most recent log. This election is unclean but
//     does not need unclean.leader.election.enable, as in Kafka. If the brokers report the ends of
//     their logs, recoverLeader elects the longest log instead.
//  4. Any replica, if the topic or the operator allows an unclean election. If several replicas
//     run, deferUncleanElection has their logs compared first.
//
// Within 1 and 2 every candidate is safe, so other goals decide. A healthy replica precedes a
// degraded one. Then a preferred election takes the first replica; otherwise the current leader
// stays, which spares clients a leader change; otherwise replica order decides.
//
// An unclean leader's log redefines what is committed, so it becomes the only ISR member, the ELR
// is cleared, and the partition is LeaderRecovering.
//
// Without the ELR feature, no new ELR or last known leader is recorded. Instead, the last members of
// the ISR stay in it for as long as they are replicas, and lead again when they return.
type partitionChange struct {
	topic     *metadata.Topic
	partition int32
	// target starts as the partition's current state. Callers set the requested replicas, ISR and
	// leader recovery state.
	target metadata.Partition
	// isAvailable reports whether a replica's broker is active and its log directory is online.
	isAvailable func(id int32) bool
	election    electionType
	// uncleanShutdown lists brokers that must leave the ELR, normally because they may have lost
	// records.
	uncleanShutdown []int32
	// provisionalELR lists the replicas that may be in the ELR even if the ISR is large enough. The
	// remaining ISR members may have stopped as well, and only a request from the leader shows that
	// they have not.
	provisionalELR []int32
	evidence       *evidence

	elrEnabled    bool // eligible.leader.replicas.version > 0
	minISR        int
	uncleanLeader bool // uncleanLeader is true if the elected leader may lack committed records.
	// hasComparedLogs is true if the elected leader has the longest reported log.
	hasComparedLogs bool
}

// newPartitionChange returns a partitionChange whose target is the partition's current state.
func newPartitionChange(v View, t *metadata.Topic, partition int32, isAvailable func(id int32) bool) *partitionChange {
	c := &partitionChange{
		topic:       t,
		partition:   partition,
		target:      t.Partitions[partition],
		isAvailable: isAvailable,
		election:    electAny,
		evidence:    newEvidence(v),
		elrEnabled:  elrEnabled(v.Image),
		minISR:      minISR(v.Image, t.Name),
	}
	c.provisionalELR = c.target.ELR
	if uncleanElectionEnabled(v, t.Name) {
		c.election = electUnclean
	}
	return c
}

// removeFromISR removes a broker from the target ISR.
func (c *partitionChange) removeFromISR(id int32) *partitionChange {
	c.target.ISR = slices.DeleteFunc(slices.Clone(c.target.ISR), func(other int32) bool { return other == id })
	return c
}

// buildRecord runs the leader election and returns the resulting record, or nil if nothing changes.
func (c *partitionChange) buildRecord() *metadata.PartitionChangeRecord {
	old := &c.topic.Partitions[c.partition]
	// The order matters. The reassignment determines the final replicas and ISR. The ELR depends on
	// both, and the election must see the replicas that this change moves into or out of the ELR.
	c.completeReassignment()
	c.updateELR(old)
	c.electLeader(old)
	// An election refills the ISR, so an ISR that is still empty means that there is no leader.
	if len(c.target.ISR) == 0 {
		if !c.elrEnabled {
			c.target.ISR = c.remainingReplicas(old.ISR) // keep the last ISR member: it has all committed records
		} else if len(old.ISR) > 0 && old.Leader != metadata.NoLeader {
			c.target.LastKnownELR = []int32{old.Leader}
		}
	}

	isDeferred := c.deferUncleanElection(old)
	r := c.diff(old, isDeferred)
	// Metadata that another implementation has written may be invalid already.
	if invariant.Enabled && r != nil && partitionInvariantViolation(old) == "" {
		next := old.WithChange(r)
		violation := partitionInvariantViolation(&next)
		invariant.Check(violation == "", "%s-%d changes from %+v to %+v: %s",
			c.topic.Name, c.partition, old, &next, violation)
	}
	return r
}

// remainingReplicas returns the brokers in ids that are still replicas in the target.
// A canceled reassignment removes the replicas that it was adding.
func (c *partitionChange) remainingReplicas(ids []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return !slices.Contains(c.target.Replicas, id) })
}

// partitionInvariantViolation describes an invariant that p violates, or returns "".
func partitionInvariantViolation(p *metadata.Partition) string {
	for _, set := range [][]int32{p.Replicas, p.ISR, p.ELR} {
		for i, id := range set {
			if slices.Contains(set[:i], id) || !slices.Contains(p.Replicas, id) {
				return "replicas, ISR or ELR contain a duplicate or a broker that is not a replica"
			}
		}
	}
	switch {
	case len(p.Replicas) == 0 || len(p.Directories) != len(p.Replicas):
		return "replica list is empty or differs in length from the directory list"
	case p.Leader != metadata.NoLeader && !slices.Contains(p.ISR, p.Leader):
		return "leader is not in the ISR"
	case slices.ContainsFunc(p.ELR, func(id int32) bool { return slices.Contains(p.ISR, id) }):
		return "ISR and ELR overlap"
	}
	return ""
}

// diff returns the record that turns old into the target, or nil if there is no change. A record
// that names a leader starts a new leader epoch, even if the leader is the same. endsEpoch forces
// that.
func (c *partitionChange) diff(old *metadata.Partition, endsEpoch bool) *metadata.PartitionChangeRecord {
	r := &metadata.PartitionChangeRecord{TopicID: c.topic.ID, PartitionID: c.partition}
	changed := false
	// In a record, nil means unchanged, so a list that becomes empty must not be nil.
	ifChanged := func(before, after []int32) []int32 {
		if slices.Equal(before, after) {
			return nil
		}
		changed = true
		return append([]int32{}, after...)
	}
	r.ISR = ifChanged(old.ISR, c.target.ISR)
	r.Replicas = ifChanged(old.Replicas, c.target.Replicas)
	r.RemovingReplicas = ifChanged(old.Removing, c.target.Removing)
	r.AddingReplicas = ifChanged(old.Adding, c.target.Adding)
	r.EligibleLeaderReplicas = ifChanged(old.ELR, c.target.ELR)
	r.LastKnownELR = ifChanged(old.LastKnownELR, c.target.LastKnownELR)
	if !slices.Equal(old.Directories, c.target.Directories) {
		r.Directories = c.target.Directories
		changed = true
	}

	// A removed replica must not keep fetching in the current leader epoch, so bump the epoch even
	// if the leader is unchanged.
	removed := slices.ContainsFunc(old.Replicas, func(id int32) bool { return !slices.Contains(c.target.Replicas, id) })
	if c.target.Leader != old.Leader || removed || endsEpoch {
		r.Leader = &c.target.Leader
		changed = true
	} else if c.dropsAwaitedReplica(old) {
		// The leader may be waiting for an ELR member to confirm its log. A new epoch keeps the
		// dropped member from doing so, and any wait continues in it.
		r.Leader = &c.target.Leader
		changed = true
		c.evidence.carryOverWait(c.topic, c.partition, old.LeaderEpoch+1)
	}

	if c.target.LeaderRecoveryState != old.LeaderRecoveryState {
		r.LeaderRecoveryState = &c.target.LeaderRecoveryState
		changed = true
	}
	if !changed {
		return nil
	}
	return r
}

// completeReassignment completes a reassignment once all adding replicas are in the ISR.
func (c *partitionChange) completeReassignment() {
	target := &c.target
	if len(target.Adding) == 0 && len(target.Removing) == 0 {
		return
	}
	replicas := subtractReplicas(target.Replicas, target.Removing)
	isr := subtractReplicas(target.ISR, target.Removing)
	inSync := func(ids []int32) bool {
		return !slices.ContainsFunc(ids, func(id int32) bool { return !slices.Contains(isr, id) })
	}
	if len(isr) == 0 || !inSync(target.Adding) {
		return
	}
	// If the replication factor decreases, all remaining replicas must be in the ISR.
	if shrinks := len(target.Removing) > len(target.Adding); shrinks && !inSync(replicas) {
		return
	}

	target.Directories = replicaDirectories(*target, replicas)
	target.Replicas = replicas
	target.ISR = isr
	target.Adding = nil
	target.Removing = nil
}

// replicaDirectories returns the log directory ID of each given replica. New replicas get
// UnassignedDirectory, so that their brokers choose.
func replicaDirectories(p metadata.Partition, replicas []int32) []metadata.UUID {
	dirs := make([]metadata.UUID, len(replicas))
	for i, id := range replicas {
		dirs[i] = metadata.UnassignedDirectory
		if index := slices.Index(p.Replicas, id); index >= 0 && index < len(p.Directories) {
			dirs[i] = p.Directories[index]
		}
	}
	return dirs
}

// updateELR moves replicas that leave the ISR into the ELR if the high watermark cannot advance
// without them, so that they still have all committed records. There are three cases:
//
//   - The feature is disabled: a remaining ELR is cleared, unless the ISR was empty.
//   - The new ISR is below min.insync.replicas: all former ISR and ELR members are candidates.
//   - Otherwise only provisionalELR members are, and only if the leader has the ELR cleared before
//     it commits.
//
// A candidate becomes eligible if it is still a replica, is outside the ISR, and has not lost
// records.
func (c *partitionChange) updateELR(old *metadata.Partition) {
	if !c.elrEnabled {
		c.target.ELR = c.remainingReplicas(c.target.ELR)
		if len(old.ISR) > 0 {
			c.target.ELR = nil
			c.target.LastKnownELR = nil // left over from before ELR was disabled
		}
		return
	}

	candidates := slices.Concat(old.ELR, old.ISR)
	if len(c.target.ISR) >= c.target.EffectiveMinISR(c.minISR) {
		c.target.LastKnownELR = nil
		candidates = slices.DeleteFunc(candidates, func(id int32) bool {
			return !slices.Contains(c.provisionalELR, id) || !c.leaderClearsELR()
		})
	}

	var eligible []int32
	for _, id := range candidates {
		isOutOfSync := slices.Contains(c.target.Replicas, id) && !slices.Contains(c.target.ISR, id)
		isComplete := !slices.Contains(c.uncleanShutdown, id)
		if isOutOfSync && isComplete && !slices.Contains(eligible, id) {
			eligible = append(eligible, id)
		}
	}
	c.target.ELR = eligible
}

// leaderClearsELR reports whether each possible leader in the target ISR commits nothing until it
// has had the ELR cleared. During a reassignment, an ELR would instead make it reject writes
// (Partition.ExemptReplicas).
func (c *partitionChange) leaderClearsELR() bool {
	ignoresELR := func(id int32) bool { return !c.evidence.image.Broker(id).ClearsELR() }
	return c.evidence != nil && len(c.target.Adding) == 0 && !slices.ContainsFunc(c.target.ISR, ignoresELR)
}

// electLeader sets the target's leader. A leader from outside the ISR becomes its only member.
func (c *partitionChange) electLeader(old *metadata.Partition) {
	leader := c.chooseLeaderFromEvidence(old)
	c.target.Leader = leader
	switch {
	case leader == metadata.NoLeader:
		return
	case c.uncleanLeader:
		c.target.ISR = []int32{leader}
		c.target.LeaderRecoveryState = LeaderRecovering
		c.target.ELR = nil
		c.target.LastKnownELR = nil
	case !slices.Contains(c.target.ISR, leader): // the leader was elected from the ELR
		if invariant.Enabled {
			invariant.Check(len(c.target.ISR) == 0 && slices.Contains(c.target.ELR, leader),
				"clean election of broker %d with ISR %v and ELR %v", leader, c.target.ISR, c.target.ELR)
		}
		c.target.ISR = []int32{leader}
		c.target.ELR = slices.DeleteFunc(slices.Clone(c.target.ELR), func(id int32) bool { return id == leader })
		// The previous leader no longer has the most recent log, so it must not win a later
		// election.
		c.target.LastKnownELR = nil
		if !c.keepsELRAfterElection() {
			c.target.ELR = nil
		}
	}
}

// keepsELRAfterElection reports whether the other ELR members stay eligible after one of them has
// become the only ISR member. They do only while the high watermark cannot advance.
func (c *partitionChange) keepsELRAfterElection() bool {
	if !c.elrEnabled {
		return false
	}
	if mayCommit := len(c.target.ISR) >= c.target.EffectiveMinISR(c.minISR); !mayCommit {
		return true
	}
	if !c.leaderClearsELR() {
		return false
	}
	// A killed leader waits for one of them. If it may commit alone, it must not depend on one
	// stopped broker.
	return len(c.target.ELR) > 1 || slices.ContainsFunc(c.target.ELR, c.isRunning)
}

// safeReplicas returns the replicas from which a clean election chooses: the ISR, or the ELR if the
// ISR is empty.
func (c *partitionChange) safeReplicas() []int32 {
	if len(c.target.ISR) > 0 {
		return c.target.ISR
	}
	return c.target.ELR
}

// LeaderRecovering is the leader recovery state after an unclean election. The leader clears it
// with AlterPartition once it has recovered (KIP-704).
const LeaderRecovering int8 = 1

// chooseLeader returns the new leader, or NoLeader, by the four steps in the comment on
// partitionChange. It sets c.uncleanLeader if the new leader may lack committed records.
func (c *partitionChange) chooseLeader(old *metadata.Partition) int32 {
	complete := func(id int32) bool { return c.isAvailable(id) && slices.Contains(c.safeReplicas(), id) }
	// A degraded replica has reported a fault but still serves. It leads only if no healthy replica
	// can.
	electable := func(id int32) bool { return complete(id) && !c.target.IsDegraded(id) }
	if !slices.ContainsFunc(c.target.Replicas, electable) {
		electable = complete
	}

	if c.election == electPreferred && electable(c.target.Replicas[0]) {
		return c.target.Replicas[0]
	}
	if electable(old.Leader) {
		return old.Leader
	}
	if i := slices.IndexFunc(c.target.Replicas, electable); i >= 0 {
		return c.target.Replicas[i]
	}

	// If the ISR and ELR are both empty, the last known leader is the replica most likely to have
	// the committed records. A canceled reassignment may have just removed it from the replicas.
	if c.elrEnabled && len(c.safeReplicas()) == 0 && len(old.LastKnownELR) == 1 {
		lastLeader := old.LastKnownELR[0]
		if slices.Contains(c.target.Replicas, lastLeader) && c.isAvailable(lastLeader) {
			c.uncleanLeader = true
			return lastLeader
		}
	}
	if i := slices.IndexFunc(c.target.Replicas, c.isAvailable); i >= 0 && c.election == electUnclean {
		c.uncleanLeader = true
		return c.target.Replicas[i]
	}
	return metadata.NoLeader
}

// uncleanElectionEnabled returns a topic's unclean.leader.election.enable, falling back to the
// broker config.
func uncleanElectionEnabled(v View, topic string) bool {
	overrides := v.Image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: topic})
	override, ok := overrides[config.UncleanLeaderElectionEnable.Name()]
	if ok {
		return strings.EqualFold(override, "true")
	}
	return config.Get(v.Config, config.UncleanLeaderElectionEnable)
}

// minISR returns a topic's min.insync.replicas, falling back to the cluster-level value and then to
// 1.
func minISR(image *metadata.Image, topic string) int {
	for _, r := range []metadata.Resource{
		{Type: metadata.ResourceTopic, Name: topic},
		{Type: metadata.ResourceBroker},
	} {
		if n, err := strconv.Atoi(strings.TrimSpace(image.Configs(r)[configMinISR])); err == nil {
			return n
		}
	}
	return 1
}

func appendPartitionChange(records []metadata.Record, r *metadata.PartitionChangeRecord) []metadata.Record {
	if r == nil {
		return records
	}
	return append(records, r)
}
