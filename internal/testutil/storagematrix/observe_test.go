package storagematrix

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// This file holds the checks that run against both implementations. They record what clients get, and never fail.

func oneNode() topology {
	return topology{prefix: "one-node/", nodes: []int{victim}, scopes: []fileGroup{"metadata/"}, roles: []role{roleAll}}
}

// twoReplicas has a dedicated controller, because two voters would lose their quorum with either broker.
func twoReplicas() topology {
	return topology{
		prefix: "two-replicas/", nodes: []int{victim, 2}, scopes: []fileGroup{"observer/"},
		roles: []role{roleFollower, roleLeader, roleAll},
	}
}

// replicationProperties overrides the configs that assume three replicas.
func (top topology) replicationProperties() []string {
	return []string{
		"min.insync.replicas=1", "transaction.state.log.min.isr=1",
		fmt.Sprint("offsets.topic.replication.factor=", len(top.nodes)),
		fmt.Sprint("transaction.state.log.replication.factor=", len(top.nodes)),
	}
}

// restartAndObserve starts the stopped brokers and returns the defects that clients see. It ends early if ctx is done.
func (s *scenario) restartAndObserve(ctx context.Context) observation {
	var errs []error
	switch s.role {
	case roleFollower:
		errs = append(errs, s.cluster.Start(victim), nil)
	case roleLeader:
		errs = append(errs, s.cluster.Start(victim), s.cluster.Start(2))
	case roleAll:
		errs = append(errs, s.cluster.Start(s.nodes...))
	}
	if err := errors.Join(errs...); err != nil {
		s.t.Logf("startup failed: %v", err)
	}
	if !slices.Contains(errs, nil) {
		return nodeExits()
	}
	seen := s.observe(ctx)
	if len(s.nodes) == 1 {
		return seen
	}
	// The damage of a follower shows only once it leads.
	electVictim := func(ctx context.Context) error {
		if err := s.checkFullISR(ctx); err != nil {
			return err
		}
		return s.tryElect(ctx, victim)
	}
	if errs[0] != nil || s.retry(ctx, subjectISR, electVictim) != nil {
		seen.add(subjectISR, defectDown)
	} else if !seen.hasOutage() {
		maps.Copy(seen, s.observe(ctx))
	}
	return seen
}

// retry calls step every second until it succeeds, and returns its last error after the timeout.
func (s *scenario) retry(ctx context.Context, subject string, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, s.opts.stepTimeout())
	defer cancel()
	for ; ; time.Sleep(time.Second) {
		err := step(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || errors.Is(err, errWrongData) {
			s.t.Logf("%s: %v", subject, err)
			return err
		}
	}
}

// observe checks all subjects concurrently, because each can take the entire timeout.
func (s *scenario) observe(ctx context.Context) observation {
	checks := []func(context.Context) observation{s.observeGroups, s.observeTransactions}
	for _, topic := range []string{plainTopic, compactedTopic, trimmedTopic} {
		checks = append(checks, func(ctx context.Context) observation { return s.observeTopic(ctx, topic) })
	}
	if !s.isKafka {
		checks = append(checks, func(ctx context.Context) observation {
			return s.observeCoordinator(ctx, subjectSchemas, s.findLostSchemas)
		})
	}
	results := make([]observation, len(checks))
	var wg sync.WaitGroup
	for i, check := range checks {
		wg.Go(func() { results[i] = check(ctx) })
	}
	wg.Wait()
	seen := observation{}
	for _, result := range results {
		maps.Copy(seen, result)
	}
	return seen
}

func (s *scenario) observeCoordinator(ctx context.Context, subject string, check coordinatorCheck) observation {
	client := s.newClient(slowRetries()...)
	defer client.Close()
	seen := observation{}
	err := s.retry(ctx, subject, func(ctx context.Context) error {
		lost, err := check(ctx, client)
		for _, item := range lost {
			seen[defect{subject, defectLost, item[strings.LastIndex(item, " ")+1:]}] = true
		}
		return err
	})
	if errors.Is(err, errWrongData) {
		seen.add(subject, defectWrong)
	} else if err != nil {
		seen.add(subject, defectDown)
	}
	return seen
}

