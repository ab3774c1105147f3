package kafkatools

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// anyDir stands for the directory that the broker chooses.
const anyDir = "any"

// assigned is where a partition is, or is to be; in the order of Kafka's JSON.
type assigned struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Replicas  []int32  `json:"replicas"`
	LogDirs   []string `json:"log_dirs"`
}

func (p assigned) name() partition { return partition{p.Topic, p.Partition} }

// reassignment is a file of --reassignment-json-file.
type reassignment struct {
	Version    int        `json:"version"`
	Partitions []assigned `json:"partitions"`
}

// replicaOf is a partition's replica on a broker.
type replicaOf struct {
	partition
	broker int32
}

func (r replicaOf) String() string { return fmt.Sprintf("%s-%d", r.partition, r.broker) }

func sortedReplicas(of map[replicaOf]string) []replicaOf {
	return slices.SortedFunc(maps.Keys(of), func(a, b replicaOf) int {
		return cmp.Or(cmp.Compare(a.broker, b.broker), cmp.Compare(a.topic, b.topic), cmp.Compare(a.id, b.id))
	})
}

func replicaNames(of []replicaOf) string {
	text := make([]string, len(of))
	for i, r := range of {
		text[i] = r.String()
	}
	return strings.Join(text, ",")
}

// readJSON reads a file of version 1 into a struct whose version is 1 where the file has none.
func readJSON(file string, into any, version *int) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	*version = 1
	if err := json.Unmarshal(text, into); err != nil {
		return failed("The input string is not a valid JSON\n%s: %w", file, err)
	}
	if *version != 1 {
		return failed("Not supported version field value %d", *version)
	}
	return nil
}

func readReassignment(file string) (*reassignment, error) {
	plan := &reassignment{}
	if err := readJSON(file, plan, &plan.Version); err != nil {
		return nil, err
	}
	for _, p := range plan.Partitions {
		if p.LogDirs != nil && len(p.LogDirs) != len(p.Replicas) {
			return nil, failed("Size of replicas list [%s] is different from size of log dirs list [%s] for partition %s",
				ids(p.Replicas, ", "), strings.Join(p.LogDirs, ", "), p.name())
		}
	}
	return plan, nil
}

// check is what --execute wants of a plan.
func (plan *reassignment) check() error {
	seen := map[partition]bool{}
	for _, p := range plan.Partitions {
		twice := map[int32]bool{}
		for i, id := range p.Replicas {
			twice[id] = twice[id] || slices.Contains(p.Replicas[:i], id)
		}
		maps.DeleteFunc(twice, func(_ int32, is bool) bool { return !is })
		switch {
		case len(p.Replicas) == 0:
			return failed("Partition replica list cannot be empty")
		case seen[p.name()]:
			return failed("Partition reassignment contains duplicate topic partitions: %s", p.name())
		case len(twice) > 0:
			return failed("Partition replica lists may not contain duplicate entries: %s contains multiple entries for %s",
				p.name(), ids(slices.Sorted(maps.Keys(twice)), ","))
		}
		seen[p.name()] = true
	}
	if len(seen) == 0 {
		return failed("Partition reassignment list cannot be empty")
	}
	return nil
}

func (plan *reassignment) replicas() map[partition][]int32 {
	all := map[partition][]int32{}
	for _, p := range plan.Partitions {
		all[p.name()] = p.Replicas
	}
	return all
}

// dirs are the directories that the plan names.
func (plan *reassignment) dirs() map[replicaOf]string {
	all := map[replicaOf]string{}
	for _, p := range plan.Partitions {
		for i, dir := range p.LogDirs {
			if dir != anyDir {
				all[replicaOf{p.name(), p.Replicas[i]}] = dir
			}
		}
	}
	return all
}

// placed are the plan's partitions with the replicas that they have now.
func (a *admin) placed(plan *reassignment) (*reassignment, error) {
	cluster, err := a.cluster(false)
	if err != nil {
		return nil, err
	}
	now := &reassignment{Version: 1}
	for _, p := range plan.Partitions {
		for _, id := range p.Replicas {
			if !slices.ContainsFunc(cluster.Brokers, func(b kmsg.DescribeClusterResponseBroker) bool { return b.NodeID == id }) {
				return nil, failed("Unknown broker id %d", id)
			}
		}
	}
	replicas, err := a.replicas()
	if err != nil {
		return nil, err
	}
	for _, p := range plan.Partitions {
		if replicas[p.name()] == nil {
			return nil, &refused{kerr.UnknownTopicOrPartition.Code, fmt.Sprintf("Unable to find partition: %s", p.name())}
		}
		now.Partitions = append(now.Partitions, assigned{Topic: p.Topic, Partition: p.Partition, Replicas: replicas[p.name()]})
	}
	return now, nil
}

// replicas are those of all partitions.
func (a *admin) replicas() (map[partition][]int32, error) {
	topics, err := a.topics()
	all := map[partition][]int32{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			all[partition{*t.Topic, p.Partition}] = p.Replicas
		}
	}
	return all, err
}

