package fsm

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

// uncleanElection is ElectLeaders' type of an election in which records may be lost; the other is 0, preferred.
const uncleanElection = 1

// electLeaders elects leaders for the partitions that are named, or for all. Of all, those that need no election are not
// in the answer.
func (m *Machine) electLeaders(v View, req *kmsg.ElectLeadersRequest) (records []metadata.Record, _ *kmsg.ElectLeadersResponse) {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	resp.Topics = []kmsg.ElectLeadersResponseTopic{}
	elect := func(name string, t *metadata.Topic, partitions []int32) {
		answers := kmsg.ElectLeadersResponseTopic{Topic: name, Partitions: []kmsg.ElectLeadersResponseTopicPartition{}}
		for _, p := range partitions {
			change, refused := electLeader(v, name, t, p, req.ElectionType == uncleanElection)
			records = appendChange(records, change)
			answer := kmsg.ElectLeadersResponseTopicPartition{Partition: p}
			if refused != nil {
				answer.ErrorCode, answer.ErrorMessage = refused.Code.Code, refused.Message()
			}
			if req.Topics != nil || answer.ErrorCode != kerr.ElectionNotNeeded.Code {
				answers.Partitions = append(answers.Partitions, answer)
			}
		}
		resp.Topics = append(resp.Topics, answers)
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

func electLeader(v View, name string, t *metadata.Topic, partition int32, unclean bool) (*metadata.PartitionChangeRecord, *refusal) {
	switch {
	case t == nil:
		return nil, protocol.Refuse(kerr.UnknownTopicOrPartition, "No such topic as %s", shortened(name))
	case partition < 0 || int(partition) >= len(t.Partitions):
		return nil, protocol.Refuse(kerr.UnknownTopicOrPartition, "No such partition as %s-%d", name, partition)
	}
	p := &t.Partitions[partition]
	if unclean && p.Leader != metadata.NoLeader || !unclean && p.Leader == p.Replicas[0] {
		return nil, protocol.Refuse(kerr.ElectionNotNeeded, "Leader election not needed for topic partition.")
	}
	c := changeOf(v, t, partition, func(id int32) bool { return canLead(v.Image, p, id) })
	c.electing = electPreferred
	nobody := protocol.Refuse(kerr.PreferredLeaderNotAvailable, "The preferred leader was not available.")
	if unclean {
		c.electing = electUnclean
		nobody = protocol.Refuse(kerr.EligibleLeadersNotAvailable, "Eligible topic partition leaders are not available.")
	}
	if change := c.record(); change != nil {
		return change, nil
	}
	return nil, nobody
}

// shortened is a name for a message that each partition of a request gets: of one that no topic can have, only the beginning.
func shortened(name string) string {
	if len(name) <= metadata.MaxTopicNameLength {
		return name
	}
	return fmt.Sprintf("%.20s...", name)
}

// maxBalanced is how many partitions get another leader at once, Kafka's number: clients look for each of them anew.
const maxBalanced = 1000

// balance gives partitions back to their preferred leaders where these are in sync, and an unclean leader to those without
// any whose topic allows it: that may have been set after the last replica in sync was lost.
func BalanceLeaders(v View) (records []metadata.Record) {
	preferred := config.Get(v.Config, config.AutoLeaderRebalanceEnable)
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Leader == p.Replicas[0] || p.Leader != metadata.NoLeader && !preferred {
				continue
			}
			c := changeOf(v, t, int32(i), func(id int32) bool { return canLead(v.Image, p, id) })
			if p.Leader != metadata.NoLeader {
				c.electing = electPreferred
			}
			if r := c.record(); r != nil && r.Leader != nil {
				records = append(records, r)
			}
			if len(records) == maxBalanced {
				return records
			}
		}
	}
	return records
}
