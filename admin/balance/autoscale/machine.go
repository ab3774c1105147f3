package autoscale

import (
	"fmt"
	"math"
	"slices"
	"time"

	"minikafka/admin/balance/planner"
	"minikafka/internal/lib/humanize"
)

// scaleDownHeadroom is the fraction of each target that the remaining brokers may reach after a
// removal. The gap to 1 prevents a removal from causing the next addition.
const scaleDownHeadroom = 0.8

// Demand is the number of brokers that the load needs.
type Demand struct {
	Brokers int `json:"brokers"` // Registered brokers, including fenced brokers.
	// Desired is the largest of the counts below, limited to the range from Options.Min to Max. It is
	// never below the replication factor.
	Desired           int `json:"desired"`
	ForBytes          int `json:"forBytes"` // 0 if no disk capacity is known.
	ForWriteRate      int `json:"forWriteRate"`
	ForReplicas       int `json:"forReplicas"`
	ReplicationFactor int `json:"replicationFactor"` // The largest of any partition.

	// LacksDiskSizes is true if no disk capacity is known.
	LacksDiskSizes bool `json:"-"`

	// The totals over all replicas. WriteRate is in bytes per second.
	Bytes     int64   `json:"bytes"`
	WriteRate float64 `json:"writeRate"`
	Replicas  int     `json:"replicas"`
}

// computeDemand returns the demand if each broker may reach the given fraction of the targets.
func computeDemand(s planner.Snapshot, opts *Options, fraction float64) Demand {
	d := Demand{Brokers: len(s.Brokers)}
	maxBytes := meanCapacity(s.Brokers) * opts.TargetDiskPercent / 100 * fraction
	d.LacksDiskSizes = maxBytes == 0
	maxRate := opts.TargetWriteRate * fraction
	var forBytes, forRate float64
	for i := range s.Partitions {
		p := &s.Partitions[i]
		factor := len(p.Replicas) - len(p.Removing)
		d.Replicas = d.Replicas + factor
		d.ReplicationFactor = max(d.ReplicationFactor, factor)
		d.Bytes = d.Bytes + p.Bytes*int64(factor)
		d.WriteRate = d.WriteRate + p.WriteRate*float64(factor)
		// A replica cannot be split, so it needs at most one broker however large it is.
		forRate += min(p.WriteRate/maxRate, 1) * float64(factor)
		if maxBytes > 0 {
			forBytes += min(float64(p.Bytes)/maxBytes, 1) * float64(factor)
		}
	}
	d.ForBytes = roundUp(forBytes)
	d.ForWriteRate = roundUp(forRate)
	d.ForReplicas = roundUp(float64(d.Replicas) / (float64(opts.TargetReplicas) * fraction))
	d.Desired = max(min(max(d.ForBytes, d.ForWriteRate, d.ForReplicas), opts.Max), opts.Min, d.ReplicationFactor)
	return d
}

// roundUp returns the ceiling of x, ignoring the rounding errors of a sum.
func roundUp(x float64) int { return int(math.Ceil(x - 1e-6)) }

// meanCapacity returns the mean disk capacity, in bytes, of the brokers that report one, or 0.
func meanCapacity(brokers []planner.Broker) float64 {
	var sum, known float64
	for _, b := range brokers {
		before := sum
		for _, d := range b.Dirs {
			if !d.Offline {
				sum += float64(max(d.TotalBytes, 0))
			}
		}
		if sum > before {
			known++
		}
	}
	return sum / max(known, 1)
}

// phase is the stage of a scaling operation.
type phase string

const (
	phaseIdle   phase = ""
	phaseAdd    phase = "add"    // New brokers must register.
	phaseDrain  phase = "drain"  // The broker's replicas are moving away.
	phaseCancel phase = "cancel" // The broker returns to service.
	phaseRemove phase = "remove" // The empty broker must stop and be unregistered.
)

