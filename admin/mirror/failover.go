package mirror

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/mirrorspec"
)

// SwitchResult is the result of Failover and Promote.
type SwitchResult struct {
	Name   string `json:"name"`
	DryRun bool   `json:"dryRun"`
	// RPOSeconds is the age of the last checkpoint, or nil if there is none or the topics were
	// already stopped. It is 0 after Promote.
	RPOSeconds     *float64  `json:"rpoSeconds"`
	CheckpointTime time.Time `json:"checkpointTime,omitzero"`
	// IdleGroupsTime is set if the offsets of idle groups are older than CheckpointTime.
	IdleGroupsTime time.Time      `json:"idleGroupsTime,omitzero"`
	Topics         []StoppedTopic `json:"topics"`
	Warnings       []string       `json:"warnings"`
	IsSourceFrozen bool           `json:"sourceFrozen,omitempty"` // True if the source topics stay frozen.
	// Reverse is the result of the failback that PromoteOptions.Reverse requests.
	Reverse *RejoinResult `json:"reverse,omitempty"`
}

// StoppedTopic is a topic that has become writable, or would in a dry run.
type StoppedTopic struct {
	Topic      string             `json:"topic"`
	Partitions []StoppedPartition `json:"partitions"`
}

// StoppedPartition describes where a partition stopped following its source. Unknown values are -1.
type StoppedPartition struct {
	Partition int32 `json:"partition"`
	// CutOffset is the first offset that was not copied.
	CutOffset int64 `json:"cutOffset"`
	// AbortedTransactions counts the transactions that were open at CutOffset.
	AbortedTransactions int `json:"abortedTransactions"`
	// Lag counts the offsets from CutOffset to the last known high watermark of the source.
	Lag int64 `json:"lag"`
}

// FailoverOptions configures Failover.
type FailoverOptions struct {
	Topics []string // If empty, all topics of the mirror are failed over and its sync task is paused.
	// Force continues with a warning if a group cannot be moved back to the source's offsets. It implies
	// AllowIncompleteTopics.
	Force bool
	// AllowIncompleteTopics continues with a warning if groups may have committed input whose output is in a
	// topic that is in its initial copy or has no copy.
	AllowIncompleteTopics bool
	// ChecksSource freezes a source that responds, unless Topics is set. It is a DataLoss effect if that
	// source cannot be frozen, or has records that the copies lack.
	ChecksSource bool
	DryRun       bool

	isRewound bool // Promote has moved the groups back to newer offsets than the stored ones.
}

