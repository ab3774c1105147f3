package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// MetadataQuorum is kafka-metadata-quorum.
func MetadataQuorum() *cobra.Command {
	return group("metadata-quorum", "This tool describes kraft metadata quorum status.",
		subcommand("describe", "Describe the metadata quorum info", func(f *pflag.FlagSet) {
			f.Bool("status", false, "a summary")
			f.Bool("replication", false, "how far each node is")
			f.Bool("human-readable", false, "with --replication: how long ago, instead of times")
		}, describeQuorum),
		subcommand("add-controller", "Add a controller to the KRaft controller cluster", func(f *pflag.FlagSet) {
			f.Bool("dry-run", false, "say what would be done, and do not do it")
		}, addController),
		subcommand("remove-controller", "Remove a controller from the KRaft controller cluster", func(f *pflag.FlagSet) {
			f.IntP("controller-id", "i", 0, "the controller's node id")
			f.StringP("controller-directory-id", "d", "", "the directory.id of its metadata log")
			f.Bool("dry-run", false, "say what would be done, and do not do it")
		}, removeController, "controller-id", "controller-directory-id"))
}

func describeQuorum(l *line, a *admin) error {
	switch {
	case l.count("status", "replication") == 2:
		return errors.New("Only one of --status or --replication should be specified with describe sub-command")
	case l.count("status", "replication") == 0:
		return errors.New("One of --status or --replication must be specified with describe sub-command")
	case l.has("status") && l.has("human-readable"):
		return errors.New("The option --human-readable is only supported along with --replication")
	}
	p, nodes, err := a.quorum()
	if err != nil {
		return err
	}
	if l.has("replication") {
		return printReplication(l, p)
	}
	cluster, err := a.cluster(false)
	if err != nil {
		return err
	}
	leader, last := leaderOf(p), leaderOf(p)
	for _, v := range p.CurrentVoters {
		if v.LogEndOffset < last.LogEndOffset {
			last = v
		}
	}
	behind := int64(-1)
	if leader.ReplicaID == last.ReplicaID {
		behind = 0
	} else if leader.LastCaughtUpTimestamp >= 0 && last.LastCaughtUpTimestamp >= 0 {
		behind = leader.LastCaughtUpTimestamp - last.LastCaughtUpTimestamp
	}
	l.printf("ClusterId:              %s\nLeaderId:               %d\nLeaderEpoch:            %d\nHighWatermark:          %d\n",
		cluster.ClusterID, p.LeaderID, p.LeaderEpoch, p.HighWatermark)
	l.printf("MaxFollowerLag:         %d\nMaxFollowerLagTimeMs:   %d\nCurrentVoters:          %s\nCurrentObservers:       %s\n",
		leader.LogEndOffset-last.LogEndOffset, behind, replicaStates(p.CurrentVoters, nodes), replicaStates(p.Observers, nodes))
	return nil
}

// Quorum asks who has the metadata log, and how far each of them is.
func Quorum(ctx context.Context, client *kgo.Client) (kmsg.DescribeQuorumResponseTopicPartition, error) {
	p, _, err := (&admin{Client: client, ctx: ctx}).quorum()
	return p, err
}

// quorum is who has the metadata log, and where the controllers are.
func (a *admin) quorum() (p kmsg.DescribeQuorumResponseTopicPartition, nodes []kmsg.DescribeQuorumResponseNode, err error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	topic, metadata := kmsg.NewDescribeQuorumRequestTopic(), kmsg.NewDescribeQuorumRequestTopicPartition()
	topic.Topic, topic.Partitions = "__cluster_metadata", append(topic.Partitions, metadata)
	req.Topics = append(req.Topics, topic)
	resp, err := ask[*kmsg.DescribeQuorumResponse](a, req)
	if err == nil {
		err = refusal(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return p, nil, err
	}
	p = resp.Topics[0].Partitions[0]
	return p, resp.Nodes, refusal(p.ErrorCode, p.ErrorMessage)
}

func leaderOf(p kmsg.DescribeQuorumResponseTopicPartition) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
	for _, v := range p.CurrentVoters {
		if v.ReplicaID == p.LeaderID {
			return v
		}
	}
	return kmsg.DescribeQuorumResponseTopicPartitionReplicaState{ReplicaID: p.LeaderID}
}

// replicaStates are nodes and where they listen, in Kafka's JSON.
func replicaStates(replicas []kmsg.DescribeQuorumResponseTopicPartitionReplicaState, nodes []kmsg.DescribeQuorumResponseNode) string {
	all := make([]string, len(replicas))
	for i, r := range replicas {
		text := fmt.Sprintf(`{"id": %d`, r.ReplicaID)
		if r.ReplicaDirectoryID != [16]byte{} {
			text += fmt.Sprintf(`, "directoryId": "%s"`, uuid(r.ReplicaDirectoryID))
		}
		var endpoints []string
		for _, n := range nodes {
			for _, e := range n.Listeners {
				if n.NodeID == r.ReplicaID {
					endpoints = append(endpoints, fmt.Sprintf(`"%s://%s:%d"`, e.Name, e.Host, e.Port))
				}
			}
		}
		if len(endpoints) > 0 {
			text += `, "endpoints": [` + strings.Join(endpoints, ", ") + "]"
		}
		all[i] = text + "}"
	}
	return "[" + strings.Join(all, ", ") + "]"
}

func printReplication(l *line, p kmsg.DescribeQuorumResponseTopicPartition) error {
	leader := leaderOf(p)
	rows := [][]string{{"NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"}}
	at := func(ms int64) string {
		if ms >= 0 && l.has("human-readable") {
			return fmt.Sprintf("%d ms ago", time.Since(time.UnixMilli(ms)).Milliseconds())
		}
		return fmt.Sprint(ms)
	}
	add := func(r kmsg.DescribeQuorumResponseTopicPartitionReplicaState, status string) {
		rows = append(rows, []string{
			fmt.Sprint(r.ReplicaID), uuid(r.ReplicaDirectoryID), fmt.Sprint(r.LogEndOffset), fmt.Sprint(leader.LogEndOffset - r.LogEndOffset),
			at(r.LastFetchTimestamp), at(r.LastCaughtUpTimestamp), status,
		})
	}
	add(leader, "Leader")
	for _, v := range p.CurrentVoters {
		if v.ReplicaID != leader.ReplicaID {
			add(v, "Follower")
		}
	}
	for _, o := range p.Observers {
		add(o, "Observer")
	}
	l.table(rows)
	return nil
}

// table prints columns with tabs between, as wide as their longest field.
func (l *line) table(rows [][]string) {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, field := range row {
			widths[i] = max(widths[i], len(field))
		}
	}
	for _, row := range rows {
		for i, field := range row {
			l.printf("%-*s\t", widths[i], field)
		}
		l.printf("\n")
	}
}
