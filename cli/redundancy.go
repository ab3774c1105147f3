package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/topics"
)

// failureDomain is a set of nodes that can fail together.
type failureDomain struct {
	name  string // Such as "node 1" or "rack a".
	nodes []int32
}

// checkRedundancy reports whether the cluster survives the loss of any one node and, if the brokers are
// in several racks, of any one rack. The results are warnings, because a cluster need not be redundant.
func (s *session) checkRedundancy(brokers []admin.Broker, report *health.Report) (results []checkResult) {
	if report.Controller < 0 && len(report.Problems) > 0 {
		return nil // The health check explains that.
	}
	voters := slices.Clone(report.Voters) // It is empty if the cluster does not name them.
	topics, minISR, err := s.describeRedundancy()
	if s.Omit("the effect of node failures", err) {
		return nil
	} else if err != nil {
		return []checkResult{{
			OK:      true,
			Message: "failed to check the effect of node failures: " + admin.ErrorMessage(err),
			Remedy:  "The principal needs Describe on the cluster and DescribeConfigs on the topics.",
		}}
	}
	if len(report.LiveBrokers)+len(report.DownBrokers) == 1 {
		return []checkResult{{
			OK:      true,
			Message: "the cluster has one broker; docs/operations/deploy.md shows how to add more",
			Remedy:  "",
		}}
	}
	nodes, racks := failureDomains(brokers, voters)
	allVoters := slices.Clone(voters)
	for i := range report.Problems {
		if p := &report.Problems[i]; p.Code == health.ControllerDown || p.Code == health.ControllerNotVoting {
			if j := slices.Index(voters, *p.Node); j >= 0 {
				voters[j] = unavailableVoter
			}
		}
	}
	restored := withFullISR(topics)
	survivor := "the cluster survives"
	if len(voters) == 0 {
		survivor = "the partitions survive"
	}
	check := func(kind string, domains []failureDomain, remedy string) {
		before := len(results)
		for _, d := range domains {
			if effects := failureEffects(d.nodes, topics, minISR, voters); len(effects) > 0 {
				message := fmt.Sprintf("if %s fails, %s", d.name, strings.Join(effects, "; "))
				advice := redundancyRemedy(remedy, effects, failureEffects(d.nodes, restored, minISR, allVoters))
				results = append(results, checkResult{OK: true, Message: message, Remedy: advice})
			}
		}
		if len(results) == before {
			results = append(results, checkResult{
				OK:      true,
				Message: survivor + " the loss of any one " + kind,
				Remedy:  "",
			})
		}
	}
	check("node", nodes, "Use three voters and replication factor 3: minikafka topic alter TOPIC "+
		"--replication-factor 3, and minikafka cluster balance for the internal topics.")
	if len(racks) > 1 {
		check("rack", racks, "Use three racks with a voter in each and replication factor 3. "+
			"minikafka cluster balance spreads the replicas.")
	}
	return append(results, checkMinISR(topics, minISR)...)
}

func sortUserTopicsFirst(all kadm.TopicDetails) []kadm.TopicDetail {
	return slices.SortedFunc(maps.Values(all), func(a, b kadm.TopicDetail) int {
		return topics.CompareUserFirst(a.Topic, b.Topic)
	})
}

// withFullISR returns a copy of topics in which all replicas are in sync.
func withFullISR(topics kadm.TopicDetails) kadm.TopicDetails {
	restored := kadm.TopicDetails{}
	for name, t := range topics {
		t.Partitions = maps.Clone(t.Partitions)
		for id, p := range t.Partitions {
			p.ISR = p.Replicas
			t.Partitions[id] = p
		}
		restored[name] = t
	}
	return restored
}

// redundancyRemedy returns the advice for the effects of a failure. onceRestored holds its effects if all
// voters and replicas were available, and layoutRemedy is the advice for those.
func redundancyRemedy(layoutRemedy string, effects, onceRestored []string) string {
	const restore = "Start the nodes that are down, and wait for their replicas to catch up."
	switch {
	case len(onceRestored) == 0:
		return restore
	case slices.Equal(effects, onceRestored):
		return layoutRemedy
	}
	return restore + " " + layoutRemedy
}