// Failover makes mirror topics writable without help from the source. It moves the groups that have read
// further in the copies back to the offsets of the last checkpoint, restores that checkpoint's offsets where a
// group has none, and aborts the open transactions. Each topic becomes writable as soon as all of its
// partitions are ready.
//
// It returns admin.ErrRejected if such a group has members, and also had members in the source; the same
// applies to every share group. See also FailoverOptions.AllowIncompleteTopics.
func (a *Admin) Failover(ctx context.Context, name string, opts FailoverOptions) (*SwitchResult, error) {
	names := opts.Topics
	def, local, topics, err := a.load(ctx, name, names)
	if err != nil {
		return nil, err
	}
	if err := checkNotAllFrozen(topics); err != nil {
		return nil, err
	}
	before, err := a.local.readReports(ctx)
	if err != nil {
		return nil, err
	}
	isWholeMirror := len(names) == 0
	if err := before.checkVisible(name, local); err != nil && isWholeMirror {
		return nil, err
	}
	state, stateErr := a.peekSyncState(ctx, name)
	state.noteForcedDeletions(topics, before)
	result := &SwitchResult{Name: name, DryRun: opts.DryRun}
	var stopped []*topic
	var groupWarnings []string
	source := new(liveSource)
	if opts.ChecksSource {
		source = a.probeSource(ctx, name, def, local.clusterID, topics, before)
		defer source.close()
		source.planFreeze(ctx, names, local.mirrorTopics(name))
	}
	if !opts.isRewound {
		if err := a.checkFailoverEffects(ctx, name, source, topics, before, state.status.CheckpointTime); err != nil {
			return nil, err
		}
		stopped = withState(topics, mirrorspec.Stopped)
		copies := slices.DeleteFunc(slices.Clone(topics), func(t *topic) bool { return !t.spec.State.IsCopy() })
		r := rewind{
			Admin: a, def: def, topics: copies, reports: before, storedBy: name,
			force: opts.Force, dryRun: opts.DryRun,
		}
		if stateErr == nil {
			r.offsets = state.sourceOffsets
			r.state = state
		}
		if !opts.AllowIncompleteTopics && !opts.Force {
			r.checkState = incompleteCheck{
				name, def.Prefix, newSelector(def), local, topics, isWholeMirror, before,
			}.run
		}
		groupWarnings, err = r.run(ctx)
		if err != nil {
			return nil, err
		}
	}
	pausesTask := isWholeMirror && !opts.DryRun
	if pausesTask {
		// Every other check has passed, so that a rejected failover does not interrupt the source.
		if local, topics, err = a.freezeAndPause(ctx, name, source); err != nil {
			return nil, err
		}
	}
	// The list of topics is final only now, and the result must name each one that the RPO does not apply to.
	result.setRecoveryPoint(local, topics, before, state, stateErr)
	result.warnIfSelectionWidened(def, state)
	result.Warnings = append(result.Warnings, append(groupWarnings, source.warnings(opts.DryRun)...)...)
	result.IsSourceFrozen = source.isFrozen && len(source.writable) == 0 && !opts.DryRun
	// This runs last, so that it cannot delay a topic that is not writable yet.
	checkStopped := func() {
		result.Warnings = append(result.Warnings,
			a.stoppedTopicWarnings(ctx, def, stopped, before, state.sourceOffsets)...)
	}
	if opts.DryRun {
		checkStopped()
		result.Topics = a.previewStop(ctx, topics, before)
		return result, nil
	}
	if pausesTask {
		err = a.stopDeleted(ctx, def, topics, deletedInSource(topics, before, state))
	}
	if err != nil {
		return nil, source.explainFailure(err)
	}
	err = a.stop(ctx, result, topics, before)
	if err == nil {
		checkStopped()
	}
	return result, source.explainFailure(err)
}

func checkNotAllFrozen(topics []*topic) error {
	if len(topics) == 0 || len(withState(topics, mirrorspec.Frozen)) < len(topics) {
		return nil
	}
	return admin.Errorf(admin.ErrRejected,
		"these topics are frozen and do not follow a source: %s; make them writable with minikafka mirror unfreeze",
		listNames(topicNames(topics)))
}

// checkFailoverEffects refuses a failover that can lose records, unless the caller has consented.
func (a *Admin) checkFailoverEffects(
	ctx context.Context, name string, source *liveSource, topics []*topic, before leaderReports, checkpoint time.Time,
) error {
	if a.Consent.DataLoss {
		return nil
	}
	effects := a.expiryEffects(ctx, topics, before, checkpoint)
	return append(effects, source.effects(name, topics, before)...).Check(a.Consent)
}

// freezeAndPause freezes a running source and pauses the mirror's task. It returns the final list of topics.
func (a *Admin) freezeAndPause(ctx context.Context, name string, source *liveSource) (*snapshot, []*topic, error) {
	if err := source.freezeAndDrain(ctx); err != nil {
		return nil, nil, err
	}
	local, topics, err := a.pauseAndReload(ctx, name)
	if err != nil {
		return nil, nil, source.rollBack(ctx, err)
	}
	source.freezeRemaining(ctx, topics)
	return local, topics, nil
}

// pauseAndReload pauses a mirror's task, and loads its topics again, because the task may have created one.
func (a *Admin) pauseAndReload(ctx context.Context, name string) (*snapshot, []*topic, error) {
	if err := a.setSyncPaused(ctx, name, true); err != nil {
		return nil, nil, err
	}
	_, local, topics, err := a.load(ctx, name, nil)
	return local, topics, err
}

