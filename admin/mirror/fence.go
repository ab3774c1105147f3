package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/mirrorspec"
)

// This file keeps a failover from leaving two clusters writable. A source that responds is frozen
// before any copy stops, as in a promotion, so a rerun continues after any step.

// planFreeze sets the obstacle if the source will not be frozen. selected holds the names that the
// user has given, and all holds the topics of the mirror. It changes nothing.
func (s *liveSource) planFreeze(ctx context.Context, selected []string, all []*topic) {
	switch {
	case len(selected) > 0:
		// This is how a standby is tested, which must not interrupt the primary.
		s.obstacle = errors.New("--topic never freezes it")
		s.isTest = slices.ContainsFunc(all, func(t *topic) bool {
			return t.isActive() && !slices.Contains(selected, t.name)
		})
	case s.obstacle == nil && len(s.writable) > 0:
		ctx, cancel := context.WithTimeout(ctx, liveSourceTimeout)
		defer cancel()
		s.obstacle = s.switchOver.checkFreezable(ctx, s.writable)
	}
}

// pending returns the topics that are about to become writable while their source is.
func (s *liveSource) pending() []*topic {
	return slices.DeleteFunc(slices.Clone(s.writable), func(t *topic) bool { return !t.spec.State.IsCopy() })
}

// describeSplit says what happens to the topics if the source is not frozen.
func (s *liveSource) describeSplit(topics []*topic) string {
	return fmt.Sprintf("the source is running and is not frozen (%v), so both clusters accept writes to %s, and "+
		"this one never receives those of the source", s.obstacle, listNames(topicNames(topics)))
}

// effects returns a DataLoss effect if the source has records that the topics lack, and one if it can
// receive more.
func (s *liveSource) effects(mirror string, topics []*topic, reports leaderReports) (effects admin.Effects) {
	remedy := "minikafka mirror promote " + humanize.Arg(mirror, "NAME") + " loses none"
	if len(withState(topics, mirrorspec.Paused)) > 0 {
		remedy = "after minikafka mirror resume " + humanize.Arg(mirror, "NAME") + ", " + remedy
	}
	if behind, missing := reports.countUncopied(topics, s.ends); missing > 0 {
		advice := remedy
		if reports.hasError(behind) { // A promotion would not complete.
			advice = "minikafka mirror show " + humanize.Arg(mirror, "NAME") + " says why they are not copied"
		}
		effects = admin.Effectf(admin.DataLoss,
			"the source is running, and a failover leaves behind up to %s of %s (%s)",
			humanize.Count(missing, "record"), listNames(behind), advice)
	}

	pending := s.pending()
	if s.isTest { // A test accepts the source's later records, but not earlier ones that nobody can count.
		pending = slices.DeleteFunc(withState(pending, mirrorspec.Paused), func(t *topic) bool {
			_, isKnown := s.ends[topicPartition{t.name, 0}]
			return isKnown
		})
	}
	if s.obstacle != nil && len(pending) > 0 {
		effects = append(effects, admin.Effectf(admin.DataLoss, "%s (%s)", s.describeSplit(pending), remedy)...)
	}
	return effects
}

// countUncopied returns the copies that have not reached the source's ends, and the number of offsets
// that they lack.
func (rs leaderReports) countUncopied(topics []*topic, ends map[topicPartition]int64) (behind []string, missing int64) {
	for _, t := range withState(topics, mirrorspec.Mirroring, mirrorspec.Paused) {
		var lag int64
		for _, tp := range t.partitions() {
			if r := rs.current(t, tp.partition); r != nil {
				lag += max(ends[tp]-max(r.CopiedOffset, r.LogEndOffset), 0)
			}
		}
		if lag > 0 {
			behind, missing = append(behind, t.name), missing+lag
		}
	}
	return behind, missing
}

// hasError reports whether a leader of one of the named topics fails to copy.
func (rs leaderReports) hasError(names []string) bool {
	failing := map[string]bool{}
	for tp, r := range rs {
		failing[tp.topic] = failing[tp.topic] || r.Error != ""
	}
	return slices.ContainsFunc(names, func(name string) bool { return failing[name] })
}

