package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/spec/mirrorspec"
)

// rollbackTimeout bounds unfreezing the source after a failed promotion.
const rollbackTimeout = 30 * time.Second

// PromoteOptions configures Promote.
type PromoteOptions struct {
	Topics []string // If empty, all topics of the mirror are promoted and its sync task is paused.
	// SourceSecret holds the caller's credentials for the source. Nil means PLAINTEXT.
	SourceSecret *mirrorspec.Secret
	// Reverse makes the old source mirror the promoted topics, with the credentials ReverseSecret.
	Reverse       bool
	ReverseSecret *mirrorspec.Secret
	// ReverseServers are the addresses under which the old source reaches this cluster. The default is
	// the addresses of an earlier reversal if they still work, and otherwise the caller's listener.
	ReverseServers []string
	// Force turns the unsafe differences that Verify would report into warnings. The result has no RPO
	// if there are any.
	Force  bool
	DryRun bool
}

// promotion is one run of Promote.
type promotion struct {
	*link
	opts PromoteOptions
	// localID is the ID of the cluster that takes over.
	localID string
	// remote manages the source. It is nil if the source cannot freeze topics.
	remote   *Admin
	frozen   []*topic // The source topics, as freeze left them.
	warnings []string
	deleted  []string // The copies whose source topic was deleted. They are not promoted.
	isForced bool     // Force has overridden an unsafe difference.
	// isTakenOver is true if an earlier command has paused the sync task and stopped all topics, so that
	// nothing more may be copied from the source.
	isTakenOver    bool
	reverseServers []string // The addresses under which the old source will reach this cluster.
}

// Switching a topic between clusters
//
// No transaction spans the two clusters, and a command can be killed after any request. Each step
// is therefore a durable change of one topic's state in one cluster (mirrorspec.State), and the
// steps are ordered so that stopping after any of them loses no record. A rerun reads the states
// and continues. A planned switch-over from east to west, followed by its reversal, is:
//
//	step      east (source)   west (copy)   the step ends when
//	catch up  writable        Mirroring     west has reached a recent checkpoint
//	freeze    Frozen          Mirroring     east has no open transaction and its ISR has the same log
//	drain     Frozen          Mirroring     west has the final checkpoint's records and group offsets
//	stop      Frozen          Stopping      west's ISR has the same log; its end offsets are the cuts
//	          Frozen          Stopped       (west is writable)
//	save      Frozen          Stopped       the records that only east has are in synced files
//	truncate  Truncating      Stopped       east's ISR has truncated, and its group offsets are clamped
//	          Mirroring       Stopped       (east follows west)
//
// Promote runs the first four steps, and Failback the last two, after freezing east if necessary.
// Failover runs the stop step, after freezing east if that responds (see fence.go). Otherwise east
// can have records beyond the cuts.
//
// The invariants are:
//
//  1. Promote never makes both clusters writable. East is frozen before west stops, and rollBack
//     unfreezes east only for topics that west still mirrors. A source that is lost or cannot be
//     frozen gives this up, which is why a failback must expect diverged records. The frozen state names
//     west (mirrorspec.Topic.FrozenFor), so that another standby neither promotes nor unfreezes east.
//  2. An RPO of 0 means that west has every record of east, except expired ones (see logstart.go).
//     Draining proves that only for the end of a log that is being copied. The comparison of
//     verify.go, before the freeze and again after the drain, covers the start of the log, the topics
//     that are already stopped, retention configs, groups and ACLs.
//  3. A log is read as final only after it has settled (mirrorspec.PartitionStatus.Settled). Each
//     state change starts a new leader epoch, and a report counts only if it names the current
//     state and its SinceMs. So neither an append in flight nor a clean election can move the end
//     of the log afterwards.
//  4. No group skips a record. A checkpoint reads the group offsets before the high watermarks, and
//     the offsets are committed only once the copies have reached those, so an offset never covers
//     input whose output is missing. A truncation reuses offsets, so clampOffsets lowers the group
//     offsets before the topic follows its source again. A group that has read the copy is moved back
//     before the topic stops (see sourceoffsets.go). Both steps reset share groups (see sharegroups.go).
//  5. A record that only one cluster has is not removed unless it is saved or the operator discards
//     it. Truncating is written only after the files are synced, so that state is the evidence by
//     which a rerun skips the comparison. It could not repeat it, because the records may be gone.
//     The exception is a record that the new source deletes after it had it; see rejoinPair.drained.
//  6. The cluster that became writable last has the higher generation (mirrorspec.Lineage), whatever
//     the clocks are and whichever topic was frozen or unfrozen since. Failback never truncates it.
//
// Commands take no lock. The controller rejects a state change that is not a valid transition or
// that has an older SinceMs, and checkUnchanged detects a command that ran between two steps.