// setRecoveryPoint sets the RPO of a failover of the topics, and the warnings that limit it.
func (r *SwitchResult) setRecoveryPoint(
	local *snapshot, topics []*topic, reports leaderReports, state *syncState, stateErr error,
) {
	r.Warnings = failoverWarnings(topics, reports, state, stateErr)
	if stateErr != nil {
		return
	}
	// A topic that is hidden from the principal would look like a deleted one.
	deleted := state.deletedCopies(local.mirrorTopics(r.Name))
	if len(deleted) > 0 && reports.checkVisible(r.Name, local) == nil {
		r.Warnings = append(r.Warnings,
			"the RPO does not apply to these topics, whose copies were deleted; groups may have committed the input "+
				"of their records: "+listNames(deleted))
	}
	r.RPOSeconds = state.rpo(
		withState(topics, mirrorspec.Mirroring, mirrorspec.Paused, mirrorspec.Stopping), time.Now(),
	)
	if r.RPOSeconds != nil {
		r.CheckpointTime = state.status.CheckpointTime
		r.IdleGroupsTime = state.status.IdleGroupsTime
	}
	if !r.IdleGroupsTime.IsZero() {
		r.Warnings = append(r.Warnings,
			"the offsets of idle groups are older than the RPO: a group that was just created, or reset to an "+
				"earlier offset, may skip records; check its offsets before you start it")
	}
}

// warnIfSelectionWidened adds a warning if def may select topics that the last checkpoint did not consider.
func (r *SwitchResult) warnIfSelectionWidened(def *mirrorspec.Mirror, state *syncState) {
	if state.status.Selection.isWidenedBy(def) {
		r.Warnings = append(r.Warnings,
			"the RPO does not apply to any topic that a change of --topics or --exclude has selected since the "+
				"last checkpoint")
	}
}

// deletedInSource returns the active topics whose source topic is known to have been deleted.
func deletedInSource(topics []*topic, reports leaderReports, state *syncState) []*topic {
	return slices.DeleteFunc(withState(topics, mirrorspec.Mirroring, mirrorspec.Paused), func(t *topic) bool {
		r := reports.current(t, 0)
		wasDeleted := state.covers(t) && slices.Contains(state.status.DeletedTopics, t.name)
		if r == nil {
			return !wasDeleted
		}
		if r.Failure == mirrorspec.SourceDeleted {
			return false
		}
		isFetching := r.Error == "" && r.LastFetchAgeMs >= 0
		return !wasDeleted || isFetching
	})
}

// stopDeleted moves the deleted topics to Stopping, and marks them so that a failback does not copy them
// back. If all topics are missing, the source has more likely lost its data.
func (a *Admin) stopDeleted(ctx context.Context, def *mirrorspec.Mirror, topics, deleted []*topic) error {
	if len(deleted) == len(topics) {
		return nil
	}
	return a.writeStates(ctx, deleted, func(t *topic) mirrorspec.Topic {
		spec := t.spec.WithState(mirrorspec.Stopping, time.Now())
		spec.SourceClusterID = def.SourceClusterID
		spec.SourceDeleted = true
		return spec
	})
}