// observeGroups fetches the committed offsets, and commits one for another group.
func (s *scenario) observeGroups(ctx context.Context) observation {
	return s.observeCoordinator(ctx, subjectGroups, func(ctx context.Context, client *kgo.Client) ([]string, error) {
		var offsets kadm.Offsets
		offsets.AddOffset(plainTopic, 0, committedOffset, -1)
		if err := kadm.NewClient(client).CommitAllOffsets(ctx, "new", offsets); err != nil {
			return nil, err
		}
		return s.findLostOffsets(ctx, client)
	})
}

// observeTransactions describes the transactional IDs, commits a transaction and then reads its topic.
func (s *scenario) observeTransactions(ctx context.Context) observation {
	seen := s.observeCoordinator(ctx, subjectTransactions, s.findLostProducers)
	if seen[defect{subjectTransactions, defectLost, transactionalID}] {
		delete(s.producers, transactionalID) // It now gets another producer ID.
	}
	if !seen.has(subjectTransactions, defectDown) && s.retry(ctx, subjectTransactions, s.commitMarker) != nil {
		seen.add(subjectTransactions, defectDown)
	}
	maps.Copy(seen, s.observeTopic(ctx, txnTopic))
	return seen
}

// markerPrefix starts the key and the value of each record that the checks write.
const markerPrefix = "marker "

func newMarker(topic string) *kgo.Record {
	value := fmt.Append(nil, markerPrefix, time.Now().UnixNano())
	return &kgo.Record{Topic: topic, Key: value, Value: value}
}

func (s *scenario) commitMarker(ctx context.Context) error {
	client := s.newClient(append(slowRetries(), kgo.TransactionalID(transactionalID))...)
	defer client.Close()
	defer context.AfterFunc(ctx, client.Close)() // A context does not interrupt an idempotent produce request.
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, newMarker(txnTopic)).FirstErr(); err != nil {
		return err
	}
	return client.EndTransaction(ctx, kgo.TryCommit)
}

// writeMarker reports whether an acks=all write of the record succeeds within the timeout.
func (s *scenario) writeMarker(ctx context.Context, marker kgo.Record) bool {
	return nil == s.retry(ctx, marker.Topic, func(ctx context.Context) error {
		client := s.newClient(slowRetries()...)
		defer client.Close()
		defer context.AfterFunc(ctx, client.Close)()
		record := marker // The client modifies it.
		return client.ProduceSync(ctx, &record).FirstErr()
	})
}

// observeTopic writes a marker to a topic while it reads the topic from the start, up to that marker.
func (s *scenario) observeTopic(ctx context.Context, topic string) observation {
	marker := newMarker(topic)
	isWritten := make(chan bool)
	go func() { isWritten <- s.writeMarker(ctx, *marker) }()
	seen := s.readTopic(ctx, topic, string(marker.Value))
	// The read may have met the damage and taken the partition offline.
	if !<-isWritten || !s.writeMarker(ctx, *newMarker(topic)) {
		seen.add(topic, defectDown)
	}
	return seen
}

func (s *scenario) readTopic(ctx context.Context, topic, marker string) observation {
	ctx, cancel := context.WithTimeout(ctx, s.opts.stepTimeout())
	defer cancel()
	client := s.newConsumer(append(slowRetries(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))...)
	defer client.Close()
	seen := observation{}
	unread := maps.Clone(s.required[topic])
	for isAtEnd := false; !isAtEnd; {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			seen.add(topic, defectStalls)
			break
		}
		for _, r := range fetches.Records() {
			switch value := string(r.Value); {
			case strings.HasPrefix(value, markerPrefix):
				isAtEnd = isAtEnd || value == marker
			case value == s.committed[topic][r.Offset]:
				delete(unread, r.Offset)
			default:
				s.t.Logf("%s has key %s at offset %d", topic, r.Key, r.Offset)
				seen.add(topic, defectWrong)
			}
		}
		if fetches.Err() != nil {
			time.Sleep(2 * time.Second) // The client would fetch a corrupt batch again immediately.
		}
	}
	for offset := range unread {
		seen[defect{topic, defectLost, fmt.Sprint(offset)}] = true
	}
	return seen
}
