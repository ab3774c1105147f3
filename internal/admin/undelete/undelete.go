package undelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/admin"
	"minikafka/internal/admin/restore"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/deletedtopic"
	"minikafka/internal/spec/mirrorspec"
)

const (
	// holdInterval is the interval at which a hold is renewed, and placed on the brokers that have returned.
	holdInterval   = time.Minute
	defaultTimeout = 5 * time.Minute
)

// Options selects deleted topics and the conditions of their restore.
type Options struct {
	Names []string
	// ID selects one of several deletions of a name. It requires exactly one entry in Names.
	ID string
	// AllowIncomplete permits a restore although committed records or offsets may be missing.
	AllowIncomplete bool
	// SkipSpaceCheck permits a copy that may evict its own source or other deleted topics.
	SkipSpaceCheck bool
	// DryRun keeps Prepare from holding the logs.
	DryRun bool
	// Restore holds the options for restore.NewPlan. Prepare sets Topics and BeforeCreate.
	Restore restore.Options
	// OnVerified, if not nil, is called serially with the progress of each topic's verification. totalBytes is an
	// estimate.
	OnVerified func(bytes, totalBytes int64)
}

// Source is a restore.Source for deleted topics.
type Source struct {
	// Options holds the options for restore.NewPlan.
	Options restore.Options
	// Warnings lists the differences between the deleted topics and what is restored.
	Warnings []string

	client *kgo.Client
	topics []*topicSource // In the order of Options.Topics.
}

// topicSource provides the data of one deleted topic.
type topicSource struct {
	options *restore.Options
	client  *kgo.Client
	topic   *DeletedTopic
	groups  []restore.Group
	timeout time.Duration
	resumed *mirrorspec.Restore // The state of an interrupted undelete of this topic, or nil.
	// isTaken is true if the plan will report a conflict or an earlier undelete, so that nothing needs to be read.
	isTaken bool
	// groupProblems lists the reasons why groups may be incomplete.
	groupProblems, warnings []string

	wasHeld  bool   // An earlier command is holding the logs.
	stopHold func() // Nil unless the source is holding the logs.

	mu     sync.Mutex
	failed map[int32]bool // The brokers whose last read failed.
}

// Prepare finds deleted topics, holds their logs, verifies their records and checks that the copies fit on the disks.
// The caller must call Close unless it fails. It fails with admin.ErrNotFound, with admin.ErrInvalidArgument if a
// name has several deletions, and with admin.ErrRejected if a topic is incomplete or the topics are too large.
//
// The principal needs Alter on the cluster, in addition to the ACLs of restore.NewPlan.
func Prepare(ctx context.Context, client *kgo.Client, o Options) (*Source, error) {
	s := &Source{Options: o.Restore, client: client}
	s.Options.Topics = slices.Compact(slices.Sorted(slices.Values(o.Names)))
	s.Options.BeforeCreate = s.rejectUninspectedTopics
	if err := s.findTopics(ctx, o.ID); err != nil {
		return nil, err
	}
	if err := s.inspectTopics(ctx, o); err != nil {
		for _, t := range s.topics {
			// An earlier hold protects an interrupted undelete, and an operator needs time to add disk space.
			t.endHold(ctx, !t.wasHeld && !errors.Is(err, errNoSpace))
		}
		return nil, err
	}
	return s, nil
}

// findTopics sets s.topics. Its error covers every name that does not select exactly one deletion.
func (s *Source) findTopics(ctx context.Context, id string) error {
	names := s.Options.Topics
	switch _, err := parseID(id); {
	case err != nil:
		return err
	case len(names) == 0 || names[0] == "":
		return admin.Errorf(admin.ErrInvalidArgument, "the topic name is empty")
	case len(names) > 1 && (id != "" || s.Options.As != ""):
		return admin.Errorf(admin.ErrInvalidArgument, "--id and --as apply to one topic, but %d are named", len(names))
	}
	var errs []error
	for _, name := range names {
		inv, err := collect(ctx, s.client, deletedtopic.Request{Operation: deletedtopic.List, Name: name})
		if err != nil {
			return err
		}
		t := &topicSource{
			options: &s.Options, client: s.client, timeout: cmp.Or(s.Options.Timeout, defaultTimeout),
			failed: map[int32]bool{},
		}
		if t.topic, err = choose(inv, name, id); err == nil {
			t.wasHeld = slices.ContainsFunc(t.topic.replicas, func(r replica) bool { return r.IsHeld })
			if all := inv.deletedTopics(); id == "" && all[len(all)-1].ID != t.topic.ID {
				t.warnings = append(t.warnings, "this restores the deletion at "+t.topic.DeletedAt.Format(time.RFC3339)+
					", because the later ones are empty or incomplete restores; --id selects another")
			}
			err = t.inspectTarget(ctx)
		}
		s.topics, errs = append(s.topics, t), append(errs, err)
	}
	return errors.Join(errs...)
}

