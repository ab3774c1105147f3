package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/mirrorspec"
)

// Finding is a diagnosed condition or mistake, with its cause and a suggested fix.
type Finding = explain.Finding

// DiagnoseTopic returns the conditions that block a topic's clients: offline partitions, unavailable
// logs, ISRs below min.insync.replicas, open transactions, an incomplete restore and a mirror's read-only
// state. It returns ErrNotFound for an unknown topic.
func (c *Cluster) DiagnoseTopic(ctx context.Context, name string) ([]Finding, error) {
	t, err := c.FindTopic(ctx, name)
	if err != nil {
		return nil, err
	}
	return c.diagnoseTopic(ctx, t, c.startPartitionOffsets(ctx, kadm.TopicDetails{t.Topic: t}))
}

func (c *Cluster) diagnoseTopic(
	ctx context.Context, t kadm.TopicDetail, awaitOffsets func() statsByPartition,
) ([]Finding, error) {
	readOnly := InBackground(func() []Finding { return c.diagnoseReadOnly(ctx, t) })
	includeAll := func(string, int32) bool { return true }
	findings, err := c.diagnosePartitions(ctx, kadm.TopicDetails{t.Topic: t}, awaitOffsets, includeAll)
	return append(readOnly(), findings...), err
}

// readOnlyTopics returns the states of the topics that a mirror or a restore makes read-only, by name. It omits
// the topics whose configs the principal may not describe.
func (c *Cluster) readOnlyTopics(ctx context.Context, topics []*Topic) (map[string]mirrorspec.Topic, error) {
	queries := make([]kclient.ConfigQuery, len(topics))
	for i, t := range topics {
		queries[i] = kclient.ConfigQuery{
			Resource: kclient.TopicResource(t.Name), Keys: mirrorspec.TopicKeys(t.Partitions),
		}
	}
	results, err := kclient.DescribeConfigs(ctx, c.raw, queries...)
	states := map[string]mirrorspec.Topic{}
	for _, configs := range results {
		if spec, _ := mirrorspec.ParseTopic(configs.Values()); spec.State.ReadOnly() {
			states[configs.Name] = spec
		}
	}
	return states, err
}

// diagnoseReadOnly returns a finding if readOnlyTopics reports the topic.
func (c *Cluster) diagnoseReadOnly(ctx context.Context, t kadm.TopicDetail) []Finding {
	states, _ := c.readOnlyTopics(ctx, []*Topic{{Name: t.Topic, Partitions: len(t.Partitions)}})
	spec, isReadOnly := states[t.Topic]
	problem := t.Topic + " is read-only: produce requests fail"
	switch {
	case !isReadOnly:
		return nil
	case spec.FrozenFor == mirrorspec.FrozenForRestore:
		return []Finding{{
			Problem: problem,
			Cause:   "A restore has frozen it, in order to replace it if it is empty.",
			Remedy: "If that command was interrupted, run it again, or run minikafka mirror unfreeze --topic " +
				t.Topic + ".",
		}}
	case spec.State == mirrorspec.Frozen:
		return []Finding{{
			Problem: problem,
			Cause:   "A switch-over to another cluster has frozen it.",
			Remedy: "Produce to the cluster that takes over. " +
				"If minikafka mirror promote or failover was interrupted, run it again.",
		}}
	case spec.State != mirrorspec.Restoring:
		return []Finding{{
			Problem: problem,
			Cause: fmt.Sprintf("It is the copy of topic %s in mirror %s (state %s).",
				spec.SourceTopic, spec.Mirror, spec.State),
			Remedy: "Produce to the source cluster, which minikafka mirror show " + spec.Mirror + " shows.",
		}}
	}
	cause := "Its restore started at " + time.UnixMilli(spec.Restore.StartedMs).UTC().Format(time.RFC3339) +
		" and is not complete. Its offsets are those that it will have afterwards."
	if spec.Restore.AwaitsOffsets {
		cause += " Consumers cannot fetch their committed offsets until those are restored."
	}
	return []Finding{{
		Problem: t.Topic + " is being restored: producers retry until they time out",
		Cause:   cause,
		Remedy:  "Wait for the restore; " + spec.Restore.Remedy(t.Topic) + ".",
	}}
}