// Promote makes mirror topics writable without losing a record. It freezes the source topics, waits
// until their records and group offsets are copied, and stops the copies. If it fails before the
// last step, it unfreezes the source.
//
// A source that is not Mini Kafka cannot be frozen. The caller must stop its producers, and Promote
// waits until its end offsets have not changed for QuietPeriod.
func (a *Admin) Promote(ctx context.Context, name string, opts PromoteOptions) (*SwitchResult, error) {
	def, local, topics, err := a.load(ctx, name, opts.Topics)
	if err != nil {
		return nil, err
	}
	isStopped := len(topics) > 0 && len(withState(topics, mirrorspec.Stopping, mirrorspec.Stopped)) == len(topics)
	source, err := a.connectStoredSource(ctx, name, def, opts.SourceSecret)
	if err == nil {
		defer source.close()
	}
	p := &promotion{link: a.newLink(name, def, source), opts: opts, localID: local.clusterID, warnings: []string{}}
	if isStopped && !opts.Reverse {
		return p.completeStopped(ctx, topics, err)
	}
	if err != nil {
		return nil, err
	}
	topics, err = p.leaveOutDeleted(ctx, topics)
	if err != nil {
		return nil, err
	}
	p.isTakenOver = def.Paused && len(withState(topics, mirrorspec.Mirroring)) == 0
	reports, err := p.check(ctx, local, topics)
	if err == nil {
		// If all topics are stopped, only the reversal remains, which compares the logs itself.
		err = p.prepare(ctx, topics, !isStopped)
	}
	if err != nil {
		return nil, err
	}
	result := &SwitchResult{Name: name, DryRun: opts.DryRun}
	if opts.DryRun {
		result.Topics = a.previewStop(ctx, topics, reports)
		result.Warnings = p.warnings
		return result, nil
	}
	topics, final, err := p.drain(ctx)
	if err != nil {
		return nil, p.rollBack(ctx, err)
	}
	// The sync task is paused first, or it could create a copy of a new source topic that this
	// promotion would leave read-only.
	if len(opts.Topics) == 0 {
		if err := a.setSyncPaused(ctx, name, true); err != nil {
			return nil, p.rollBack(ctx, err)
		}
	}
	drained := withState(topics, mirrorspec.Mirroring)
	reports, err = a.local.readReports(ctx)
	if err != nil {
		reports = leaderReports{} // The lags are reported as unknown.
	}
	// From here on a topic may be writable, so an error must leave the source frozen.
	result.Warnings = p.warnings
	err = a.stop(ctx, result, topics, reports)
	if err != nil {
		return nil, err
	}
	if final != nil && !p.isForced {
		result.RPOSeconds = new(0.0)
		result.CheckpointTime = final.time
	}
	switch {
	case p.remote == nil && final != nil:
		err = p.checkStillQuiet(ctx, drained, final)
	case opts.Reverse:
		result.Reverse, err = p.reverse(ctx, drained)
	case final != nil:
		result.IsSourceFrozen = true
		// The source is no longer needed, so only a confirmed change is an error.
		if err := p.checkStillFrozen(ctx); errors.Is(err, admin.ErrRejected) {
			return result, fmt.Errorf("the topics are promoted, but %w; minikafka mirror failback --dry-run counts its records that were not copied", err)
		}
	}
	return result, err
}