// inspectTopics decides whether the topics may be restored, and sets s.Warnings.
func (s *Source) inspectTopics(ctx context.Context, o Options) error {
	pending := slices.DeleteFunc(slices.Clone(s.topics), func(t *topicSource) bool { return t.isTaken })
	// All topics are held before any is read, so that none expires meanwhile.
	for _, step := range []func(*topicSource, context.Context, Options) error{
		(*topicSource).inspectDefinition, (*topicSource).inspectRecords,
	} {
		var errs []error
		for _, t := range pending {
			errs = append(errs, step(t, ctx, o))
		}
		if err := errors.Join(errs...); err != nil {
			return cmp.Or(ctx.Err(), err)
		}
	}
	for _, t := range pending {
		for _, warning := range slices.Concat(t.topic.Problems, t.groupProblems, t.topic.Notes, t.warnings) {
			if len(s.topics) > 1 {
				warning = "topic " + t.topic.Name + ": " + warning
			}
			s.Warnings = append(s.Warnings, warning)
		}
	}
	if o.SkipSpaceCheck || len(pending) == 0 {
		return nil
	}
	return s.checkSpace(ctx, pending, o.DryRun)
}

func (s *topicSource) targetName() string { return cmp.Or(s.options.As, s.topic.Name) }

// inspectTarget sets s.resumed and s.isTaken.
func (s *topicSource) inspectTarget(ctx context.Context) error {
	configs, err := kclient.DescribeResource(ctx, s.client, kclient.ConfigQuery{
		Resource: kclient.TopicResource(s.targetName()), Keys: []string{mirrorspec.TopicKey},
	})
	if errors.Is(err, kerr.UnknownTopicOrPartition) || kclient.IsRejection(err) {
		return nil // The plan explains an invalid name or a missing ACL.
	}
	if err != nil {
		return err
	}
	state, _ := mirrorspec.ParseTopic(configs.Values()) // An invalid state is not that of a restore.
	if state.State == mirrorspec.Restoring && state.SourceTopicID == mirrorspec.TopicID(s.topic.definition.ID) {
		s.resumed = state.Restore
	}
	s.isTaken = state.State != mirrorspec.Restoring && !restore.IsUnused(ctx, s.client, s.targetName())
	return nil
}

// rejectUninspectedTopics keeps a topic that was not inspected from being copied.
func (s *Source) rejectUninspectedTopics(_ context.Context, p *restore.Plan) error {
	for _, t := range p.Topics {
		if s.topicNamed(t.SourceName).isTaken && t.Action != restore.Complete {
			return admin.Errorf(admin.ErrUnavailable, "topic %s has just been deleted; run the command again", t.Name)
		}
	}
	return nil
}

func (s *Source) topicNamed(name string) *topicSource {
	return s.topics[slices.Index(s.Options.Topics, name)]
}

// inspectDefinition reads the topic's definition and offsets, holds its logs, and fails if it is incomplete.
func (s *topicSource) inspectDefinition(ctx context.Context, o Options) error {
	describe := deletedtopic.Request{Operation: deletedtopic.Describe, ID: s.topic.definition.ID}
	inv, err := collect(ctx, s.client, describe)
	if err != nil {
		return err
	}
	if s.topic, err = choose(inv, s.topic.Name, s.topic.ID); err != nil {
		return err
	}
	if !o.DryRun {
		s.startHold(ctx)
	}
	s.topic.adoptBounds(s.resumed, inv.incompleteBrokers())
	if !s.options.SkipGroups && (s.resumed == nil || s.resumed.AwaitsOffsets) {
		if s.groupProblems, err = s.fetchGroups(ctx); err != nil {
			return err
		}
	}
	for _, id := range inv.incompleteBrokers() {
		if errors.Is(inv.failures[id], errUnsupported) {
			s.warnings = append(s.warnings, fmt.Sprintf(
				"broker %d does not retain deleted topics, so the offsets of its groups are lost", id))
		}
	}
	return s.checkComplete(o)
}

// inspectRecords verifies the topic's records, and fails if that shows it to be incomplete.
func (s *topicSource) inspectRecords(ctx context.Context, o Options) error {
	if err := s.verify(ctx, o.OnVerified); err != nil {
		return err
	}
	return s.checkComplete(o)
}

func (s *topicSource) checkComplete(o Options) error {
	problems := slices.Concat(s.topic.Problems, s.groupProblems)
	if len(problems) == 0 || o.AllowIncomplete {
		return nil
	}
	flags := "--allow-incomplete"
	if s.topic.Complete {
		flags += " or --skip-groups"
	}
	return admin.Errorf(admin.ErrRejected, "topic %s cannot be restored completely:\n  %s\n"+
		"Nothing was restored. To restore what is available, add %s",
		s.topic.Name, strings.Join(problems, "\n  "), flags)
}

