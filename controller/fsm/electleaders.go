package fsm

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// uncleanElection is the ElectLeaders election type that may lose records. Type 0 is a preferred
// leader election.
const uncleanElection = 1

// electLeaders handles ElectLeaders. A null topic list selects all partitions; the response then
// omits partitions that need no election.
func (m *Machine) electLeaders(
	v View, req *kmsg.ElectLeadersRequest,
) (records []metadata.Record, _ *kmsg.ElectLeadersResponse) {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	resp.Topics = []kmsg.ElectLeadersResponseTopic{}
	elect := func(name string, t *metadata.Topic, partitions []int32) {
		topicResp := kmsg.ElectLeadersResponseTopic{
			Topic:      name,
			Partitions: make([]kmsg.ElectLeadersResponseTopicPartition, 0, len(partitions)),
		}
		for _, p := range partitions {
			change, apiErr := electLeader(v, name, t, p, req.ElectionType == uncleanElection)
			records = appendPartitionChange(records, change)
			result := kmsg.ElectLeadersResponseTopicPartition{Partition: p}
			if apiErr != nil {
				result.ErrorCode = apiErr.Code.Code
				result.ErrorMessage = apiErr.Message()
			}
			isOmitted := req.Topics == nil && result.ErrorCode == kerr.ElectionNotNeeded.Code
			if !isOmitted {
				topicResp.Partitions = append(topicResp.Partitions, result)
			}
		}
		resp.Topics = append(resp.Topics, topicResp)
	}
	for _, t := range req.Topics {
		elect(t.Topic, v.Image.TopicByName(t.Topic), t.Partitions)
	}
	if req.Topics == nil {
		for t := range sortedTopics(v.Image) {
			elect(t.Name, t, allPartitions(t))
		}
	}
	return records, resp
}

func allPartitions(t *metadata.Topic) []int32 {
	all := make([]int32, len(t.Partitions))
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

// electLeader runs one requested election. t is nil if the topic is unknown. A preferred election
// is needed unless the first replica leads. An unclean election is needed if there is no leader, or
// if the leader does not serve because it awaits a peer; it then starts a comparison of the logs.
func electLeader(
	v View, name string, t *metadata.Topic, partition int32, unclean bool,
) (*metadata.PartitionChangeRecord, *apiError) {
	switch {
	case t == nil:
		return nil, protocol.NewAPIError(kerr.UnknownTopicOrPartition, "No such topic as %s", truncateTopicName(name))
	case partition < 0 || int(partition) >= len(t.Partitions):
		return nil, protocol.NewAPIError(kerr.UnknownTopicOrPartition, "No such partition as %s-%d", name, partition)
	}

	p := &t.Partitions[partition]
	// A leader that was killed waits for another replica to confirm the end of its log.
	awaitsPeer := unclean && newEvidence(v).leaderAwaitsPeer(t, partition)
	isNeeded := p.Leader != p.Replicas[0]
	if unclean {
		isNeeded = p.Leader == metadata.NoLeader || awaitsPeer
	}
	if !isNeeded {
		return nil, protocol.NewAPIError(kerr.ElectionNotNeeded, "Leader election not needed for topic partition.")
	}

	image := v.Image // Capturing v would copy it to the heap in every call, even one that returns above.
	c := newPartitionChange(v, t, partition, func(id int32) bool { return image.IsReplicaAvailable(p, id) })
	c.election = electPreferred
	errUnavailable := protocol.NewAPIError(kerr.PreferredLeaderNotAvailable, "The preferred leader was not available.")
	if unclean {
		c.election = electUnclean
		errUnavailable = protocol.NewAPIError(
			kerr.EligibleLeadersNotAvailable, "Eligible topic partition leaders are not available.",
		)
	}

	var change *metadata.PartitionChangeRecord
	if awaitsPeer {
		change = c.startComparison()
	} else {
		change = c.buildRecord()
	}
	if change == nil {
		return nil, errUnavailable
	}
	return change, nil
}

// truncateTopicName shortens an illegally long topic name, so that error messages do not repeat it
// in full for every partition of a request.
func truncateTopicName(name string) string {
	if len(name) <= metadata.MaxTopicNameLength {
		return name
	}
	return fmt.Sprintf("%.20s...", name)
}

// maxElectionsPerBalance limits the leader changes per BalanceLeaders call, as in Kafka. Each
// change forces clients to rediscover a leader.
const maxElectionsPerBalance = 1000

// BalanceLeaders returns the records that move leadership back to in-sync preferred replicas, if
// auto.leader.rebalance.enable is set. It also elects unclean leaders for offline partitions whose
// topic allows it, because that config may have been enabled after the last in-sync replica was
// lost.
func BalanceLeaders(v View) []metadata.Record {
	return electPeriodically(v, config.Get(v.Config, config.AutoLeaderRebalanceEnable))
}

// ElectOfflineLeaders is like [BalanceLeaders], but changes only partitions that have no leader.
func ElectOfflineLeaders(v View) []metadata.Record { return electPeriodically(v, false /* preferred */) }

// electPeriodically returns up to maxElectionsPerBalance leader changes: for partitions without a
// leader and, if preferred is true, for partitions that their first replica does not lead.
func electPeriodically(v View, preferred bool) (records []metadata.Record) {
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Leader == p.Replicas[0] {
				continue
			}
			hasLeader := p.Leader != metadata.NoLeader
			if hasLeader && !preferred {
				continue
			}

			c := newPartitionChange(v, t, int32(i), func(id int32) bool { return v.Image.IsReplicaAvailable(p, id) })
			// Without a leader, the default election applies, which is unclean if the topic allows
			// it.
			if hasLeader {
				c.election = electPreferred
			}
			if r := c.buildRecord(); r != nil && r.Leader != nil {
				records = append(records, r)
			}
			if len(records) == maxElectionsPerBalance {
				return records
			}
		}
	}
	return records
}
