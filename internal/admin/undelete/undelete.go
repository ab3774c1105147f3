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

// Options selects a deleted topic and the conditions of its restore.
type Options struct {
	Name string
	// ID selects one of several deletions of Name.
	ID string
	// AllowIncomplete permits a restore although committed records or offsets may be missing.
	AllowIncomplete bool
	// SkipSpaceCheck permits a copy that may evict its own source or other deleted topics.
	SkipSpaceCheck bool
	// DryRun keeps Prepare from holding the logs.
	DryRun bool
	// Restore holds the options for restore.NewPlan. Prepare sets Topics and BeforeCreate, and AllowDataLoss
	// unless Configs changes the retention.
	Restore restore.Options
	// OnVerified, if not nil, is called serially with the progress of the verification. totalBytes is an estimate.
	OnVerified func(bytes, totalBytes int64)
}

// Source is a restore.Source for one deleted topic.
type Source struct {
	// Options holds the options for restore.NewPlan.
	Options restore.Options
	// Warnings lists the differences between the deleted topic and what is restored.
	Warnings []string

	client  *kgo.Client
	topic   *DeletedTopic
	groups  []restore.Group
	timeout time.Duration
	resumed *mirrorspec.Restore // The state of an interrupted undelete of this topic, or nil.

	stopHold func() // Nil unless the source is holding the logs.

	mu     sync.Mutex
	failed map[int32]bool // The brokers whose last read failed.
}

// Prepare finds a deleted topic, holds its logs, verifies its records and checks that their copy fits on the disks.
// The caller must call Close unless it fails. It fails with admin.ErrNotFound, with admin.ErrInvalidArgument if the
// name has several deletions, and with admin.ErrRejected if the topic is incomplete or too large.
//
// The principal needs Alter on the cluster, in addition to the ACLs of restore.NewPlan.
func Prepare(ctx context.Context, client *kgo.Client, o Options) (*Source, error) {
	if _, err := parseID(o.ID); err != nil || o.Name == "" {
		return nil, cmp.Or(err, admin.Errorf(admin.ErrInvalidArgument, "the topic name is empty"))
	}
	inv, err := collect(ctx, client, deletedtopic.Request{Operation: deletedtopic.List, Name: o.Name})
	if err != nil {
		return nil, err
	}
	listed, err := choose(inv, o.Name, o.ID)
	if err != nil {
		return nil, err
	}
	s := &Source{
		Options: o.Restore, client: client, topic: listed, timeout: cmp.Or(o.Restore.Timeout, defaultTimeout),
		failed: map[int32]bool{},
	}
	s.Options.Topics = []string{o.Name}
	// Most topics have records that retention is about to delete, as it would have without the deletion.
	s.Options.AllowDataLoss = s.Options.AllowDataLoss || !changesRetention(s.Options.Configs)
	if isTaken, err := s.inspectTarget(ctx); err != nil || isTaken {
		// The plan reports a conflict or an earlier undelete, so nothing needs to be read.
		s.Options.BeforeCreate = rejectPendingTopics
		return s, err
	}
	if err := s.inspect(ctx, o); err != nil {
		// An earlier hold protects an interrupted undelete, and an operator needs time to add disk space.
		wasHeld := slices.ContainsFunc(listed.replicas, func(r replica) bool { return r.IsHeld })
		s.Close(ctx, !wasHeld && !errors.Is(err, errNoSpace))
		return nil, err
	}
	return s, nil
}

func changesRetention(configs map[string]string) bool {
	return configs["retention.ms"] != "" || configs["retention.bytes"] != "" || configs["cleanup.policy"] != ""
}

func (s *Source) targetName() string { return cmp.Or(s.Options.As, s.topic.Name) }