// completeStopped completes a promotion whose topics are all stopping or stopped. A failover leaves the
// same states, so it compares the logs unless connectErr shows that the source is not available.
func (p *promotion) completeStopped(ctx context.Context, topics []*topic, connectErr error) (*SwitchResult, error) {
	if connectErr != nil {
		p.warn("the topics were already stopped, and may lack records of the source: " + connectErr.Error())
	} else if err := p.prepare(ctx, topics, true); err != nil {
		return nil, err
	}
	result, err := p.Failover(ctx, p.name, FailoverOptions{
		Topics: p.opts.Topics, Force: p.opts.Force, DryRun: p.opts.DryRun, isRewound: connectErr == nil,
	})
	if result != nil {
		result.Warnings = append(result.Warnings, p.warnings...)
	}
	return result, err
}

func (p *promotion) warn(message string) {
	if !slices.Contains(p.warnings, message) {
		p.warnings = append(p.warnings, message)
	}
}

// leaveOutDeleted returns topics without the copies whose source topic was deleted. Those stay
// read-only, so that a deleted topic neither blocks the promotion nor returns as a writable one. If no
// other topic remains, the source is more likely to have lost its data, and check rejects it.
func (p *promotion) leaveOutDeleted(ctx context.Context, topics []*topic) ([]*topic, error) {
	if len(p.opts.Topics) > 0 {
		return topics, nil
	}
	source, err := p.readSource(ctx, sourceNames(topics), false)
	if err != nil {
		return nil, err
	}
	isDeleted := func(t *topic) bool { return t.isActive() && source.topics[t.spec.SourceTopic] == nil }
	remaining := slices.DeleteFunc(slices.Clone(topics), isDeleted)
	deleted := slices.DeleteFunc(slices.Clone(topics), func(t *topic) bool { return !isDeleted(t) })
	if len(deleted) == 0 || !slices.ContainsFunc(remaining, func(t *topic) bool {
		return t.isCopyOf(source.topics[t.spec.SourceTopic])
	}) {
		return topics, nil
	}
	// One Metadata response can be out of date, so the leaders must confirm the deletion.
	err = p.awaitReports(ctx, withState(deleted, mirrorspec.Mirroring), func(_ *topic, r *leaderReport) string {
		if r.Failure == mirrorspec.SourceDeleted {
			return ""
		}
		return "to confirm that its source topic was deleted"
	})
	p.deleted = topicNames(deleted)
	p.warn("these topics were deleted in the source and stay read-only; delete them, or fail them over with --topic: " +
		listNames(p.deleted))
	return remaining, err
}

// prepare moves the groups of the topics in Stopping back. If checkLogs is set, it first returns ErrRejected
// if a source topic has records that draining will not copy.
func (p *promotion) prepare(ctx context.Context, topics []*topic, checkLogs bool) error {
	if checkLogs {
		differences, err := p.compareLogs(ctx, topics, false)
		err = cmp.Or(err, p.accept(differences))
		if err != nil {
			return err
		}
	}
	return p.rewindStopping(ctx, topics)
}

// accept returns ErrRejected for unsafe differences unless they are forced. It adds the differences that
// remain after the promotion to the warnings.
func (p *promotion) accept(differences []Difference) error {
	var unsafe []string
	for _, d := range differences {
		switch {
		case d.Severity == Unsafe && !p.opts.Force:
			unsafe = append(unsafe, d.Message)
		case d.Severity != Lag:
			p.isForced = p.isForced || d.Severity == Unsafe
			p.warn(d.Message)
		}
	}
	if len(unsafe) == 0 {
		return nil
	}
	return admin.Errorf(admin.ErrRejected,
		"%s\nminikafka mirror verify %s lists all differences, and --force promotes in spite of them",
		strings.Join(unsafe[:min(len(unsafe), maxListedNames)], "\n"), p.name)
}