// diagnosePartitions diagnoses the partitions for which include returns true.
func (c *Cluster) diagnosePartitions(
	ctx context.Context, topics kadm.TopicDetails, awaitOffsets func() statsByPartition,
	include func(topic string, partition int32) bool,
) ([]Finding, error) {
	// These run concurrently, so that an unresponsive leader delays the result only once.
	var m kadm.Metadata
	awaitBrokers := InBackground(func() (err error) {
		m, err = c.BrokerMetadata(ctx)
		return err
	})
	unavailable := InBackground(func() []UnavailableLog { return c.UnavailableLogs(ctx, topics) })
	awaitMinISR := InBackground(func() map[string]int {
		minISR, _ := c.MinISRByTopic(ctx, topics.Names()) // The other findings need no configs.
		return minISR
	})
	stats := awaitOffsets()
	if err := cmp.Or(awaitBrokers(), ctx.Err()); err != nil {
		return nil, err
	}
	minISR := awaitMinISR()
	var findings []Finding
	offlineLogs := kadm.TopicsSet{}
	for _, l := range unavailable() {
		if include(l.Topic, l.Partition) {
			findings = append(findings, l.Finding())
			offlineLogs.Add(l.Topic, l.Partition)
		}
	}
	exempt := sync.OnceValue(func() reassignments { return c.exemptReplicas(ctx) })
	problems := sync.OnceValue(func() []health.Problem { return c.HealthProblems(ctx) })
	open := kadm.TopicsSet{}
	for _, t := range topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			// The size of the ISR is a consequence if the leader does not serve.
			if !include(t.Topic, p.Partition) || offlineLogs.Lookup(t.Topic, p.Partition) {
				continue
			}
			state := health.Partition{Replicas: p.Replicas, MinISR: minISR[t.Topic]}
			if p.Leader >= 0 && len(p.ISR) < state.EffectiveMinISR() {
				state.Exempt = len(exempt().adding(t.Topic, p.Partition))
			}
			if f := diagnoseReplicas(p, m.Brokers.NodeIDs(), state.EffectiveMinISR(), problems); f != nil {
				findings = append(findings, *f)
			}
			if e := stats[t.Topic][p.Partition]; e.lastStableOffset >= 0 && e.lastStableOffset < e.highWatermark {
				open.Add(t.Topic, p.Partition)
			}
		}
	}
	findings = append(findings, c.diagnoseMissingOffsets(topics, stats, func(topic string, partition int32) bool {
		return include(topic, partition) && !offlineLogs.Lookup(topic, partition)
	})...)
	return append(findings, c.diagnoseOpenTransactions(ctx, open, stats)...), nil
}

// diagnoseMissingOffsets records a Gap for each included partition whose offsets are unknown, and returns
// a finding for those that have a leader.
func (c *Cluster) diagnoseMissingOffsets(
	topics kadm.TopicDetails, stats statsByPartition, include func(topic string, partition int32) bool,
) (findings []Finding) {
	for _, t := range topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			e := stats[t.Topic][p.Partition]
			if !include(t.Topic, p.Partition) || e.highWatermark >= 0 {
				continue
			}
			c.RecordGaps(e.gap(p))
			if p.Leader >= 0 {
				findings = append(findings, Finding{
					Problem: fmt.Sprintf("%s-%d returns no end offset: produce and fetch requests may fail",
						t.Topic, p.Partition),
					Cause:  fmt.Sprintf("Its leader, broker %d, %s.", p.Leader, e.describeFailure()),
					Remedy: "If this persists, run minikafka cluster health.",
				})
			}
		}
	}
	return findings
}

