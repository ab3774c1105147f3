package balance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/admin/balance/planner"
	"minikafka/admin/state"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
	"minikafka/lock"
)

const cordonConfig = "cordoned.log.dirs"

// CheckDrain returns the plan that empties the brokers, and the snapshot that it is based on, without
// changing anything. It returns the plan and a *BlockedError if the drain is pointless because it could
// move none of the brokers' data, and admin.ErrNotFound for an unknown broker. See also DrainObstacles.
func (b *Balancer) CheckDrain(
	ctx context.Context, settings Settings, ids ...int32,
) (planner.Snapshot, planner.Plan, error) {
	o, err := b.collector.collect(ctx)
	if err != nil {
		return planner.Snapshot{}, planner.Plan{}, err
	}
	b.markFromJournal(ctx, o)
	replicas := o.replicaCounts()
	for _, id := range ids {
		if broker := o.broker(id); broker != nil {
			broker.Draining = true
		} else if replicas[id] == 0 {
			return o.Snapshot, planner.Plan{}, unknownBroker(o, id)
		}
	}
	policy, _ := settings.policy(planner.ScopeEvacuate) // Only a topic pattern can be invalid.
	plan := planner.Balance(o.Snapshot, policy)
	shrinkSystemTopics(o, &plan)
	settings.blockWriteOutages(o.Snapshot, &plan)
	summary := "cannot decommission " + describeBrokers(ids)
	if blocked := DrainObstacles(plan, ids); len(blocked) > 0 && !canDrainPartly(o, plan, ids) {
		return o.Snapshot, plan, &BlockedError{summary + "; nothing was changed", blocked}
	}
	remaining := remainingBrokers(o)
	if remaining == 0 {
		return o.Snapshot, plan, &BlockedError{Summary: summary + ": no broker would remain"}
	}
	if o.partitions[partitionKey{Topic: topics.ConsumerOffsets, Partition: 0}] != nil {
		return o.Snapshot, plan, nil
	}
	// Acquiring the lock creates this topic, whose replicas would then block the drain.
	configs, err := b.brokerConfigs(ctx, o.source)
	if factor, _ := strconv.Atoi(configs["offsets.topic.replication.factor"]); factor > remaining {
		err = &BlockedError{
			Summary: fmt.Sprintf("%s: offsets.topic.replication.factor is %d, but only %d of the brokers would remain",
				summary, factor, remaining),
		}
	}
	return o.Snapshot, plan, err
}

// DrainObstacles returns the replicas that a plan of CheckDrain leaves on the brokers. It returns none if
// they may fit elsewhere once the plan's moves, or the pending deletions, have freed disk space.
func DrainObstacles(plan planner.Plan, ids []int32) []planner.Blocked {
	if plan.Partial || plan.AwaitedSpace != "" {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(plan.Blocked), func(b planner.Blocked) bool {
		return !slices.Contains(ids, b.Broker)
	})
}

// canDrainPartly reports whether a replica can leave the brokers, or is leaving them. Internal topics
// alone are no reason to cordon a running broker that cannot be emptied.
func canDrainPartly(o *observation, plan planner.Plan, ids []int32) bool {
	isUseful := func(topic string, removing []int32) bool {
		return slices.ContainsFunc(removing, func(id int32) bool {
			isInternalOnLiveBroker := topics.IsInternal(topic) && o.isLive(id)
			return slices.Contains(ids, id) && !isInternalOnLiveBroker
		})
	}
	return slices.ContainsFunc(plan.Moves, func(m planner.Move) bool { return isUseful(m.Topic, m.Removing()) }) ||
		slices.ContainsFunc(o.Partitions, func(p planner.Partition) bool { return isUseful(p.Topic, p.Removing) })
}

func remainingBrokers(o *observation) (n int) {
	for _, b := range o.Brokers {
		if !b.Draining {
			n++
		}
	}
	return n
}