func describeUncommitted(p *partitionPlan) string {
	switch {
	case p.unconfirmed > 0:
		return fmt.Sprintf("offsets %d to %d may not have been acknowledged; they are restored because an in-sync "+
			"replica that had them could have become the leader", p.end-p.unconfirmed, p.end-1)
	case p.omitted > 0:
		return fmt.Sprintf("offsets %d to %d are omitted, because they were never committed", p.end, p.end+p.omitted-1)
	}
	return ""
}

// startHold holds the logs and offsets, and renews the hold until Close.
func (s *topicSource) startHold(ctx context.Context) {
	hold := s.topic.offsetRequest(deletedtopic.Hold)
	broadcast(ctx, s.client, hold)
	ctx, cancel := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for kclient.Sleep(ctx, holdInterval) {
			broadcast(ctx, s.client, hold)
		}
	})
	s.stopHold = func() {
		cancel()
		renewer.Wait()
	}
}

// broadcast sends req to every unfenced broker, and returns the responses of those that succeed.
func broadcast(ctx context.Context, client *kgo.Client, req deletedtopic.Request) map[int32]*deletedtopic.Response {
	brokers, _ := admin.RegisteredBrokers(ctx, client) // The callers repeat the request, or do not depend on it.
	responses, _ := kclient.EachBroker(ctx, client, unfenced(brokers), brokerTimeout,
		func(ctx context.Context, _ int32, broker kmsg.Requestor) (*deletedtopic.Response, error) {
			return sendPaged(ctx, broker, req)
		})
	return responses
}

// Close stops renewing the holds. If release is true, the logs then expire as if they had never been held. Otherwise
// they are kept for deletedtopic.HoldPeriod, so that the restore can be resumed.
func (s *Source) Close(ctx context.Context, release bool) {
	for _, t := range s.topics {
		t.endHold(ctx, release)
	}
}

// endHold implements Source.Close for one topic.
func (s *topicSource) endHold(ctx context.Context, release bool) {
	if s.stopHold == nil {
		return
	}
	s.stopHold()
	if release {
		broadcast(context.WithoutCancel(ctx), s.client,
			deletedtopic.Request{Operation: deletedtopic.Release, ID: s.topic.definition.ID})
	}
}

// Describe implements restore.Source.
func (s *Source) Describe(context.Context) (*restore.Contents, error) {
	c := &restore.Contents{ID: "the deleted topics", IsFinal: true}
	for _, t := range s.topics {
		c.Topics, c.IsFinal = append(c.Topics, t.describe()), c.IsFinal && t.topic.Complete
		if c.Time.IsZero() || t.topic.DeletedAt.Before(c.Time) {
			c.Time = t.topic.DeletedAt
		}
		for _, g := range t.groups {
			isSame := func(other restore.Group) bool { return other.Name == g.Name && other.IsShare == g.IsShare }
			if i := slices.IndexFunc(c.Groups, isSame); i >= 0 {
				c.Groups[i].Offsets = slices.Concat(c.Groups[i].Offsets, g.Offsets)
			} else {
				c.Groups = append(c.Groups, g)
			}
		}
	}
	return c, nil
}

func (s *topicSource) describe() restore.Topic {
	t := s.topic
	topic := restore.Topic{
		Name: t.Name, ID: mirrorspec.TopicID(t.definition.ID), ReplicationFactor: t.ReplicationFactor,
		Configs: t.definition.Configs, DataID: "deleted topic " + t.ID, Command: t.command(true),
	}
	for _, r := range t.replicas {
		if a := r.Replica.Assignment; a != nil {
			topic.NextLeaderEpoch = max(topic.NextLeaderEpoch, a.LeaderEpoch+1)
		}
	}
	var soleSources []int32
	for _, p := range t.plans {
		topic.Partitions = append(topic.Partitions, restore.Partition{Start: p.start, End: p.end, Bytes: p.bytes})
		if p.isCompacted && len(p.sources) > 0 {
			soleSources = append(soleSources, p.sources[0].broker)
		}
	}
	if soleSources != nil { // A restore of a compacted partition must not be resumed from another replica.
		topic.DataID += fmt.Sprintf(" from replicas %08x", crc32.ChecksumIEEE(fmt.Append(nil, soleSources)))
	}
	if !t.Complete {
		topic.Command += " --allow-incomplete"
	}
	if s.targetName() == t.Name {
		topic.ExistsRemedy = fmt.Sprintf("to keep the records of both, follow "+
			"docs/operations/undelete.md#merge-with-a-recreated-topic, which starts with: %s --as %s-old",
			topic.Command, t.Name)
	}
	return topic
}
