package apply

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"minikafka/admin/balance"
	"minikafka/internal/humanize"
)

// This file plans replication factor changes. It is pure, like plan.go.
//
// A later round must remove the throttles that an earlier one set, even if that one was killed, and
// must leave the throttles of other tools alone. Ownership is therefore recorded in the topic's
// throttled replica lists, as entries for a partition that cannot exist.

const (
	// markerPrefix followed by a broker ID records that apply set that broker's throttle rate.
	markerPrefix = "2147483647:"
	// ownerMarker records that apply set the list itself.
	ownerMarker = markerPrefix + "2147483647"

	reassignmentRunning = "a partition reassignment is running"
)

// throttleSide names the configs that throttle the sending or the receiving side of replication.
type throttleSide struct{ replicasKey, rateKey string }

// throttleSides returns the leader side and the follower side.
func throttleSides() [2]throttleSide {
	return [2]throttleSide{
		{"leader.replication.throttled.replicas", "leader.replication.throttled.rate"},
		{"follower.replication.throttled.replicas", "follower.replication.throttled.rate"},
	}
}

// throttledReplicas returns the entries of a topic's throttled replica list.
func (s *snapshot) throttledReplicas(topic resource, side throttleSide) []string {
	return strings.FieldsFunc(s.settings[topic][side.replicasKey], func(r rune) bool { return r == ',' })
}

// ownsThrottle reports whether apply set one of the topic's throttled replica lists.
func (s *snapshot) ownsThrottle(topic resource) bool {
	sides := throttleSides()
	return slices.ContainsFunc(sides[:], func(side throttleSide) bool {
		return slices.Contains(s.throttledReplicas(topic, side), ownerMarker)
	})
}

// needsThrottleRates reports whether a plan for spec may set or remove a throttle.
func (s *snapshot) needsThrottleRates(spec *Spec) bool {
	for r := range s.settings {
		if r.kind != Topics {
			continue
		}
		want := spec.resources[r]
		if s.ownsThrottle(r) || want != nil && s.topics[r.name].replicationFactors()[0] < want.replicationFactor.value {
			return true
		}
	}
	return false
}

// needsPlacement reports whether a plan for spec may change a replication factor.
func (s *snapshot) needsPlacement(spec *Spec) bool {
	for r, want := range spec.resources {
		if topic := s.topics[r.name]; r.kind == Topics && topic != nil && want.replicationFactor.value != 0 &&
			!slices.Equal(topic.replicationFactors(), []int{want.replicationFactor.value}) {
			return !s.reassigning
		}
	}
	return false
}

func (p *planner) checkBrokerCount(r resource) bool {
	want := p.spec.resources[r].replicationFactor
	if want.value > len(p.state.brokers) {
		p.addf(want.pos, "%s: replicationFactor %d exceeds the number of running brokers (%d)", r, want.value, len(p.state.brokers))
		p.tooFewBrokers = true
	}
	return want.value <= len(p.state.brokers)
}

func (p *planner) planReplicationFactor(r resource, want located[int], topic *topicState) {
	factors := topic.replicationFactors()
	if want.value == 0 || slices.Equal(factors, []int{want.value}) || !p.checkBrokerCount(r) {
		return
	}
	c := p.addChange(stepReassign, Update, r)
	current := humanize.IDs(factors, "/")
	c.pos, c.Details = want.pos, []string{fmt.Sprintf("replicationFactor: %s -> %d", current, want.value)}
	if factors[len(factors)-1] > want.value {
		c.DataLoss = fmt.Sprintf("lowering replicationFactor from %s to %d deletes replicas", current, want.value)
	}
	// Reassignments share the brokers' throttle rates, so one on any topic defers the change.
	if p.state.reassigning {
		c.Deferred = reassignmentRunning
		return
	}
	plan := balance.PlanReplicationFactor(p.placement, r.name, want.value)
	if len(plan.Blocked) > 0 {
		c.Deferred = fmt.Sprintf("partition %d: %s", plan.Blocked[0].Partition, plan.Blocked[0].Reason)
		return
	}
	c.replicas = map[int32][]int32{}
	for _, m := range plan.Moves {
		c.replicas[m.Partition] = m.To
	}
	p.placement = p.placement.Apply(plan.Moves) // The next topic must count this load.
	p.awaitsReassignment = true
}