// shrinkSystemTopics lowers the replication factor of the lock and state topics if too few brokers
// remain for it. The balancer created these topics, so they must not block a drain. They keep their
// replicas while another topic blocks it too.
func shrinkSystemTopics(o *observation, plan *planner.Plan) {
	system := []string{state.Topic, lock.Topic}
	if slices.ContainsFunc(plan.Blocked, func(b planner.Blocked) bool {
		return b.Goal == planner.GoalEvacuate && !slices.Contains(system, b.Topic)
	}) {
		return
	}
	for _, topic := range system {
		p := o.partitions[partitionKey{Topic: topic, Partition: 0}]
		isTopic := func(b planner.Blocked) bool { return b.Topic == topic && b.Goal == planner.GoalEvacuate }
		if p == nil || len(p.Replicas) <= remainingBrokers(o) || !slices.ContainsFunc(plan.Blocked, isTopic) {
			continue
		}
		var kept []int32
		for i := range o.Brokers {
			if b := &o.Brokers[i]; !b.Draining && !b.Fenced && !isCordoned(b) {
				kept = append(kept, b.ID)
			}
		}
		if p.Leader < 0 || len(kept) == 0 || len(kept) < remainingBrokers(o) {
			continue
		}
		plan.Blocked = slices.DeleteFunc(plan.Blocked, isTopic)
		plan.Moves = append(slices.DeleteFunc(plan.Moves, func(m planner.Move) bool { return m.Topic == topic }),
			planner.Move{
				Topic:  topic,
				From:   p.Replicas,
				To:     kept,
				Goal:   planner.GoalEvacuate,
				Reason: "too few brokers remain for the topic's replication factor",
			})
	}
}

func unknownBroker(o *observation, id int32) error {
	return admin.Errorf(
		admin.ErrNotFound,
		"broker %d is not registered; the cluster has %s",
		id,
		describeBrokers(slices.Sorted(maps.Keys(o.fenced))),
	)
}

// describeBrokers returns text such as "broker 1" or "brokers 1, 2".
func describeBrokers(ids []int32) string {
	if len(ids) == 1 {
		return "broker " + brokerName(ids[0])
	}
	return "brokers " + humanize.IDs(ids, ", ")
}

// StartDrain records that the brokers are to be emptied, unless CheckDrain fails. It does not wait.
// The executor cordons the brokers, moves their replicas, and unregisters each once it is empty and
// fenced.
func (b *Balancer) StartDrain(ctx context.Context, settings Settings, ids ...int32) error {
	return b.requestDrain(ctx, settings, ids, b.record)
}

func (b *Balancer) requestDrain(
	ctx context.Context, settings Settings, ids []int32, write func(context.Context, map[string]any) error,
) error {
	snapshot, plan, err := b.CheckDrain(ctx, settings, ids...)
	if err == nil {
		err = b.checkStoppedBrokers(ctx, snapshot, ids)
	}
	if err == nil {
		err = b.checkCanStart(ctx, throttledTopics(plan))
	}
	if err != nil {
		return err
	}
	changes := map[string]any{}
	for _, id := range ids {
		changes[drainPrefix+brokerName(id)] = newRequest(settings)
	}
	return write(ctx, changes)
}

// checkStoppedBrokers fails if one of the brokers is down, was not running during a drain, and may have replicas
// that the principal cannot see.
func (b *Balancer) checkStoppedBrokers(ctx context.Context, snapshot planner.Snapshot, ids []int32) error {
	for _, broker := range snapshot.Brokers {
		if !broker.Fenced || !slices.Contains(ids, broker.ID) {
			continue
		}
		j, err := b.readJournal(ctx)
		if err != nil {
			return err
		}
		if j.cordons[broker.ID] == nil {
			return b.checkNoTopicIsHidden(ctx, broker.ID)
		}
	}
	return nil
}

// StopDrain withdraws the brokers' drains and does not wait. The executor reverts their running
// moves and restores their cordons.
func (b *Balancer) StopDrain(ctx context.Context, ids ...int32) error {
	changes := map[string]any{}
	for _, id := range ids {
		changes[drainPrefix+brokerName(id)] = nil
	}
	return b.record(ctx, changes)
}

// Cordon stops the placement of new replicas on the brokers (KIP-1066). They must be running.
func (b *Balancer) Cordon(ctx context.Context, ids ...int32) error {
	return b.changeCordons(ctx, ids, new("*"))
}