// chooseReverseServers returns working addresses under which the old source will reach this cluster.
func (p *promotion) chooseReverseServers(ctx context.Context, local *snapshot) (servers []string, err error) {
	candidates := [][]string{p.opts.ReverseServers}
	if len(p.opts.ReverseServers) == 0 {
		candidates = [][]string{local.addresses}
		// The caller may use a listener that only operators can reach.
		if earlier, err := p.remote.Definition(ctx, p.name); err == nil {
			candidates = slices.Insert(candidates, 0, earlier.BootstrapServers)
		}
	}
	for _, servers := range candidates {
		var back *cluster
		reverse := mirrorspec.Mirror{BootstrapServers: servers, SourceClusterID: local.clusterID}
		back, _, err = connectSource(ctx, &reverse, p.opts.ReverseSecret)
		if err == nil {
			back.close()
			return servers, nil
		}
	}
	return nil, admin.Errorf(err, "--reverse would make this cluster the source, but %s",
		strings.ReplaceAll(err.Error(), "--source-config", "--reverse-config"))
}

// check rejects a promotion that cannot complete, before anything is changed.
func (p *promotion) check(ctx context.Context, local *snapshot, topics []*topic) (leaderReports, error) {
	reports, err := p.local.readReports(ctx)
	if err != nil {
		return nil, err
	}
	if err := reports.checkVisible(p.name, local); err != nil && len(p.opts.Topics) == 0 {
		return nil, err
	}
	for _, t := range topics {
		if t.hasState(mirrorspec.Paused) {
			return nil, admin.Errorf(admin.ErrRejected,
				"topic %s is paused and cannot catch up; run minikafka mirror resume %s first", t.name, p.name)
		}
		if t.hasState(mirrorspec.Truncating) {
			return nil, admin.Errorf(admin.ErrRejected,
				"topic %s is truncating and cannot catch up; complete its failback, or run %s",
				t.name, resyncCommand(p.name, t.name))
		}
		for _, tp := range t.partitions() {
			if r := reports.current(t, tp.partition); r != nil && r.Failure != "" {
				return nil, admin.Errorf(admin.ErrRejected, "partition %s cannot catch up: %s: %s\n%s",
					tp, r.Failure, r.Error, remedy(r.Failure, p.name, t.name))
			}
		}
	}
	if err := p.checkComplete(ctx, local, false); err != nil {
		return nil, err
	}
	switch _, err := p.source.readReports(ctx); {
	case errors.Is(err, errUnsupported) && p.opts.Reverse:
		return nil, admin.Errorf(admin.ErrRejected, "--reverse needs a source whose brokers all run Mini Kafka")
	case errors.Is(err, errUnsupported):
		p.warnings = append(p.warnings,
			"the source cannot be frozen, because it is not Mini Kafka: its producers must be stopped and stay stopped")
		return reports, nil
	case err != nil:
		return nil, explainSourceError(p.def, err)
	}
	p.remote = newAdmin(p.source)
	p.remote.Progress = p.Progress
	if err := p.checkFreezable(ctx, withState(topics, mirrorspec.Mirroring)); err != nil || !p.opts.Reverse {
		return reports, err
	}
	if p.def.Prefix != "" {
		return nil, errPrefixedFailback
	}
	if err := p.checkReverse(ctx, local, withState(topics, mirrorspec.Stopped)); err != nil {
		return nil, err
	}
	p.reverseServers, err = p.chooseReverseServers(ctx, local)
	return reports, err
}