// inspectTarget sets s.resumed, and reports whether a topic that is not being restored has the target's name.
func (s *Source) inspectTarget(ctx context.Context) (isTaken bool, _ error) {
	configs, err := kclient.DescribeResource(ctx, s.client, kclient.ConfigQuery{
		Resource: kclient.TopicResource(s.targetName()), Keys: []string{mirrorspec.TopicKey},
	})
	if errors.Is(err, kerr.UnknownTopicOrPartition) || kclient.IsRejection(err) {
		return false, nil // The plan explains an invalid name or a missing ACL.
	}
	if err != nil {
		return false, err
	}
	state, _ := mirrorspec.ParseTopic(configs.Values()) // An invalid state is not that of a restore.
	if state.State == mirrorspec.Restoring && state.SourceTopicID == mirrorspec.TopicID(s.topic.definition.ID) {
		s.resumed = state.Restore
	}
	return state.State != mirrorspec.Restoring, nil
}

// rejectPendingTopics keeps a source that was not inspected from being copied.
func rejectPendingTopics(_ context.Context, p *restore.Plan) error {
	if t := p.Topics[0]; t.Action != restore.Complete {
		return admin.Errorf(admin.ErrUnavailable, "topic %s has just been deleted; run the command again", t.Name)
	}
	return nil
}

// inspect reads the topic's definition, offsets and records, and decides whether it may be restored.
func (s *Source) inspect(ctx context.Context, o Options) error {
	listed := s.topic
	inv, err := collect(ctx, s.client, deletedtopic.Request{Operation: deletedtopic.Describe, ID: listed.definition.ID})
	if err != nil {
		return err
	}
	if s.topic, err = choose(inv, listed.Name, listed.ID); err != nil {
		s.topic = listed
		return err
	}
	if !o.DryRun {
		s.startHold(ctx)
	}
	s.topic.adoptBounds(s.resumed, inv.incompleteBrokers())
	var groupProblems []string
	if !s.Options.SkipGroups && (s.resumed == nil || s.resumed.AwaitsOffsets) {
		if groupProblems, err = s.fetchGroups(ctx); err != nil {
			return err
		}
	}
	if err := s.checkComplete(o, groupProblems); err != nil { // Fail before the records are read, if possible.
		return err
	}
	if err := s.verify(ctx, o.OnVerified); err != nil {
		return err
	}
	if err := s.checkComplete(o, groupProblems); err != nil {
		return err
	}
	s.Warnings = slices.Concat(s.topic.Problems, groupProblems, s.topic.Notes)
	for _, id := range inv.incompleteBrokers() {
		if errors.Is(inv.failures[id], errUnsupported) {
			s.Warnings = append(s.Warnings, fmt.Sprintf(
				"broker %d does not retain deleted topics, so the offsets of its groups are lost", id))
		}
	}
	if o.SkipSpaceCheck {
		return nil
	}
	return s.checkSpace(ctx, o.DryRun)
}

func (s *Source) checkComplete(o Options, groupProblems []string) error {
	problems := slices.Concat(s.topic.Problems, groupProblems)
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
func (s *Source) startHold(ctx context.Context) {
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

// Close stops renewing the hold. If release is true, the logs then expire as if they had never been held. Otherwise
// they are kept for deletedtopic.HoldPeriod, so that the restore can be resumed.
func (s *Source) Close(ctx context.Context, release bool) {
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
	t := s.topic
	topic := restore.Topic{
		Name: t.Name, ID: mirrorspec.TopicID(t.definition.ID), ReplicationFactor: t.ReplicationFactor,
		Configs: t.definition.Configs,
	}
	id := "deleted topic " + t.ID
	var soleSources []int32
	for _, p := range t.plans {
		topic.Partitions = append(topic.Partitions, restore.Partition{Start: p.start, End: p.end, Bytes: p.bytes})
		if p.isCompacted && len(p.sources) > 0 {
			soleSources = append(soleSources, p.sources[0].broker)
		}
	}
	if soleSources != nil { // A restore of a compacted partition must not be resumed from another replica.
		id += fmt.Sprintf(" from replicas %08x", crc32.ChecksumIEEE(fmt.Append(nil, soleSources)))
	}
	command := t.command(true)
	if !t.Complete {
		command += " --allow-incomplete"
	}
	return &restore.Contents{
		ID: id, Command: command, Time: t.DeletedAt, IsFinal: t.Complete,
		Topics: []restore.Topic{topic}, Groups: s.groups,
	}, nil
}