// operation is the autoscaler's persistent state. It is stored before its action is performed, and
// actions are idempotent, so a successor can continue it.
type operation struct {
	Phase    phase     `json:"phase"`
	Since    time.Time `json:"since"`
	Broker   int32     `json:"broker"`             // The broker to remove.
	Count    int       `json:"count,omitempty"`    // The number of brokers to reach in phaseAdd.
	Existing []int32   `json:"existing,omitempty"` // The brokers that were registered before phaseAdd.
}

type action int

const (
	actionNone action = iota
	actionScaleUp
	actionUncordon
	actionStartDrain
	actionStopDrain
	actionScaleDown
)

// observation is the input of one round.
type observation struct {
	planner.Snapshot
	now     time.Time
	voters  []int32
	drained []int32 // The brokers that the balancer reports as safe to stop.
}

func (o *observation) broker(id int32) (planner.Broker, bool) {
	for _, b := range o.Brokers {
		if b.ID == id {
			return b, true
		}
	}
	return planner.Broker{}, false
}

func (o *observation) hasReplicas(id int32) bool {
	return slices.ContainsFunc(o.Partitions, func(p planner.Partition) bool { return slices.Contains(p.Replicas, id) })
}

func isCordoned(b planner.Broker) bool {
	return len(b.Dirs) > 0 &&
		!slices.ContainsFunc(b.Dirs, func(d planner.LogDir) bool { return !d.Cordoned && !d.Offline })
}

// hasKeptStrays reports whether a broker has stray logs that may hold the only copy of their records.
func hasKeptStrays(b planner.Broker) bool {
	return slices.ContainsFunc(b.Dirs, func(d planner.LogDir) bool { return d.StrayBytes > 0 })
}

const keepsStrays = "has stray logs that are not redundant; see minikafka broker stray list"

// decision is the output of one round.
type decision struct {
	action  action
	broker  int32  // The subject of every action except actionScaleUp.
	status  string // The log message; it changes only with the situation.
	problem error  // Non-nil if an operator must intervene.
}

// machine decides when to add and remove brokers. It performs no I/O and may be copied.
type machine struct {
	opts   *Options
	policy planner.Policy
	op     operation
	// unlocked prevents removals, which need the lock and a recorded operation.
	unlocked bool
	// provisioned records that the provisioner accepted the operation's call. The caller sets it.
	provisioned bool
	// aboveSince and belowSince are the times since which the demand has continuously been above or
	// below the number of brokers, or zero. They start again after a restart and after an operation.
	aboveSince, belowSince time.Time
	lowestDesired          int // The minimum since aboveSince.
}

func (m *machine) enter(op operation, now time.Time) {
	op.Since = now
	*m = machine{opts: m.opts, policy: m.policy, op: op, unlocked: m.unlocked}
}

// step advances the machine by one observation.
func (m *machine) step(o *observation) decision {
	switch m.op.Phase {
	case phaseAdd:
		return m.stepAdd(o)
	case phaseDrain:
		return m.stepDrain(o)
	case phaseCancel:
		return m.stepCancel(o)
	case phaseRemove:
		return m.stepRemove(o)
	case phaseIdle:
		return m.stepIdle(o)
	}
	return decision{problem: fmt.Errorf("unknown scaling phase %q; a newer autoscaler must complete it", m.op.Phase)}
}