func failoverWarnings(topics []*topic, reports leaderReports, state *syncState, stateErr error) []string {
	var initial, interrupted []string
	for _, t := range topics {
		if stateErr == nil && t.spec.State.IsCopy() {
			wasDeleted := t.spec.SourceDeleted || slices.Contains(state.status.DeletedTopics, t.name)
			lacksCheckpoint := wasDeleted || !state.covers(t)
			switch {
			case t.hasState(mirrorspec.Stopping) && lacksCheckpoint:
				interrupted = append(interrupted, t.name)
			case !state.covers(t):
				initial = append(initial, t.name)
			}
		}
	}
	warnings := append([]string{}, errorMessages([]error{stateErr, state.checkValid()})...)
	if len(initial) > 0 {
		warnings = append(warnings,
			"the RPO does not apply to these topics, whose initial copy is incomplete or which have had no checkpoint "+
				"since a switch-over; their latest group offsets were not copied, and groups may have committed the "+
				"input of their missing records: "+listNames(initial))
	}
	if len(interrupted) > 0 {
		warnings = append(warnings,
			"the RPO does not apply to these topics, which an earlier command began to stop and the last checkpoint "+
				"omits; groups may have committed the input of their missing records: "+listNames(interrupted))
	}
	if deleted := deletedInSource(topics, reports, state); len(deleted) > 0 {
		warnings = append(warnings,
			"the RPO does not apply to these topics, which the source has deleted or lost; delete them unless you need them: "+
				listNames(topicNames(deleted)))
	}
	if stopped := withState(topics, mirrorspec.Stopped); len(stopped) > 0 && len(stopped) < len(topics) {
		warnings = append(warnings,
			"the RPO does not apply to these topics, which were already stopped: "+listNames(topicNames(stopped)))
	}
	for _, message := range state.status.UncopiedTopics {
		warnings = append(warnings,
			"the RPO does not apply to a topic without a copy, and groups may have committed the input of "+
				"its records: "+message)
	}
	if state.status.OmitsSchemas {
		warnings = append(warnings,
			"the source's schemas were not mirrored, so a schema registry on this cluster cannot decode the copied "+
				"records, or decodes them wrongly if it already had schemas; copy them with minikafka schema import")
	}
	if frozen := withState(topics, mirrorspec.Frozen); len(frozen) > 0 {
		warnings = append(warnings,
			"these topics stay frozen until you run minikafka mirror unfreeze: "+listNames(topicNames(frozen)))
	}
	if groups := state.status.ActiveGroups; len(groups) > 0 {
		warnings = append(warnings,
			"these groups had members or another type in this cluster, so their offsets were not copied: "+
				listNames(groups))
	}
	return warnings
}

// stop makes the topics writable, and adds them and any warnings to result. before holds the source's high
// watermarks.
func (a *Admin) stop(ctx context.Context, result *SwitchResult, topics []*topic, before leaderReports) error {
	// Truncating has no other successor than Mirroring, and completing it needs no source.
	warnings, err := a.finishTruncation(ctx, withState(topics, mirrorspec.Truncating))
	result.Warnings = append(result.Warnings, warnings...)
	if err == nil {
		result.Topics, err = a.stopCopying(ctx, result.Name, topics, before)
	}
	if err != nil && len(warnings) > 0 { // A rerun cannot name the groups again.
		return fmt.Errorf("%w\nBefore the failure: %s", err, strings.Join(warnings, "; "))
	}
	return err
}

// stopCopying moves the topics through Stopping to Stopped.
func (a *Admin) stopCopying(
	ctx context.Context, name string, topics []*topic, before leaderReports,
) ([]StoppedTopic, error) {
	if err := a.changeState(
		ctx, withState(topics, mirrorspec.Mirroring, mirrorspec.Paused), mirrorspec.Stopping,
	); err != nil {
		return nil, err
	}
	settled := leaderReports{}
	var storeErr error
	err := a.await(ctx, func() (string, error) {
		stopping := withState(topics, mirrorspec.Stopping)
		if len(stopping) == 0 {
			return "", nil
		}
		reports, err := a.local.readReports(ctx)
		if err != nil {
			return "", err
		}
		ready := slices.DeleteFunc(stopping, func(t *topic) bool {
			return reports.firstPending([]*topic{t}, checkSettled) != ""
		})
		now := time.Now()
		stoppedSpec := func(t *topic) mirrorspec.Topic {
			spec := t.spec.WithState(mirrorspec.Stopped, now)
			spec.Cuts = nil
			for _, tp := range t.partitions() {
				spec.Cuts = append(spec.Cuts, reports[tp].Cut)
				settled[tp] = reports[tp]
			}
			return spec
		}
		// The tombstones come first, because a user may delete a topic as soon as it is writable.
		if len(ready) > 0 && storeErr == nil {
			storeErr = a.tryWriteTombstones(ctx, name, withSpecs(ready, stoppedSpec))
		}
		err = ctx.Err()
		if err == nil {
			err = a.writeStates(ctx, ready, stoppedSpec)
		}
		return reports.firstPending(withState(topics, mirrorspec.Stopping), checkSettled), err
	})
	if err != nil {
		return nil, fmt.Errorf("%w\nThese topics are not writable yet: %s. Run the command again to continue",
			err, listNames(topicNames(withState(topics, mirrorspec.Stopping))))
	}
	// This repeats a write that has failed in this run or an earlier one, as the sync task does.
	if err := a.tryWriteTombstones(ctx, name, topics); err != nil {
		a.progressf("failed to record the stopped topics; if you delete one before the sync task has "+
			"recorded it, it is copied again: %v", err)
	}
	return describeStops(withState(topics, mirrorspec.Stopped), before, func(t *topic, tp topicPartition) (int64, int) {
		if r := settled[tp]; r != nil {
			return r.Cut, len(r.AbortedProducerIDs)
		}
		return t.spec.Cut(tp.partition), -1
	}), nil
}