// freezeAndDrain freezes the sources of the pending topics, and waits for the records that they have
// received since the probe. If that fails without consent, it unfreezes them and returns ErrRejected.
func (s *liveSource) freezeAndDrain(ctx context.Context) error {
	pending := s.pending()
	if canFreeze := s.obstacle == nil && len(pending) > 0; !canFreeze {
		return nil
	}
	p := s.switchOver
	err := s.freeze(ctx, pending)
	if err == nil {
		err = s.drain(ctx, pending)
	}
	if err != nil && (!p.Consent.DataLoss || ctx.Err() != nil) {
		return p.rollBack(ctx, admin.Errorf(admin.ErrRejected,
			"the source is running, and a failover can leave its records behind: %v\n"+
				"Run minikafka mirror promote %s, which loses none, or add --allow-data-loss",
			err, humanize.Arg(p.name, "NAME")))
	}
	return nil
}

// rollBack undoes freezeAndDrain, and returns cause. No copy may have begun to stop since.
func (s *liveSource) rollBack(ctx context.Context, cause error) error {
	if s.switchOver == nil || s.switchOver.frozen == nil {
		return cause
	}
	return s.switchOver.rollBack(ctx, cause)
}

// explainFailure adds the state of the source to the error of a step after which a copy may be
// writable, so that the source must not be unfrozen. err may be nil.
func (s *liveSource) explainFailure(err error) error {
	if err == nil || !s.isFrozen {
		return err
	}
	return fmt.Errorf("%w\nThe source topics stay frozen and reject records. To complete the failover, run the "+
		"command again", err)
}

// freezeRemaining freezes the sources of the topics that were already stopped, or that the sync task has
// created since the probe. A failure does not hold up the other topics.
func (s *liveSource) freezeRemaining(ctx context.Context, topics []*topic) {
	if s.obstacle != nil || s.switchOver == nil {
		return
	}
	isNew := func(t *topic) bool {
		_, isProbed := s.ends[topicPartition{t.name, 0}]
		return !isProbed && t.isActive()
	}
	if slices.ContainsFunc(topics, isNew) {
		s.obstacle = s.inspect(ctx, topics)
	}
	if s.obstacle == nil && len(s.writable) > 0 {
		_ = s.freeze(ctx, s.writable) // The obstacle becomes a warning.
	}
}

// freeze freezes the sources of the topics, or sets the obstacle. The stored state suffices, because a
// leader that is down must not hold up a failover.
func (s *liveSource) freeze(ctx context.Context, topics []*topic) error {
	ctx, cancel := context.WithTimeout(ctx, liveSourceTimeout)
	defer cancel()
	p := s.switchOver
	p.frozen = nil
	if err := p.freeze(ctx, topics); p.frozen == nil {
		s.obstacle = err
		return err
	}
	frozen := topicsByName(topics)
	s.writable = slices.DeleteFunc(slices.Clone(s.writable), func(t *topic) bool { return frozen[t.name] != nil })
	s.isFrozen = true
	return nil
}

// drain waits until the copies have the records of those source partitions that have a leader. Without
// consent, it fails if one has an open transaction: the source can commit it, but the copy aborts it.
func (s *liveSource) drain(ctx context.Context, copies []*topic) error {
	ctx, cancel := context.WithTimeout(ctx, liveSourceTimeout)
	defer cancel()
	p := s.switchOver
	sourceReports, err := p.source.readReports(ctx)
	if err != nil {
		return explainSourceError(p.def, err)
	}
	if p.Consent.DataLoss { // A paused copy does not catch up.
		copies = withState(copies, mirrorspec.Mirroring)
	}
	ends := map[topicPartition]int64{}
	for _, t := range copies {
		for _, tp := range t.partitions() {
			source := topicPartition{t.spec.SourceTopic, tp.partition}
			r := sourceReports[source]
			if r == nil {
				continue
			}
			if r.LastStableOffset < r.HighWatermark && !p.Consent.DataLoss {
				return fmt.Errorf("it can still commit the transaction at offset %d of %s", r.LastStableOffset, source)
			}
			ends[tp] = r.HighWatermark
		}
	}
	return p.await(ctx, func() (string, error) {
		reports, err := p.local.readReports(ctx)
		behind, missing := reports.countUncopied(copies, ends)
		if missing == 0 {
			return "", err
		}
		return "the copy of " + humanize.Count(missing, "record") + " of " + listNames(behind), err
	})
}

// warnings names the topics whose source stays writable, or that a dry run would freeze.
func (s *liveSource) warnings(dryRun bool) []string {
	switch {
	case len(s.writable) == 0:
		return nil
	case s.obstacle != nil:
		return []string{s.describeSplit(s.writable)}
	case dryRun:
		return []string{"the source is running, and would be frozen first: " + listNames(topicNames(s.writable))}
	}
	return nil
}