// exemptReplicas returns the adding replicas that do not count toward min.insync.replicas. It returns
// none if it cannot find out.
func (c *Cluster) exemptReplicas(ctx context.Context) reassignments {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // Without a controller quorum, the request blocks.
	defer cancel()
	if exempts, _ := ExemptsAddingReplicas(ctx, c.raw); !exempts {
		return nil
	}
	running, _ := kclient.ListReassignments(ctx, c.raw)
	return running
}

// diagnoseReplicas returns a finding if p is offline or its ISR is smaller than minISR, and nil
// otherwise. It calls problems only if the metadata does not show the cause.
func diagnoseReplicas(p kadm.PartitionDetail, live []int32, minISR int, problems func() []health.Problem) *Finding {
	offline := subtractIDs(p.Replicas, live)
	name := fmt.Sprintf("%s-%d", p.Topic, p.Partition)
	leaderless := name + " has no leader: produce and fetch requests fail"
	state := &health.Partition{Topic: p.Topic, Index: p.Partition, Replicas: p.Replicas, MinISR: minISR}
	minISR = state.EffectiveMinISR()
	switch {
	case p.Leader < 0 && len(offline) > 0:
		return &Finding{
			Problem: leaderless,
			Cause: fmt.Sprintf("Replicas: %s. Offline brokers: %s.",
				humanize.IDs(p.Replicas, ", "), humanize.IDs(offline, ", ")),
			Remedy: "Restart broker " + humanize.IDs(offline, " or ") +
				": a replica from the last ISR can become the leader. " +
				"Only if that data is lost, run kafka-leader-election --election-type unclean, which can discard " +
				"acknowledged records.",
		}
	case p.Leader < 0:
		cause, remedy := health.ExplainOffline(problems(), state)
		return &Finding{
			Problem: leaderless,
			Cause:   "All replicas are online, but none is eligible to lead: " + cause + ".",
			Remedy:  remedy,
		}
	case len(p.ISR) < minISR:
		remedy := "All replica brokers are online. minikafka cluster health shows why their replication lags."
		if len(offline) > 0 {
			remedy = "Restart broker " + humanize.IDs(offline, " and ") + "."
		}
		return &Finding{
			Problem: name + " rejects produce requests with acks=all",
			Cause: fmt.Sprintf("The ISR size is %d, but min.insync.replicas is %d. Out-of-sync replicas: %s.",
				len(p.ISR), minISR, humanize.IDs(subtractIDs(p.Replicas, p.ISR), ", ")),
			Remedy: remedy,
		}
	}
	return nil
}

// diagnoseOpenTransactions returns a finding for each open transaction that keeps the last stable
// offset of a blocked partition from advancing. It records a Gap for each request that fails.
func (c *Cluster) diagnoseOpenTransactions(
	ctx context.Context, blocked kadm.TopicsSet, stats statsByPartition,
) (findings []Finding) {
	open, err := c.openTransactions(ctx, blocked)
	if !c.Omit("the transactions that block partitions", err) {
		c.recordFailure("describe the producers of", "the blocked partitions", err)
	}
	var blockers []openTransaction // The oldest of each partition.
	for _, t := range open {
		last := len(blockers) - 1
		switch {
		// DeleteRecords can raise the last stable offset above the start of the oldest open transaction.
		case t.StartOffset > stats[t.Topic][t.Partition].lastStableOffset:
		case last < 0 || blockers[last].Topic != t.Topic || blockers[last].Partition != t.Partition:
			blockers = append(blockers, t)
		case t.StartOffset < blockers[last].StartOffset:
			blockers[last] = t
		}
	}
	if len(blockers) == 0 { // The transactions completed after the offsets were listed.
		return nil
	}
	blockers, gaps, err := c.askCoordinators(ctx, blockers)
	declined := err // The reason why a transaction may be unlisted although its coordinator tracks it.
	if err == nil && slices.ContainsFunc(blockers, func(t openTransaction) bool { return t.tracked == nil }) {
		declined = c.probeTransactionalIDs(ctx, nil)
	} else if !IsDeclined(err) {
		c.recordFailure("list", "the transactions", err)
	}
	for _, g := range gaps {
		g.OmitsEntries = false // Each blocked partition has a finding regardless.
		c.RecordGaps(g)
	}
	for _, t := range blockers {
		f := t.finding(stats[t.Topic][t.Partition], err == nil && len(gaps) == 0)
		if t.tracked == nil && len(gaps) == 0 && IsDeclined(declined) {
			t.explainUnknownID(&f, declined)
		}
		findings = append(findings, f)
	}
	return findings
}