// withSpecs returns copies of the topics with the mirror states that next returns.
func withSpecs(topics []*topic, next func(*topic) mirrorspec.Topic) []*topic {
	copies := make([]*topic, len(topics))
	for i, t := range topics {
		copies[i] = new(*t)
		copies[i].spec = next(t)
	}
	return copies
}

// previewStop returns the result that stop would have now.
func (a *Admin) previewStop(ctx context.Context, topics []*topic, reports leaderReports) []StoppedTopic {
	var unstable kadm.TopicsSet
	for _, t := range topics {
		for _, tp := range t.partitions() {
			if r := reports.current(t, tp.partition); r != nil && r.LastStableOffset < r.HighWatermark {
				unstable.Add(tp.topic, tp.partition)
			}
		}
	}
	open := map[topicPartition]int{}
	if len(unstable) > 0 {
		// On error the counts are reported as unknown.
		described, _ := kclient.Call(ctx, brokerTimeout,
			func(ctx context.Context) (kadm.DescribedProducersTopics, error) {
				return kadm.NewClient(a.local.client).DescribeProducers(ctx, unstable)
			})
		described.EachProducer(func(p kadm.DescribedProducer) {
			if p.CurrentTxnStartOffset >= 0 {
				open[topicPartition{p.Topic, p.Partition}]++
			}
		})
	}
	topics = slices.DeleteFunc(slices.Clone(topics), func(t *topic) bool { return t.hasState(mirrorspec.Frozen) })
	return describeStops(topics, reports, func(t *topic, tp topicPartition) (int64, int) {
		switch r := reports.current(t, tp.partition); {
		case r == nil:
			return t.spec.Cut(tp.partition), -1
		case t.hasState(mirrorspec.Stopping):
			return r.Cut, len(r.AbortedProducerIDs)
		case unstable.Lookup(tp.topic, tp.partition) && open[tp] == 0:
			return r.LogEndOffset, -1
		default:
			return r.LogEndOffset, open[tp]
		}
	})
}

func describeStops(
	topics []*topic, before leaderReports, outcome func(*topic, topicPartition) (cut int64, aborted int),
) []StoppedTopic {
	list := []StoppedTopic{}
	for _, t := range topics {
		stopped := StoppedTopic{Topic: t.name}
		for _, tp := range t.partitions() {
			p := StoppedPartition{Partition: tp.partition, Lag: -1}
			p.CutOffset, p.AbortedTransactions = outcome(t, tp)
			if r := before[tp]; r != nil && r.SourceHighWatermark >= 0 && p.CutOffset >= 0 {
				p.Lag = r.knownLag(max(0, r.SourceHighWatermark-max(p.CutOffset, r.CopiedOffset)))
			}
			stopped.Partitions = append(stopped.Partitions, p)
		}
		list = append(list, stopped)
	}
	return list
}

// checkVisible returns an error if the leaders report a topic of the mirror that local omits,
// because an operation on all topics would skip it.
func (rs leaderReports) checkVisible(mirror string, local *snapshot) error {
	for tp, r := range rs {
		// A topic that was created after the snapshot is not hidden.
		if r.mirror == mirror && local.topics[tp.topic] == nil && r.sinceMs < local.time.Add(-time.Minute).UnixMilli() {
			return admin.Errorf(admin.ErrRejected,
				"the principal lacks the Describe or DescribeConfigs ACL on some topics of mirror %s",
				mirror)
		}
	}
	return nil
}