// planThrottles removes the throttles of completed reassignments and adds those of planned ones.
func (p *planner) planThrottles(resources []resource) {
	if p.state.reassigning {
		p.awaitsReassignment = slices.ContainsFunc(resources, func(r resource) bool {
			return p.state.ownsThrottle(r) && p.state.topics[r.name].reassigning
		})
		// Another tool's reassignment may depend on the rates. Report the throttles that remain.
		for _, r := range resources {
			if !p.awaitsReassignment && p.state.ownsThrottle(r) {
				c := p.addChange(stepUnthrottleTopics, Update, r)
				c.Details, c.Deferred = []string{"remove the replication throttle"}, reassignmentRunning
			}
		}
		return
	}
	removed, added := map[resource][]string{}, map[resource][]string{} // Rate configs by broker.
	for _, r := range resources {
		if p.state.ownsThrottle(r) {
			p.planUnthrottleTopic(r, removed)
		}
	}
	for _, c := range slices.Clone(p.changes) {
		if c.step == stepReassign && c.Deferred == "" {
			p.planThrottleTopic(c, removed, added)
		}
	}
	rate := strconv.FormatInt(p.opts.throttle(), 10)
	for _, b := range p.state.brokers {
		r := brokerResource(b.NodeID)
		if len(removed[r]) > 0 {
			c := p.addChange(stepUnthrottleBrokers, Update, r)
			c.unset, c.Details = slices.Compact(slices.Sorted(slices.Values(removed[r]))), []string{"remove the replication throttle"}
		}
		if len(added[r]) > 0 {
			c := p.addChange(stepThrottleBrokers, Update, r)
			c.set, c.Details = map[string]string{}, []string{"throttle replication to " + rate + " bytes/s"}
			for _, key := range added[r] {
				c.set[key] = rate
			}
		}
	}
}

func (p *planner) planUnthrottleTopic(topic resource, removedRates map[resource][]string) {
	c := p.addChange(stepUnthrottleTopics, Update, topic)
	c.Details = []string{"remove the replication throttle"}
	for _, side := range throttleSides() {
		entries := p.state.throttledReplicas(topic, side)
		if !slices.Contains(entries, ownerMarker) {
			continue
		}
		c.unset = append(c.unset, side.replicasKey)
		for _, entry := range entries {
			if id, ok := strings.CutPrefix(entry, markerPrefix); ok {
				broker := resource{kind: Brokers, name: id}
				removedRates[broker] = append(removedRates[broker], side.rateKey)
			}
		}
	}
}

// movingReplicas returns the partition:broker pairs that send and that receive data in a
// reassignment, in the order of throttleSides.
func movingReplicas(topic *topicState, target map[int32][]int32) (sides [2][][2]int32) {
	for _, partition := range slices.Sorted(maps.Keys(target)) {
		current := topic.partitions[partition].Replicas
		added := slices.DeleteFunc(slices.Clone(target[partition]), func(id int32) bool { return slices.Contains(current, id) })
		if len(added) == 0 {
			continue // Removing a replica copies no data.
		}
		for side, ids := range [2][]int32{current, added} {
			for _, id := range ids {
				sides[side] = append(sides[side], [2]int32{partition, id})
			}
		}
	}
	return sides
}

func (p *planner) planThrottleTopic(reassignment *Change, removedRates, addedRates map[resource][]string) {
	topic := reassignment.resource
	moving := movingReplicas(p.state.topics[topic.name], reassignment.replicas)
	c := p.newChange(stepThrottleTopics, Update, topic)
	c.set, c.Details = map[string]string{}, []string{"throttle the new replicas"}
	for i, side := range throttleSides() {
		existing := p.state.throttledReplicas(topic, side)
		if len(moving[i]) == 0 || slices.Contains(existing, "*") {
			continue
		}
		if len(existing) > 0 && !slices.Contains(existing, ownerMarker) {
			p.addf(reassignment.pos, "%s has a %s that another tool set; remove it with kafka-reassign-partitions --verify", topic, side.replicasKey)
			return
		}
		entries := []string{ownerMarker}
		for _, replica := range moving[i] {
			entries = append(entries, fmt.Sprintf("%d:%d", replica[0], replica[1]))
			broker := brokerResource(replica[1])
			if !p.state.hasThrottleRate(broker, side) || slices.Contains(removedRates[broker], side.rateKey) {
				entries, addedRates[broker] = append(entries, markerPrefix+broker.name), append(addedRates[broker], side.rateKey)
			}
		}
		slices.Sort(entries)
		c.set[side.replicasKey] = strings.Join(slices.Compact(entries), ",")
	}
	p.addIfNotEmpty(c)
}

// hasThrottleRate reports whether a rate applies to the broker already. Such a rate is kept.
func (s *snapshot) hasThrottleRate(broker resource, side throttleSide) bool {
	_, own := s.settings[broker][side.rateKey]
	_, inherited := s.settings[resource{kind: Brokers, name: defaultBroker}][side.rateKey]
	return own || inherited
}