// checkReverse returns an error if the source could not follow this cluster after the promotion.
// stopped holds the topics that are already writable here.
func (p *promotion) checkReverse(ctx context.Context, local *snapshot, stopped []*topic) error {
	remote, err := p.snapshot(ctx, p.source, sourceNames(stopped))
	if err != nil {
		return explainSourceError(p.def, err)
	}
	servers := strings.Join(p.def.BootstrapServers, ",")
	if err := p.remote.checkReversible(ctx, p.name, p.def, local.clusterID, stopped); err != nil {
		return fmt.Errorf("--reverse runs a failback on %s, which would fail there: %w", servers, err)
	}
	for _, t := range stopped {
		switch s := remote.topics[t.spec.SourceTopic]; {
		case s == nil, s.isActive() && s.isCopyOf(t):
		case !t.isCopyOf(s):
			return admin.Errorf(admin.ErrRejected, "topic %s was recreated in cluster %s and cannot follow this cluster; delete one of the two topics, or select the others with --topic",
				t.name, servers)
		case s.tookOverFrom(t):
			return admin.Errorf(admin.ErrRejected, "cluster %s has taken over topic %s since it was promoted here; to follow that cluster, run minikafka mirror failback %s --from %[1]s",
				servers, t.name, p.name)
		}
	}
	return nil
}

// checkFreezable returns an error unless the source accepts freezing the sources of the copies.
func (p *promotion) checkFreezable(ctx context.Context, copies []*topic) error {
	sources, err := p.sourceTopics(ctx, copies)
	if err != nil {
		return err
	}
	changes := map[string]map[string]*string{}
	for _, s := range sources {
		changes[s.name] = mirrorspec.Changes(s.spec, s.spec.WithFreeze(p.localID, time.Now()))
	}
	errs, err := p.source.alterConfigs(ctx, kmsg.ConfigResourceTypeTopic, changes, true)
	err = cmp.Or(err, firstError(errs))
	if admin.IsAuthorizationError(err) {
		return fmt.Errorf("cannot freeze the source, which needs the AlterConfigs ACL on its cluster and topics: %w",
			err)
	}
	if err != nil {
		return fmt.Errorf("cannot freeze the source: %w", err)
	}
	return nil
}

// sourceTopics returns the source topics of the copies, with their mirror states.
func (p *promotion) sourceTopics(ctx context.Context, copies []*topic) (sources []*topic, err error) {
	remote, err := p.sourceSnapshot(ctx, copies)
	if err != nil {
		return nil, err
	}
	for _, t := range copies {
		s := remote.topics[t.spec.SourceTopic]
		if err := p.checkSourceTopic(t, s); err != nil {
			return nil, err
		}
		sources = append(sources, s)
	}
	return sources, p.accept(p.compareFreezes(sources, p.localID))
}

// refresh copies new topics, partitions, configs and ACLs, and returns the selected topics.
func (p *promotion) refresh(ctx context.Context) ([]*topic, error) {
	if !p.isTakenOver {
		for _, message := range errorMessages(append(p.syncTopics(ctx), p.copyAllGroupConfigs(ctx))) {
			p.warn(message)
		}
	}
	_, local, topics, err := p.load(ctx, p.name, p.opts.Topics)
	if err != nil {
		return nil, err
	}
	topics = slices.DeleteFunc(topics, func(t *topic) bool { return slices.Contains(p.deleted, t.name) })
	return topics, p.checkComplete(ctx, local, true)
}

// checkComplete returns an error if a promotion of the whole mirror would leave out a selected source
// topic. Unless isSynced is set, it accepts the topics that are only not created yet.
func (p *promotion) checkComplete(ctx context.Context, local *snapshot, isSynced bool) error {
	if len(p.opts.Topics) > 0 || p.isTakenOver {
		return nil
	}
	plan, err := p.planTopics(ctx, local)
	if err != nil {
		return err
	}
	for _, message := range plan.skipped {
		p.warn(message)
	}
	if isSynced && len(plan.missing) > 0 {
		plan.problems = append(plan.problems, admin.Errorf(admin.ErrRejected,
			"source topic %s has no copy yet; see minikafka mirror show %s",
			plan.missing[0].source.name, p.name))
	}
	unfollowed, err := p.compareUnfollowed(ctx, slices.Concat(plan.unfollowed, plan.withheld))
	return errors.Join(append(plan.problems, err, p.accept(unfollowed))...)
}