// Uncordon makes all log directories of the brokers accept replicas. It fails for a draining broker.
func (b *Balancer) Uncordon(ctx context.Context, ids ...int32) error {
	j, err := b.readJournal(ctx)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if j.drains[id] != nil {
			return admin.Errorf(
				admin.ErrRejected,
				"broker %d is being decommissioned; stop that with: minikafka broker recommission %[1]d",
				id,
			)
		}
	}
	return b.changeCordons(ctx, ids, nil)
}

// changeCordons sets cordoned.log.dirs and waits until the brokers report the change.
func (b *Balancer) changeCordons(ctx context.Context, ids []int32, value *string) error {
	o, err := b.collector.collect(ctx)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if o.broker(id) == nil {
			return unknownBroker(o, id)
		} else if !o.isLive(id) {
			return admin.Errorf(
				admin.ErrRejected,
				"broker %d is not running, and only a running broker can change %s",
				id,
				cordonConfig,
			)
		}
		// An older broker would store the config without an effect, and apply it after an upgrade.
		const feature = "cordoning, which Apache Kafka has since 4.3"
		err := kclient.RequireAPI(ctx, kclient.Broker(b.client, id), kmsg.DescribeLogDirs, 5, feature)
		if err != nil && value != nil {
			return err
		}
	}
	for _, id := range ids {
		if err := b.setCordon(ctx, id, value); err != nil {
			return err
		}
	}
	for deadline := o.at.Add(6 * b.timeouts.propagation); ; {
		o, err = b.collector.collect(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(ids, func(id int32) bool {
			return !o.isLive(id) || isCordoned(o.broker(id)) != (value != nil)
		})
		if i < 0 {
			return nil
		}
		if o.at.After(deadline) {
			return fmt.Errorf(
				"broker %d did not apply the change to %s; check that it supports cordoning (Kafka 4.3) and does not set that config in its properties file",
				ids[i], cordonConfig)
		}
		if !kclient.Sleep(ctx, b.timeouts.round) {
			return ctx.Err()
		}
	}
}

func (b *Balancer) setCordon(ctx context.Context, id int32, value *string) error {
	ops := configOps{}
	ops.set(brokerName(id), cordonConfig, value)
	return b.endStep(alterConfigs(ctx, toBroker(b.client, id), kmsg.ConfigResourceTypeBroker, ops))
}

// syncCordons cordons the draining brokers and restores the cordons of recommissioned brokers. A
// broker that is down is handled when it returns.
func (r *round) syncCordons(ctx context.Context) error {
	j := r.journal
	for id, record := range j.cordons {
		if j.drains[id] == nil && r.observation.isLive(id) {
			if err := r.setCordon(ctx, id, record.Previous); err != nil {
				return err
			}
			delete(j.cordons, id)
			r.logger.Info("recommissioned broker", "broker", id)
		}
	}
	for id := range r.cordoned {
		if j.drains[id] == nil || !r.observation.isLive(id) {
			delete(r.cordoned, id)
		}
	}
	for id := range j.drains {
		if !r.observation.isLive(id) {
			continue
		}
		if j.cordons[id] != nil && isCordoned(r.observation.broker(id)) {
			continue
		}
		if err := r.cordonDraining(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// cordonDraining records a broker's previous cordon and then cordons all its log directories.
func (r *round) cordonDraining(ctx context.Context, id int32) error {
	if r.postponesCordons() {
		return nil
	}
	values, err := describeConfigs(
		ctx, toBroker(r.client, id), kmsg.ConfigResourceTypeBroker, []string{brokerName(id)}, cordonConfig,
	)
	if err != nil {
		return err
	}
	current, isSet := values[brokerName(id)][cordonConfig]
	if r.journal.cordons[id] == nil {
		r.journal.cordons[id] = &cordonRecord{Previous: current}
		if err := r.commit(ctx, r.journal, nil); err != nil {
			return err
		}
		r.logger.Info("draining broker", "broker", id, "replicas", r.replicas[id])
	}
	coversAllDirs := current == nil || *current == "*"
	if _, tried := r.cordoned[id]; !tried {
		r.cordoned[id] = r.now
	} else if isSet && coversAllDirs {
		return nil
	}
	// A cluster whose metadata version predates cordoning rejects the config, but can be drained.
	if err := r.setCordon(ctx, id, new("*")); !errors.Is(err, kerr.InvalidConfig) &&
		!errors.Is(err, kerr.InvalidRequest) {
		return err
	}
	return nil
}

// latestDrain returns the newest drain of a broker that has replicas, or nil. Its settings apply to
// all drains, because one move may evacuate several brokers. The result allows a rack violation or a
// write outage only if each of these drains does.
func (r *round) latestDrain() (latest *request) {
	allowRackViolation := true
	allowWriteOutage := true
	for id, drain := range r.journal.drains {
		if r.replicas[id] == 0 {
			continue
		}
		allowRackViolation = allowRackViolation && drain.Settings.AllowRackViolation
		allowWriteOutage = allowWriteOutage && drain.Settings.AllowWriteOutage
		if latest == nil || drain.At.After(latest.At) {
			latest = new(*drain)
		}
	}
	if latest != nil {
		latest.Settings.AllowRackViolation = allowRackViolation
		latest.Settings.AllowWriteOutage = allowWriteOutage
	}
	return latest
}

// isEmpty reports whether a broker has no replicas and is not the target of a move, which the
// metadata may not show yet.
func (r *round) isEmpty(id int32) bool {
	for _, m := range r.journal.moves {
		if slices.Contains(m.To, id) {
			return false
		}
	}
	return r.replicas[id] == 0
}

func (r *round) isEvacuating() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r.journal.moves)), func(m *moveRecord) bool {
		return len(m.Draining) > 0
	})
}

