package kafkatools

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// dirState is in which directories a replica is. future is where it is being copied to.
type dirState struct{ current, future string }

// dirsOf asks the brokers of some replicas for their directories.
func (a *admin) dirsOf(replicas map[replicaOf]string) (map[replicaOf]dirState, error) {
	states, asked := map[replicaOf]dirState{}, map[int32]bool{}
	for r := range replicas {
		if asked[r.broker] {
			continue
		}
		asked[r.broker] = true
		resp, err := a.Broker(int(r.broker)).Request(a.ctx, kmsg.NewPtrDescribeLogDirsRequest())
		if err != nil {
			return nil, failed("broker %d does not say where its replicas are: %w", r.broker, err)
		}
		for _, dir := range resp.(*kmsg.DescribeLogDirsResponse).Dirs {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					at := replicaOf{partition{t.Topic, p.Partition}, r.broker}
					state := states[at]
					if p.IsFuture {
						state.future = dir.Dir
					} else {
						state.current = dir.Dir
					}
					states[at] = state
				}
			}
		}
	}
	return states, nil
}

// dirStates says how far replicas are that were to move to other directories. busy: one still moves.
func (a *admin) dirStates(wanted map[replicaOf]string) (text string, busy bool, err error) {
	states, err := a.dirsOf(wanted)
	if err != nil {
		return "", false, err
	}
	var lines []string
	for _, r := range sortedReplicas(wanted) {
		state, to := states[r], wanted[r]
		busy = busy || state.future != ""
		say := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
		switch {
		case state.current == "":
			say("Partition %s is not found in any live log dir on broker %d. There is likely an offline log directory on the broker.", r.partition, r.broker)
		case state.future == to:
			say("Reassignment of replica %s is still in progress.", r)
		case state.future != "":
			say("Partition %s on broker %d is being moved to log dir %s instead of %s.", r.partition, r.broker, state.future, to)
		case state.current == to:
			say("Reassignment of replica %s completed successfully.", r)
		default:
			say("Partition %s on broker %d is not being moved from log dir %s to %s.", r.partition, r.broker, state.current, to)
		}
	}
	return strings.Join(lines, "\n"), busy, nil
}

// dirsBefore are the directories from which the replicas move at the moment.
func (a *admin) dirsBefore(wanted map[replicaOf]string) (map[replicaOf]string, error) {
	states, err := a.dirsOf(wanted)
	before := map[replicaOf]string{}
	for r := range wanted {
		if states[r].future != "" {
			before[r] = states[r].current
		}
	}
	return before, err
}