// explainUnknownID completes f for a transaction whose ID the cluster declines to tell. Only its age can then
// suggest that it hangs.
func (t *openTransaction) explainUnknownID(f *Finding, declined error) {
	f.Cause = fmt.Sprintf("Producer %d has an open transaction. Its transactional.id is unknown: %s.",
		t.ProducerID, DeclineReason(declined))
	f.IsNote = time.Since(time.UnixMilli(t.LastTimestamp)) < DefaultHangingAge
	f.Remedy = "The producer must commit or abort, or the broker aborts it after transaction.timeout.ms."
	if !f.IsNote {
		f.Remedy = "Its last write is old, so it may be hanging. Ask an administrator of the cluster to check."
	}
}

// finding describes a transaction that blocks its partition. allListed is false if its coordinator may not have been
// asked.
func (t *openTransaction) finding(offsets *partitionStats, allListed bool) Finding {
	f := Finding{
		Problem: fmt.Sprintf("%s-%d: consumers with isolation.level=read_committed are blocked at offset %d, "+
			"%d behind the high watermark",
			t.Topic, t.Partition, offsets.lastStableOffset, offsets.highWatermark-offsets.lastStableOffset),
	}
	view := t.tracked
	if view != nil {
		f.IsNote = true // A transactional producer has one open most of the time.
		f.Time = time.UnixMilli(view.StartTimestamp).UTC()
	}
	switch {
	case view == nil && !allListed:
		f.Cause = fmt.Sprintf("Producer %d has an open transaction, and a transaction coordinator is unavailable.",
			t.ProducerID)
		f.Remedy = "Do not abort the transaction, which may yet commit. Run minikafka cluster health."
	case view == nil:
		f.Cause = fmt.Sprintf("Producer %d has an open transaction that no coordinator lists. "+
			"It is hanging, or you are not authorized to describe its transactional.id.", t.ProducerID)
		f.Remedy = fmt.Sprintf("If the transaction is hanging, abort it: "+
			"minikafka transaction abort-hanging %s --partition %d --start-offset %d",
			humanize.Arg(t.Topic, "TOPIC"), t.Partition, t.StartOffset)
	case view.State == "Ongoing":
		timeout := f.Time.Add(time.Duration(view.TimeoutMillis) * time.Millisecond)
		f.Cause = fmt.Sprintf("The producer with transactional.id %s (producer ID %d) has had a transaction open "+
			"since %s.", humanize.Name(view.TxnID), t.ProducerID, f.Time.Format(time.RFC3339))
		f.Remedy = fmt.Sprintf("The producer must commit or abort. If it crashed, restarting it with the same "+
			"transactional.id aborts the transaction; otherwise broker %d aborts it at %s (transaction.timeout.ms).",
			view.Coordinator, timeout.Format(time.RFC3339))
	default:
		f.Cause = fmt.Sprintf(
			"The transaction of %s is completing, but its marker has not been written to this partition yet.",
			humanize.Name(view.TxnID))
		f.Remedy = fmt.Sprintf(
			"Check that the transaction coordinator (broker %d) can reach the partition leader (broker %d).",
			view.Coordinator, t.leader)
	}
	return f
}
