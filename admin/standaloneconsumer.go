package admin

import (
	"context"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

// recentCommitAge is the age up to which a commit shows that its client will commit again. It spans
// several of the clients' default commit intervals.
const recentCommitAge = 30 * time.Second

// checkNoStandaloneConsumer returns ErrRejected if the next commit of a consumer that is not a member would undo
// one of the changes. Only the brokers' activity shows such a consumer, so the check passes if that is unavailable.
func (c *Cluster) checkNoStandaloneConsumer(ctx context.Context, g *GroupDetail, changes []OffsetChange) error {
	if len(g.Members) > 0 { // The coordinator rejects the commits of other clients.
		return nil
	}
	snapshot, err := kclient.ReadActivity(ctx, c.raw)
	if err != nil {
		return nil //nolint:nilerr // Apache Kafka records no activity
	}
	return checkStandaloneCommits(snapshot, g.Name, changes)
}

// checkStandaloneCommits returns ErrRejected if one of the changed partitions has a recent commit without a member,
// from a connection that is still open.
func checkStandaloneCommits(s *activity.Snapshot, group string, changes []OffsetChange) error {
	type partition struct {
		topic  string
		number int32
	}
	committers := map[partition]string{}
	for i := range s.Events {
		e := &s.Events[i]
		isCommit := e.Kind == activity.Committed && e.Group == group && !e.IsStale
		isStandalone := e.Member == "" && !activity.IsAdministrator(e.Client.ID)
		isRecent := s.Now.Sub(e.Last) < recentCommitAge
		if isCommit && isStandalone && isRecent && e.IsOpen {
			committers[partition{e.Topic, e.Partition}] = e.Client.ID
		}
	}
	for _, change := range changes {
		if client, ok := committers[partition{change.Topic, change.Partition}]; ok {
			return Errorf(ErrRejected, "client %s of group %s assigns %s-%d itself, and its next commit would undo "+
				"the change; stop it first",
				humanize.Name(client), humanize.Name(group), change.Topic, change.Partition)
		}
	}
	return nil
}