// drain returns the selected topics once those in Mirroring have every record and group offset of a
// source that no longer changes. The checkpoint is nil if no topic is in Mirroring.
func (p *promotion) drain(ctx context.Context) ([]*topic, *checkpoint, error) {
	topics, err := p.refresh(ctx)
	for err == nil {
		copies := withState(topics, mirrorspec.Mirroring)
		if len(copies) == 0 {
			return topics, nil, nil
		}
		if err := p.copyRetention(ctx, copies); err != nil {
			return nil, nil, err
		}
		// Catching up first keeps the source's downtime short.
		if _, err := p.catchUp(ctx, copies, (*leaderReport).checkCopied); err != nil {
			return nil, nil, err
		}
		var quiet *checkpoint
		if p.remote != nil {
			err = p.freeze(ctx, copies)
		} else {
			quiet, err = p.awaitQuiet(ctx, copies)
		}
		if err != nil {
			return nil, nil, err
		}
		// A topic that has appeared meanwhile is not frozen yet, so it needs another round.
		topics, err = p.refresh(ctx)
		if err != nil || !slices.Equal(topicNames(withState(topics, mirrorspec.Mirroring)), topicNames(copies)) {
			continue
		}
		copies = withState(topics, mirrorspec.Mirroring)
		final, err := p.catchUp(ctx, copies, (*leaderReport).checkStable)
		if err != nil {
			return nil, nil, err
		}
		// A source that cannot be frozen may have been written to since it was quiet.
		if quiet == nil || final.hasWatermarksOf(quiet) {
			return topics, final, p.finishDrain(ctx, topics, final)
		}
	}
	return nil, nil, err
}

// finishDrain copies the group offsets and deletions of a source that no longer changes, and compares
// the two clusters.
func (p *promotion) finishDrain(ctx context.Context, topics []*topic, final *checkpoint) error {
	copies := withState(topics, mirrorspec.Mirroring)
	if err := p.copyFinalOffsets(ctx, copies, final); err != nil {
		return err
	}
	if deleteDelay(p.def) == 0 {
		if err := p.followDeletions(ctx, copies); err != nil {
			return err
		}
	}
	differences, err := p.compareClusters(ctx, topics, false)
	err = cmp.Or(err, p.accept(differences))
	if err != nil {
		return err
	}
	return p.checkStillFrozen(ctx)
}

func (c *checkpoint) hasWatermarksOf(other *checkpoint) bool {
	return maps.EqualFunc(c.watermarks, other.watermarks, slices.Equal)
}

// catchUp takes a checkpoint and waits until the copies have reached it.
func (p *promotion) catchUp(
	ctx context.Context, copies []*topic, check func(*leaderReport, int64) string,
) (c *checkpoint, err error) {
	var deletions heldDeletions
	err = p.await(ctx, func() (pending string, err error) {
		if c == nil || c.time.Before(deletions.blockingSince) {
			c, err = p.takeCheckpoint(ctx, copies)
			if err != nil {
				return "", err
			}
		}
		if slices.ContainsFunc(copies, func(t *topic) bool { return len(t.leaders) < len(c.watermarks[t.name]) }) {
			local, err := p.local.readMetadata(ctx, topicNames(copies), false) // The sync task adds the partitions.
			if err != nil {
				return "", err
			}
			for _, t := range copies {
				t.leaders = cmp.Or(local.topics[t.name], t).leaders
			}
		}
		reports, err := p.local.readReports(ctx)
		if err != nil {
			return "", err
		}
		// The sync task releases the same deletions, but it may be paused.
		deletions.observe(copies, reports, deleteDelay(p.def), time.Now())
		caughtUpAt := deletions.othersCaughtUpAt(c, copies, reports)
		due := deletions.due(copies, reports, time.Now().Add(-deleteDelay(p.def)),
			func(_ *topic, r *leaderReport) time.Time {
				if r.AwaitsRelease {
					return caughtUpAt
				}
				return time.Time{}
			})
		return c.pending(copies, reports, check), p.local.release(ctx, due)
	})
	return c, err
}