func (m *machine) stepIdle(o *observation) decision {
	count := len(o.Brokers)
	desired := computeDemand(o.Snapshot, m.opts, 1).Desired
	if desired > count {
		if m.aboveSince.IsZero() {
			m.aboveSince = o.now
			m.belowSince = time.Time{}
			m.lowestDesired = desired
		}
		m.lowestDesired = min(m.lowestDesired, desired)
		if o.now.Sub(m.aboveSince) < m.opts.UpAfter {
			return decision{status: fmt.Sprintf("adding brokers if the load persists for %v", m.opts.UpAfter)}
		}
		op := operation{Phase: phaseAdd, Count: min(max(m.lowestDesired, count+1), m.opts.Max)}
		for _, b := range o.Brokers {
			op.Existing = append(op.Existing, b.ID)
		}
		if op.Count <= count {
			return decision{
				problem: fmt.Errorf("replication factor %d exceeds the maximum of %d brokers", desired, m.opts.Max),
			}
		}
		m.enter(op, o.now)
		return m.stepAdd(o)
	}
	m.aboveSince = (time.Time{})
	if computeDemand(o.Snapshot, m.opts, scaleDownHeadroom).Desired >= count {
		m.belowSince = time.Time{}
		return decision{status: "no scaling is needed"}
	}
	if m.belowSince.IsZero() {
		m.belowSince = o.now
	}
	if o.now.Sub(m.belowSince) < m.opts.DownAfter {
		return decision{status: fmt.Sprintf("removing a broker if the load stays low for %v", m.opts.DownAfter)}
	}
	id, obstacle := m.chooseRemoval(o)
	if obstacle != "" {
		return decision{status: "not removing a broker: " + obstacle}
	}
	m.enter(operation{Phase: phaseDrain, Broker: id}, o.now)
	return decision{action: actionStartDrain, broker: id, status: fmt.Sprintf("draining broker %d", id)}
}

// chooseRemoval returns the highest broker ID that is not a voter, or the reason why no broker can
// be removed now.
func (m *machine) chooseRemoval(o *observation) (id int32, obstacle string) {
	if m.unlocked {
		return 0, "the autoscaler has no lock"
	}
	id = -1
	for _, b := range o.Brokers {
		switch {
		case b.Fenced || len(b.Dirs) == 0:
			return 0, fmt.Sprintf("broker %d is fenced or unreachable", b.ID)
		case b.Draining || isCordoned(b):
			return 0, fmt.Sprintf("broker %d is draining or cordoned", b.ID)
		case !slices.Contains(o.voters, b.ID):
			id = max(id, b.ID)
		}
	}
	if id < 0 {
		return 0, "every broker is a controller quorum voter"
	}
	if b, _ := o.broker(id); hasKeptStrays(b) {
		return 0, fmt.Sprintf("broker %d %s", id, keepsStrays)
	}
	if slices.ContainsFunc(o.Partitions, func(p planner.Partition) bool {
		return len(p.Adding)+len(p.Removing) > 0 || len(p.ISR) < len(p.Replicas) || p.Leader < 0
	}) {
		return 0, "partitions are under-replicated or being reassigned"
	}
	s := planner.Snapshot{Brokers: slices.Clone(o.Brokers), Partitions: o.Partitions}
	policy := m.policy
	for i := range s.Brokers {
		s.Brokers[i].Draining = s.Brokers[i].ID == id
	}
	policy.Scope = planner.ScopeEvacuate
	policy.Topics = nil
	if blocked := planner.Balance(s, policy).Blocked; len(blocked) > 0 {
		return 0, fmt.Sprintf("%s-%d cannot move: %s", blocked[0].Topic, blocked[0].Partition, blocked[0].Reason)
	}
	return id, ""
}

func (m *machine) stepAdd(o *observation) decision {
	d := decision{status: fmt.Sprintf("scaling up to %d brokers", m.op.Count)}
	ready := 0
	for _, b := range o.Brokers {
		isServing := !b.Fenced && len(b.Dirs) > 0
		switch isNew := !slices.Contains(m.op.Existing, b.ID); {
		case isNew && isCordoned(b) && !b.Draining:
			// The cordon is a dynamic config, which outlives the broker that last had this ID.
			d.action, d.broker = actionUncordon, b.ID
		case !isNew || isServing:
			ready++
		}
	}
	switch {
	case d.action != actionNone:
	case ready >= m.op.Count || m.op.Count > m.opts.Max:
		m.enter(operation{}, o.now)
		return decision{status: "the cluster has " + humanize.Count(len(o.Brokers), "broker")}
	case !m.provisioned:
		d.action = actionScaleUp
	}
	if o.now.Sub(m.op.Since) > m.opts.ProvisionTimeout {
		d.problem = fmt.Errorf(
			"only %d of %d brokers are ready after %v; scaling is suspended until they start or the maximum is lowered",
			ready, m.op.Count, m.opts.ProvisionTimeout)
	}
	return d
}

