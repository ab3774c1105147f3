package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
)

// checkRackFailures returns a warning for each rack whose failure would stop part of the cluster. It
// returns nothing unless the brokers are in several racks.
func (s *session) checkRackFailures(brokers []admin.Broker) (results []checkResult) {
	racks := map[string][]int32{}
	for _, b := range brokers {
		if b.Rack != nil {
			racks[*b.Rack] = append(racks[*b.Rack], b.ID)
		}
	}
	if len(racks) < 2 {
		return nil
	}
	topics, minISR, voters, err := s.describeRedundancy()
	if err != nil {
		return []checkResult{{true, "failed to check the effect of rack failures: " + admin.ErrorMessage(err),
			"The principal needs Describe on the cluster and DescribeConfigs on the topics."}}
	}
	for _, rack := range slices.Sorted(maps.Keys(racks)) {
		if effects := rackFailureEffects(racks[rack], topics, minISR, voters); len(effects) > 0 {
			results = append(results,
				checkResult{true, fmt.Sprintf("if rack %s fails, %s", rack, strings.Join(effects, "; ")),
					"Use three racks with a voter in each and replication factor 3. minikafka cluster balance spreads the replicas."})
		} else {
			results = append(results, checkResult{
				true, fmt.Sprintf("all partitions remain writable if rack %s fails", rack), "",
			})
		}
	}
	return results
}

// describeRedundancy returns the topics, their min.insync.replicas, and the IDs of the voters.
func (s *session) describeRedundancy() (topics kadm.TopicDetails, minISR map[string]int, voters []int32, err error) {
	m, err := s.Metadata(s.ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	if minISR, err = s.MinISRByTopic(s.ctx, m.Topics.Names()); err != nil {
		return nil, nil, nil, err
	}
	quorum, err := s.DescribeQuorum(s.ctx)
	for _, v := range quorum.CurrentVoters {
		voters = append(voters, v.ReplicaID)
	}
	return m.Topics, minISR, voters, err
}

// rackFailureEffects describes what stops without the given brokers. Dedicated controllers report no
// rack, so they count as survivors.
func rackFailureEffects(
	failed []int32, topics kadm.TopicDetails, minISR map[string]int, voters []int32,
) (effects []string) {
	survivors := func(ids []int32) int {
		return len(slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(failed, id) }))
	}
	if len(voters) > 0 && 2*survivors(voters) <= len(voters) {
		effects = append(effects, "the controller quorum loses its majority")
	}
	var offline, readOnly []string
	for _, t := range topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			switch n, name := survivors(p.ISR), fmt.Sprintf("%s-%d", t.Topic, p.Partition); {
			case n == len(p.ISR):
			case n == 0:
				offline = append(offline, name)
			case n < min(minISR[t.Topic], len(p.Replicas)):
				readOnly = append(readOnly, name)
			}
		}
	}
	if len(offline) > 0 {
		effects = append(effects, fmt.Sprintf("%s would be offline (such as %s)",
			pluralize(len(offline), "partition"), offline[0]))
	}
	if len(readOnly) > 0 {
		effects = append(effects, fmt.Sprintf("%s would reject acks=all (such as %s)",
			pluralize(len(readOnly), "partition"), readOnly[0]))
	}
	return effects
}