func (p *promotion) freeze(ctx context.Context, copies []*topic) error {
	sources, err := p.sourceTopics(ctx, copies)
	if err != nil {
		return err
	}
	p.progressf("freezing the source topics %s", listNames(topicNames(sources)))
	err = p.remote.writeStates(ctx, sources, func(s *topic) mirrorspec.Topic {
		return s.spec.WithFreeze(p.localID, time.Now())
	})
	if err != nil {
		return fmt.Errorf("failed to freeze the source: %w", err)
	}
	sources, err = p.sourceTopics(ctx, copies)
	if err != nil { // Only now are the partition counts final.
		return err
	}
	p.frozen = sources
	return p.remote.awaitReports(ctx, sources, func(t *topic, r *leaderReport) string {
		if !t.hasState(mirrorspec.Frozen) {
			return "to be frozen"
		}
		return checkSettled(t, r)
	})
}

// checkStillFrozen returns an error if another command has unfrozen a source topic, which may then
// have records beyond the final checkpoint.
func (p *promotion) checkStillFrozen(ctx context.Context) error {
	if len(p.frozen) == 0 {
		return nil
	}
	if err := p.remote.checkUnchanged(ctx, p.frozen); err != nil {
		return fmt.Errorf("the source may have been unfrozen: %w", err)
	}
	return nil
}

// awaitQuiet returns a checkpoint whose watermarks have not changed for QuietPeriod.
func (p *promotion) awaitQuiet(ctx context.Context, copies []*topic) (quiet *checkpoint, err error) {
	p.progressf("the source cannot be frozen; waiting until its end offsets are unchanged for %v", p.QuietPeriod)
	changing := ""
	err = p.await(ctx, func() (string, error) {
		c, err := p.takeCheckpoint(ctx, copies)
		if err != nil {
			return "", err
		}
		for _, t := range copies {
			if quiet != nil && !slices.Equal(c.watermarks[t.name], quiet.watermarks[t.name]) {
				changing = "; stop the producers of " + t.spec.SourceTopic
			}
		}
		if quiet == nil || !c.hasWatermarksOf(quiet) {
			quiet = c
			quiet.time = time.Now() // The offsets may have changed while they were read.
		}
		if c.time.Sub(quiet.time) < p.QuietPeriod {
			return fmt.Sprintf("the source's end offsets to be unchanged for %v%s", p.QuietPeriod, changing), nil
		}
		return "", nil
	})
	return quiet, err
}

func (p *promotion) copyFinalOffsets(ctx context.Context, copies []*topic, final *checkpoint) error {
	if err := final.deniedError(); err != nil {
		p.warnings = append(p.warnings, err.Error())
	}
	return p.retry(ctx, func() error {
		local, err := p.resetShareGroups(ctx, copies, final)
		if err != nil {
			return err
		}
		// A group that is ahead here may have read the copy only as a test. Repeating records is the
		// smaller harm.
		copier := offsetCopier{local: p.local, overwrite: true}
		active, err := copier.copy(ctx, final, copies, false)
		if p.opts.Force && errors.Is(err, errShareOffsets) {
			err = p.accept([]Difference{{Unsafe, err.Error()}})
		}
		ahead := slices.Sorted(maps.Keys(groupsAhead(local, final.offsets)))
		ahead = slices.DeleteFunc(ahead, func(group string) bool { return slices.Contains(active, group) })
		if len(ahead) > 0 {
			p.warn("these groups had read further in this cluster than in the source, and were moved back: " +
				listNames(ahead))
		}
		if err == nil && len(active) > 0 {
			p.warn("these groups have members or another type in this cluster, so their offsets were not copied: " +
				listNames(active))
		}
		return err
	})
}