const becameVoter = "it has become a controller quorum voter"

func (m *machine) stepDrain(o *observation) decision {
	id := m.op.Broker
	b, registered := o.broker(id)
	remaining := len(o.Brokers)
	if registered {
		remaining--
	}
	fenced := slices.IndexFunc(o.Brokers, func(other planner.Broker) bool { return other.Fenced && other.ID != id })
	var reason string
	switch {
	case !registered && !o.hasReplicas(id):
		// The broker stopped by itself and was unregistered, but its host or pod still exists.
	case !b.Draining:
		reason = "it is no longer draining"
	case slices.Contains(o.voters, id):
		reason = becameVoter
	case computeDemand(o.Snapshot, m.opts, 1).Desired > remaining:
		reason = "the load has increased"
	case slices.ContainsFunc(o.Brokers, func(other planner.Broker) bool { return other.Dead && other.ID != id }):
		reason = "another broker is dead"
	case o.hasReplicas(id) || !slices.Contains(o.drained, id):
		return decision{status: fmt.Sprintf("draining broker %d", id)}
	case fenced >= 0:
		// remaining counts the fenced broker. If that does not return, its replicas may need this one.
		return decision{status: fmt.Sprintf(
			"not stopping broker %d while broker %d is fenced or unreachable", id, o.Brokers[fenced].ID)}
	}
	if reason != "" {
		return m.cancel(o, reason)
	}
	m.enter(operation{Phase: phaseRemove, Broker: id}, o.now)
	return m.stepRemove(o)
}

func (m *machine) cancel(o *observation, reason string) decision {
	id := m.op.Broker
	m.enter(operation{Phase: phaseCancel, Broker: id}, o.now)
	d := m.stepCancel(o)
	d.status = fmt.Sprintf("keeping broker %d: %s", id, reason)
	return d
}

func (m *machine) stepCancel(o *observation) decision {
	d := decision{broker: m.op.Broker, status: fmt.Sprintf("returning broker %d to service", m.op.Broker)}
	switch b, _ := o.broker(m.op.Broker); {
	case b.Draining:
		d.action = actionStopDrain
	case isCordoned(b):
		d.action = actionUncordon
	default:
		m.enter(operation{}, o.now)
	}
	return d
}

// stepRemove is the only source of actionScaleDown, and checks in the same round that the broker is
// empty and cannot receive replicas.
func (m *machine) stepRemove(o *observation) decision {
	id := m.op.Broker
	b, registered := o.broker(id)
	d := decision{broker: id, status: fmt.Sprintf("removing broker %d", id)}
	isRecommissioned := registered && !b.Draining
	isDrained := !registered || slices.Contains(o.drained, id)
	switch {
	case o.hasReplicas(id) || isRecommissioned:
		return m.cancel(o, "it has replicas or is no longer draining")
	case slices.Contains(o.voters, id):
		return m.cancel(o, becameVoter)
	case !m.provisioned && hasKeptStrays(b):
		return m.cancel(o, "it "+keepsStrays)
	case !m.provisioned && isDrained:
		d.action = actionScaleDown
	case !registered:
		m.enter(operation{}, o.now)
		return decision{status: fmt.Sprintf("removed broker %d", id)}
	}
	if o.now.Sub(m.op.Since) > m.opts.ProvisionTimeout {
		d.problem = fmt.Errorf("broker %d is empty but still registered after %v; scaling is suspended until it stops or is recommissioned",
			id, m.opts.ProvisionTimeout)
	}
	return d
}