// unregisterDrained unregisters the drained brokers that have stopped, and ends their drains. Their
// cordon stays, so that a broker that is started again by mistake receives nothing.
func (r *round) unregisterDrained(ctx context.Context) error {
	for id := range r.journal.drains {
		fenced, registered := r.observation.fenced[id]
		isRunning := registered && !fenced
		awaitsCleanup := !r.report.Clean && len(r.plan.Moves) == 0
		if !r.isEmpty(id) || isRunning || awaitsCleanup {
			continue
		}
		// A broker with a cordon record was running, so its log directories have shown any hidden topic.
		if registered && r.journal.cordons[id] == nil {
			if err := r.checkNoTopicIsHidden(ctx, id); err != nil {
				return err
			}
		}
		if err := r.endStep(unregister(ctx, r.source(), id)); err != nil {
			return err
		}
		delete(r.journal.drains, id)
		delete(r.journal.cordons, id)
		if err := r.commit(ctx, r.journal, map[string]any{drainPrefix + brokerName(id): nil}); err != nil {
			return err
		}
		r.logger.Info("unregistered drained broker", "broker", id)
	}
	return nil
}

func unregister(ctx context.Context, to kmsg.Requestor, id int32) error {
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = id
	resp, err := kclient.Send(ctx, to, req)
	if err != nil || resp.ErrorCode == kerr.BrokerIDNotRegistered.Code {
		return err
	}
	return actionError("unregister broker "+brokerName(id), resp.ErrorCode, resp.ErrorMessage)
}

// reportDrains fills in the state of the drains. expired reports whether the executor has been
// unable to do anything for too long.
func (r *round) reportDrains(expired bool) {
	previous := r.report.Drains
	r.report.Drains = nil
	for _, id := range slices.Sorted(maps.Keys(r.journal.drains)) {
		d := DrainStatus{Broker: id, Replicas: r.replicas[id], RequestID: r.journal.drains[id].ID}
		if r.observation.isLive(id) && r.isEmpty(id) {
			// The controller places new replicas on the broker until a heartbeat reports the cordon.
			at, tried := r.cordoned[id]
			hasPropagated := !tried || r.now.Sub(at) > r.timeouts.propagation
			isCordonEffective := isCordoned(r.observation.broker(id)) && hasPropagated
			// A broker without support for cordoning never reports it.
			isCordonOverdue := tried && r.now.Sub(at) > 2*r.timeouts.propagation
			d.Drained = isCordonEffective || isCordonOverdue
			// Waiting for the throttles means that a command that follows the drain leaves none behind.
			if d.Drained {
				d.Drained = r.report.Clean || len(r.journal.moves) > 0 || slices.Contains(previous, d)
			}
		}
		if expired {
			d.Blocked = d.Replicas > 0 || r.observation.isUnreachable(id)
		}
		r.report.Drains = append(r.report.Drains, d)
	}
}