// resetShareGroups resets the selected share groups in the copies. It returns the offsets that they and the
// groups of final had before. If a group is still ahead afterwards, the comparison of the clusters reports it.
func (p *promotion) resetShareGroups(ctx context.Context, copies []*topic, final *checkpoint) (groupOffsets, error) {
	if p.def.Groups == NoGroups {
		return groupOffsets{}, nil
	}
	groups, err := p.local.listGroups(ctx, p.selector.selectsGroup)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(groups, func(_ string, g listedGroup) bool { return !g.isShare })
	maps.Copy(groups, final.offsets.groups())
	topics := topicsByName(copies)
	local, _, err := p.local.fetchOffsets(ctx, groups)
	if err == nil {
		err = p.local.countAcknowledged(ctx, local, topics)
	}
	if err != nil {
		return nil, err
	}
	for _, message := range p.local.resetShareGroups(ctx, local.shareOffsetsIn(topics), false) {
		p.warn(message)
	}
	return local, nil
}

// rollBack unfreezes the sources of the topics that are still mirrored, and returns cause.
func (p *promotion) rollBack(ctx context.Context, cause error) error {
	if p.remote == nil {
		return fmt.Errorf("%w\nNo topic was promoted", cause)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
	defer cancel()
	// The states are read again, because the source of a topic that has stopped must stay frozen.
	_, _, topics, err := p.load(ctx, p.name, p.opts.Topics)
	var remote *snapshot
	if err == nil {
		remote, err = p.snapshot(ctx, p.source, sourceNames(withState(topics, mirrorspec.Mirroring, mirrorspec.Paused)))
	}
	var own []*topic
	if err == nil {
		own = slices.DeleteFunc(remote.sortedTopics(), func(s *topic) bool { return s.isFrozenForOther(p.localID) })
		err = p.remote.unfreeze(ctx, own)
	}
	if err != nil {
		return fmt.Errorf(
			"%w\nThe source topics may still be frozen (%s). Run the command again, or run minikafka mirror unfreeze on the source",
			cause, err.Error())
	}
	if len(own) < len(remote.topics) {
		return fmt.Errorf("%w\nNo topic was promoted; source topics that are frozen for another cluster stay frozen",
			cause)
	}
	return fmt.Errorf("%w\nNo topic was promoted, and the source topics are writable", cause)
}

// checkStillQuiet returns an error if a source that cannot be frozen has records beyond final.
func (p *promotion) checkStillQuiet(ctx context.Context, copies []*topic, final *checkpoint) error {
	c, err := p.takeCheckpoint(ctx, copies)
	if err != nil {
		return fmt.Errorf("the topics are promoted, but the source's end offsets could not be checked again: %w", err)
	}
	for _, t := range copies {
		if !slices.Equal(c.watermarks[t.name], final.watermarks[t.name]) {
			return admin.Errorf(admin.ErrRejected, "the topics are promoted, but source topic %s has received records that were not copied; minikafka mirror show %s shows the cut offsets",
				t.spec.SourceTopic, p.name)
		}
	}
	return nil
}

func (p *promotion) reverse(ctx context.Context, drained []*topic) (*RejoinResult, error) {
	opts := RejoinOptions{
		Topics:       p.opts.Topics,
		SourceSecret: p.opts.ReverseSecret,
		Force:        p.opts.Force,
		drained:      topicNames(drained),
	}
	result, err := p.remote.Failback(ctx, p.name, p.reverseServers, opts)
	if err != nil {
		return nil, fmt.Errorf(
			"the topics are promoted, but the old source does not mirror them yet; the failback on %s failed there: %w",
			strings.Join(p.def.BootstrapServers, ","), err)
	}
	return result, nil
}