// failureDomains returns the brokers and voters, and the racks of the brokers, in order.
func failureDomains(brokers []admin.Broker, voters []int32) (nodes, racks []failureDomain) {
	ids := slices.Clone(voters)
	byRack := map[string][]int32{}
	for _, b := range brokers {
		ids = append(ids, b.ID)
		if b.Rack != nil {
			byRack[*b.Rack] = append(byRack[*b.Rack], b.ID)
		}
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		nodes = append(nodes, failureDomain{fmt.Sprint("node ", id), []int32{id}})
	}
	for _, rack := range slices.Sorted(maps.Keys(byRack)) {
		racks = append(racks, failureDomain{"rack " + rack, byRack[rack]})
	}
	return nodes, racks
}

// checkMinISR warns of the topics with three or more replicas that acknowledge a record on one of them.
func checkMinISR(topics kadm.TopicDetails, minISR map[string]int) []checkResult {
	var names []string
	for _, t := range sortUserTopicsFirst(topics) {
		if minISR[t.Topic] == 1 && len(t.Partitions[0].Replicas) >= 3 {
			names = append(names, t.Topic)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []checkResult{{
		OK: true,
		Message: fmt.Sprintf("min.insync.replicas is 1 for %s (such as %s), so acknowledged records may be on only one node",
			humanize.Count(len(names), "replicated topic"), strings.Join(names[:min(len(names), maxExamples)], ", ")),
		Remedy: "Run minikafka config set min.insync.replicas=2; the cluster-wide value overrides the properties files. " +
			"For a topic with its own value, run minikafka topic alter TOPIC -c min.insync.replicas=2.",
	}}
}

// describeRedundancy returns the topics and their min.insync.replicas.
func (s *session) describeRedundancy() (topics kadm.TopicDetails, minISR map[string]int, err error) {
	m, err := s.Metadata(s.ctx)
	if err != nil {
		return nil, nil, err
	}
	minISR, err = s.MinISRByTopic(s.ctx, m.Topics.Names())
	return m.Topics, minISR, err
}

// unavailableVoter replaces the ID of a voter that is already down.
const unavailableVoter = -1

// maxExamples is the number of topics that a warning names.
const maxExamples = 5

// affectedPartitions counts partitions, and names the first of each of a few topics.
type affectedPartitions struct {
	count     int
	examples  []string
	lastTopic string
}

func (a *affectedPartitions) add(topic string, partition int32) {
	a.count++
	if topic != a.lastTopic && len(a.examples) < maxExamples {
		a.examples = append(a.examples, fmt.Sprintf("%s-%d", topic, partition))
	}
	a.lastTopic = topic
}

func (a *affectedPartitions) describe(effect string) []string {
	if a.count == 0 {
		return nil
	}
	examples := strings.Join(a.examples, ", ")
	return []string{fmt.Sprintf("%s would %s (such as %s)", humanize.Count(a.count, "partition"), effect, examples)}
}

// failureEffects describes what stops without the given nodes. Dedicated controllers report no rack, so
// they survive the failure of any rack.
func failureEffects(
	failed []int32, topics kadm.TopicDetails, minISR map[string]int, voters []int32,
) (effects []string) {
	survivors := func(ids []int32) int {
		return len(slices.DeleteFunc(slices.Clone(ids), func(id int32) bool {
			return id == unavailableVoter || slices.Contains(failed, id)
		}))
	}
	if len(voters) > 0 && 2*survivors(voters) <= len(voters) {
		effects = append(effects, "the controller quorum loses its majority")
	}
	var offline, readOnly affectedPartitions
	for _, t := range sortUserTopicsFirst(topics) {
		for _, p := range t.Partitions.Sorted() {
			switch n := survivors(p.ISR); {
			case n == len(p.ISR):
			case n == 0:
				offline.add(t.Topic, p.Partition)
			case n < min(minISR[t.Topic], len(p.Replicas)):
				readOnly.add(t.Topic, p.Partition)
			}
		}
	}
	return slices.Concat(effects, offline.describe("be offline"), readOnly.describe("reject acks=all"))
}