// reassignmentJSON is an assignment as a file, with the directories in which the replicas are.
func (a *admin) reassignmentJSON(of *reassignment) (string, error) {
	replicas := map[replicaOf]string{}
	for _, p := range of.Partitions {
		for _, id := range p.Replicas {
			replicas[replicaOf{p.name(), id}] = ""
		}
	}
	states, err := a.dirsOf(replicas)
	if err != nil {
		return "", err
	}
	for i := range of.Partitions {
		p := &of.Partitions[i]
		for _, id := range p.Replicas {
			p.LogDirs = append(p.LogDirs, cmp.Or(states[replicaOf{p.name(), id}].current, anyDir))
		}
	}
	return of.json()
}

func (plan *reassignment) json() (string, error) {
	slices.SortFunc(plan.Partitions, func(a, b assigned) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	text, err := json.Marshal(plan)
	return string(text), err
}

// generateReassignment proposes for each topic what a new topic would get on these brokers.
func generateReassignment(l *line, a *admin) error {
	var to struct {
		Version int `json:"version"`
		Topics  []struct {
			Topic string `json:"topic"`
		} `json:"topics"`
	}
	if err := readJSON(l.value("topics-to-move-json-file"), &to, &to.Version); err != nil {
		return err
	}
	brokers, err := l.brokersToUse(a)
	if err != nil {
		return err
	}
	topics, err := a.topics()
	if err != nil {
		return err
	}
	now, proposed := &reassignment{Version: 1}, &reassignment{Version: 1}
	for i, t := range to.Topics {
		if slices.ContainsFunc(to.Topics[:i], func(other struct {
			Topic string `json:"topic"`
		}) bool {
			return other == t
		}) {
			return failed("List of topics to reassign contains duplicate entries: [%s]", t.Topic)
		}
		at := slices.IndexFunc(topics, func(found kmsg.MetadataResponseTopic) bool { return *found.Topic == t.Topic })
		if at < 0 {
			return &refused{kerr.UnknownTopicOrPartition.Code, fmt.Sprintf("Topic %s not found.", t.Topic)}
		}
		factor := len(topics[at].Partitions[0].Replicas)
		if factor > len(brokers) {
			return failed("The target replication factor of %d cannot be reached because only %d broker(s) are registered.", factor, len(brokers))
		}
		start := rand.IntN(len(brokers)) //nolint:gosec // no secret
		for _, p := range topics[at].Partitions {
			now.Partitions = append(now.Partitions, assigned{Topic: t.Topic, Partition: p.Partition, Replicas: p.Replicas})
			proposed.Partitions = append(proposed.Partitions, assigned{
				Topic: t.Topic, Partition: p.Partition, Replicas: spread(brokers, start+int(p.Partition), factor), LogDirs: slices.Repeat([]string{anyDir}, factor),
			})
		}
	}
	before, err := a.reassignmentJSON(now)
	if err != nil {
		return err
	}
	after, err := proposed.json()
	l.printf("Current partition replica assignment\n%s\n\nProposed partition reassignment configuration\n%s\n", before, after)
	return err
}

// brokersToUse are those of --broker-list, one rack after the other in turn.
func (l *line) brokersToUse(a *admin) (brokers []kmsg.DescribeClusterResponseBroker, err error) {
	var wanted []int32
	for _, text := range strings.Split(l.value("broker-list"), ",") {
		id, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("For input string: %q\n--broker-list is broker ids with commas between: 1,2,3", text)
		}
		if slices.Contains(wanted, int32(id)) {
			return nil, failed("Broker list contains duplicate entries: [%d]", id)
		}
		wanted = append(wanted, int32(id))
	}
	cluster, err := a.cluster(false)
	if err != nil {
		return nil, err
	}
	inRack, rackless := map[string]int{}, 0
	turn := map[int32]int{} // how many of its rack come before it
	for _, b := range cluster.Brokers {
		if !slices.Contains(wanted, b.NodeID) {
			continue
		}
		if l.has("disable-rack-aware") {
			b.Rack = nil
		}
		rack := ""
		if b.Rack == nil {
			rackless++
		} else {
			rack = *b.Rack
		}
		turn[b.NodeID] = inRack[rack]
		inRack[rack]++
		brokers = append(brokers, b)
	}
	if rackless != 0 && rackless != len(brokers) {
		return nil, failed("Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment without rack information.")
	}
	if rackless == 0 {
		slices.SortStableFunc(brokers, func(a, b kmsg.DescribeClusterResponseBroker) int { return cmp.Compare(turn[a.NodeID], turn[b.NodeID]) })
	}
	return brokers, nil
}

// spread are the replicas of a partition: from a broker on around the ring, a rack that has one already last.
func spread(brokers []kmsg.DescribeClusterResponseBroker, start, factor int) []int32 {
	racks := map[string]bool{}
	var fresh, again []int32
	for i := range brokers {
		b := brokers[(start+i)%len(brokers)]
		if b.Rack != nil && racks[*b.Rack] {
			again = append(again, b.NodeID)
			continue
		}
		if b.Rack != nil {
			racks[*b.Rack] = true
		}
		fresh = append(fresh, b.NodeID)
	}
	return append(fresh, again...)[:factor]
}