func (a *admin) moveDir(r replicaOf, to string) error {
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	topic := kmsg.AlterReplicaLogDirsRequestDirTopic{Topic: r.topic, Partitions: []int32{r.id}}
	req.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{Dir: to, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{topic}}}
	resp, err := a.Broker(int(r.broker)).Request(a.ctx, req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.AlterReplicaLogDirsResponse).Topics {
		for _, p := range t.Partitions {
			if err := refusal(p.ErrorCode, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

const (
	leaderRate, followerRate         = "leader.replication.throttled.rate", "follower.replication.throttled.rate"
	dirsRate                         = "replica.alter.log.dirs.io.max.bytes.per.second"
	leaderReplicas, followerReplicas = "leader.replication.throttled.replicas", "follower.replication.throttled.replicas"
)

// throttle limits what the moves of a plan may take, by configurations of topics and brokers.
func throttle(l *line, a *admin, plan, now *reassignment, moving map[partition]kmsg.ListPartitionReassignmentsResponseTopicPartition) error {
	between, _ := l.flags.GetInt64("throttle")
	within, _ := l.flags.GetInt64("replica-alter-log-dirs-throttle")
	if between < 0 && within < 0 {
		return nil
	}
	l.printf("Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.\n")
	if between >= 0 {
		if err := a.throttleMoves(plan, now, moving, strconv.FormatInt(between, 10)); err != nil {
			return err
		}
		l.printf("The inter-broker throttle limit was set to %d B/s\n", between)
	}
	if within >= 0 {
		var changes []change
		limit := strconv.FormatInt(within, 10)
		for r := range plan.dirs() {
			changes = append(changes, change{kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(r.broker)), dirsRate, &limit})
		}
		if err := a.change(changes); err != nil {
			return err
		}
		l.printf("The replica-alter-dir throttle limit was set to %d B/s\n", within)
	}
	return nil
}

// throttleMoves names who sends and who takes: the replicas that a partition has, and those that it gets.
func (a *admin) throttleMoves(plan, now *reassignment, moving map[partition]kmsg.ListPartitionReassignmentsResponseTopicPartition, rate string) error {
	from, to := map[partition][]int32{}, map[partition][]int32{}
	for p, m := range moving {
		from[p] = slices.DeleteFunc(slices.Clone(m.Replicas), func(id int32) bool { return slices.Contains(m.AddingReplicas, id) })
		to[p] = m.AddingReplicas
	}
	for _, p := range now.Partitions {
		if from[p.name()] == nil {
			from[p.name()] = p.Replicas
		}
	}
	for _, p := range plan.Partitions {
		to[p.name()] = slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return slices.Contains(from[p.name()], id) })
	}
	brokers := map[int32]bool{}
	var changes []change
	for _, side := range []struct {
		name string
		of   map[partition][]int32
	}{{leaderReplicas, from}, {followerReplicas, to}} {
		byTopic := map[string][]string{}
		for p, replicas := range side.of {
			byTopic[p.topic] = slices.Grow(byTopic[p.topic], len(replicas))
			for _, id := range replicas {
				byTopic[p.topic] = append(byTopic[p.topic], fmt.Sprintf("%d:%d", p.id, id))
				brokers[id] = true
			}
		}
		for topic, replicas := range byTopic {
			slices.Sort(replicas)
			list := strings.Join(replicas, ",") // "" where none is added
			changes = append(changes, change{kmsg.ConfigResourceTypeTopic, topic, side.name, &list})
		}
	}
	for id := range brokers {
		for _, name := range []string{leaderRate, followerRate} {
			changes = append(changes, change{kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id)), name, &rate})
		}
	}
	return a.change(changes)
}

// clearThrottles takes all throttles of moves away, as nobody knows which brokers had one.
func clearThrottles(l *line, a *admin, plan *reassignment) error {
	cluster, err := a.cluster(false)
	if err != nil {
		return err
	}
	brokers, topics := map[int32]bool{}, map[string]bool{}
	for _, b := range cluster.Brokers {
		brokers[b.NodeID] = true
	}
	for _, p := range plan.Partitions {
		topics[p.Topic] = true
		for _, id := range p.Replicas {
			brokers[id] = true
		}
	}
	var changes []change
	all := slices.Sorted(maps.Keys(brokers))
	for _, id := range all {
		for _, name := range []string{leaderRate, followerRate, dirsRate} {
			changes = append(changes, change{kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id)), name, nil})
		}
	}
	l.printf("Clearing broker-level throttles on broker%s %s\n", plural(len(all)), ids(all, ","))
	if err := a.change(changes); err != nil {
		return err
	}
	named := slices.Sorted(maps.Keys(topics))
	changes = nil
	for _, topic := range named {
		for _, name := range []string{leaderReplicas, followerReplicas} {
			changes = append(changes, change{kmsg.ConfigResourceTypeTopic, topic, name, nil})
		}
	}
	l.printf("Clearing topic-level throttles on topic%s %s\n", plural(len(named)), strings.Join(named, ","))
	return a.change(changes)
}

// change is a configuration that is set, or deleted.
type change struct {
	kind  kmsg.ConfigResourceType
	of    string
	name  string
	value *string // nil: deleted
}

func (a *admin) change(list []change) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	places := map[[2]string]int{}
	for _, c := range list {
		config := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		config.Name, config.Op = c.name, kmsg.IncrementalAlterConfigOpDelete
		if c.value != nil {
			config.Op, config.Value = kmsg.IncrementalAlterConfigOpSet, c.value
		}
		key := [2]string{c.kind.String(), c.of}
		at, ok := places[key]
		if !ok {
			at = len(req.Resources)
			places[key] = at
			resource := kmsg.NewIncrementalAlterConfigsRequestResource()
			resource.ResourceType, resource.ResourceName = c.kind, c.of
			req.Resources = append(req.Resources, resource)
		}
		req.Resources[at].Configs = append(req.Resources[at].Configs, config)
	}
	if len(req.Resources) == 0 {
		return nil
	}
	return a.alter(req)
}
