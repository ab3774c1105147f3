package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ReassignPartitions is kafka-reassign-partitions.
func ReassignPartitions() *cobra.Command {
	return command("reassign-partitions", "This tool helps to move topic partitions between replicas.", func(f *pflag.FlagSet) {
		connection(f)
		f.String("bootstrap-controller", "", "the controllers to connect to instead, for --list and --cancel")
		f.Bool("verify", false, "say how far the moves of --reassignment-json-file are; when all are done, take the throttles away")
		f.Bool("generate", false, "propose an assignment, and do nothing")
		f.Bool("execute", false, "start the moves of --reassignment-json-file")
		f.Bool("cancel", false, "undo what has begun of them")
		f.Bool("list", false, "list the partitions that are moving")
		f.String("reassignment-json-file", "", `{"partitions":[{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["any","/data"]}],"version":1}; log_dirs may be left out`)
		f.String("topics-to-move-json-file", "", `{"topics":[{"topic":"t"}],"version":1}`)
		f.String("broker-list", "", "the brokers that --generate spreads the topics over: 1,2,3")
		f.Bool("disable-rack-aware", false, "--generate does not look at racks")
		f.Int64("throttle", -1, "bytes a second that brokers send and take for moves, at least 1000")
		f.Int64("replica-alter-log-dirs-throttle", -1, "bytes a second for moves between the directories of a broker")
		f.Int64("timeout", 10000, "how long to wait until moves between directories begin, in ms")
		f.Bool("additional", false, "--execute beside moves that are under way, or change their throttle")
		f.Bool("preserve-throttles", false, "leave throttles as they are")
		f.Bool("disallow-replication-factor-change", false, "refuse another number of replicas")
	}, reassign)
}

// reassignAction is what the tool does, with the options that it must and may have.
type reassignAction struct {
	name      string
	run       func(*line, *admin) error
	need, may []string
}

func reassignActions() []reassignAction {
	const file = "reassignment-json-file"
	return []reassignAction{
		{"generate", generateReassignment, []string{"topics-to-move-json-file", "broker-list"}, []string{"disable-rack-aware"}},
		{"execute", executeReassignment, []string{file}, []string{"additional", "throttle", "replica-alter-log-dirs-throttle", "timeout", "disallow-replication-factor-change"}},
		{"verify", verifyReassignment, []string{file}, []string{"preserve-throttles"}},
		{"cancel", cancelReassignment, []string{file}, []string{"preserve-throttles", "timeout", "bootstrap-controller"}},
		{"list", listReassignments, nil, []string{"bootstrap-controller"}},
	}
}

func (l *line) reassignAction() (reassignAction, error) {
	var names []string
	var chosen []reassignAction
	for _, action := range reassignActions() {
		names = append(names, "--"+action.name)
		if l.has(action.name) {
			chosen = append(chosen, action)
		}
	}
	switch {
	case len(chosen) != 1:
		return reassignAction{}, l.usage("Command must include exactly one action: %s", strings.Join(names, ", "))
	case l.count("bootstrap-server", "bootstrap-controller") == 2:
		return reassignAction{}, l.usage("Please don't specify both --bootstrap-server and --bootstrap-controller")
	case l.count("bootstrap-server", "bootstrap-controller") == 0:
		return reassignAction{}, l.usage("Please specify either --bootstrap-server or --bootstrap-controller")
	}
	action := chosen[0]
	if err := l.need(action.need...); err != nil {
		return action, err
	}
	allowed := slices.Concat(action.need, action.may, []string{action.name, "bootstrap-server", "command-config"})
	var wrong error
	l.flags.Visit(func(f *pflag.Flag) {
		if wrong == nil && !slices.Contains(allowed, f.Name) {
			wrong = l.usage("Option \"[%s]\" can't be used with action \"[%s]\"", f.Name, action.name)
		}
	})
	return action, wrong
}

func reassign(l *line) error {
	action, err := l.reassignAction()
	if err != nil {
		return err
	}
	a, err := l.adminOf(l.value("command-config"))
	if err != nil {
		return l.said(err)
	}
	defer a.close()
	return l.said(action.run(l, a))
}

// said prints an error on the output: this tool has no other place for it.
func (l *line) said(err error) error {
	if err == nil {
		return nil
	}
	if r := new(refused); errors.As(err, &r) {
		err = fmt.Errorf("Error: %w", thrown(err))
	}
	l.printf("%v\n", err)
	return errSaid
}

// failed is an error that Kafka's tool prints with a stack trace.
func failed(format string, args ...any) error { return fmt.Errorf("Error: "+format, args...) }

// moving are the partitions whose replicas change, as the controller has them; nil asks for all.
func (a *admin) moving(of []partition) (map[partition]kmsg.ListPartitionReassignmentsResponseTopicPartition, error) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	for _, p := range of {
		topic := kmsg.NewListPartitionReassignmentsRequestTopic()
		topic.Topic, topic.Partitions = p.topic, []int32{p.id}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := ask[*kmsg.ListPartitionReassignmentsResponse](a, req)
	if err != nil {
		return nil, err
	}
	found := map[partition]kmsg.ListPartitionReassignmentsResponseTopicPartition{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			found[partition{t.Topic, p.Partition}] = p
		}
	}
	return found, refusal(resp.ErrorCode, resp.ErrorMessage)
}

func listReassignments(l *line, a *admin) error {
	moving, err := a.moving(nil)
	if err != nil {
		return err
	}
	if len(moving) == 0 {
		l.printf("No partition reassignments found.\n")
		return nil
	}
	l.printf("Current partition reassignments:\n")
	for _, p := range sortedPartitions(moving) {
		m := moving[p]
		l.printf("%s: replicas: %s.", p, ids(m.Replicas, ","))
		if len(m.AddingReplicas) > 0 {
			l.printf(" adding: %s.", ids(m.AddingReplicas, ","))
		}
		if len(m.RemovingReplicas) > 0 {
			l.printf(" removing: %s.", ids(m.RemovingReplicas, ","))
		}
		l.printf("\n")
	}
	return nil
}

func sortedPartitions[V any](of map[partition]V) []partition {
	return slices.SortedFunc(maps.Keys(of), func(a, b partition) int { return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.id, b.id)) })
}

func names(of []partition) string {
	text := make([]string, len(of))
	for i, p := range of {
		text[i] = p.String()
	}
	return strings.Join(text, ",")
}

func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

func executeReassignment(l *line, a *admin) error {
	plan, err := readReassignment(l.value("reassignment-json-file"))
	if err != nil {
		return err
	}
	if err := plan.check(); err != nil {
		return err
	}
	moving, err := a.moving(nil)
	if err != nil {
		return err
	}
	if len(moving) > 0 && !l.has("additional") {
		return errors.New("Cannot execute because there is an existing partition assignment.  Use --additional to override this and " +
			"create a new partition assignment in addition to the existing one. The --additional flag can also be used to change the throttle " +
			"by resubmitting the current reassignment.")
	}
	now, err := a.placed(plan)
	if err != nil {
		return err
	}
	text, err := a.reassignmentJSON(now)
	if err != nil {
		return err
	}
	l.printf("Current partition replica assignment\n\n%s\n\nSave this to use as the --reassignment-json-file option during rollback\n", text)
	if err := throttle(l, a, plan, now, moving); err != nil {
		return err
	}
	wanted := plan.replicas()
	if refused, err := a.alterReassignments(wanted, !l.has("disallow-replication-factor-change")); err != nil || refused != "" {
		return cmp.Or(err, fmt.Errorf("Error reassigning partition(s):\n%s", refused))
	}
	l.printf("Successfully started partition reassignment%s for %s\n", plural(len(wanted)), names(sortedPartitions(wanted)))
	return l.moveDirs(a, plan.dirs())
}

// alterReassignments asks for other replicas, or with none to leave them as they were. refused has a line for each partition
// that cannot have them.
func (a *admin) alterReassignments(wanted map[partition][]int32, anyFactor bool) (refused string, err error) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis, req.AllowReplicationFactorChange = 60000, anyFactor
	for _, p := range sortedPartitions(wanted) {
		topic, asked := kmsg.NewAlterPartitionAssignmentsRequestTopic(), kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
		asked.Partition, asked.Replicas = p.id, wanted[p]
		topic.Topic, topic.Partitions = p.topic, append(topic.Partitions, asked)
		if last := len(req.Topics) - 1; last >= 0 && req.Topics[last].Topic == p.topic {
			req.Topics[last].Partitions = append(req.Topics[last].Partitions, asked)
			continue
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := ask[*kmsg.AlterPartitionAssignmentsResponse](a, req)
	if err != nil {
		return "", err
	}
	if err := refusal(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return "", err
	}
	var lines []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := refusal(p.ErrorCode, p.ErrorMessage); err != nil {
				lines = append(lines, fmt.Sprintf("%s: %v", partition{t.Topic, p.Partition}, err))
			}
		}
	}
	return strings.Join(lines, "\n"), nil
}

func verifyReassignment(l *line, a *admin) error {
	plan, err := readReassignment(l.value("reassignment-json-file"))
	if err != nil {
		return err
	}
	moving, err := a.moving(nil)
	if err != nil {
		return err
	}
	l.printf("Status of partition reassignment:\n")
	wanted := plan.replicas()
	now, err := a.replicas()
	if err != nil {
		return err
	}
	for _, p := range sortedPartitions(wanted) {
		if _, active := moving[p]; active {
			l.printf("Reassignment of partition %s is still in progress.\n", p)
		} else if slices.Equal(now[p], wanted[p]) {
			l.printf("Reassignment of partition %s is completed.\n", p)
		} else {
			l.printf("There is no active reassignment of partition %s, but replica set is %s rather than %s.\n", p, ids(now[p], ","), ids(wanted[p], ","))
		}
	}
	text, busy, err := a.dirStates(plan.dirs())
	if err != nil {
		return err
	}
	l.printf("%s\n", text)
	if len(moving) > 0 || busy || l.has("preserve-throttles") {
		return nil
	}
	return clearThrottles(l, a, plan)
}

func cancelReassignment(l *line, a *admin) error {
	plan, err := readReassignment(l.value("reassignment-json-file"))
	if err != nil {
		return err
	}
	moving, err := a.moving(sortedPartitions(plan.replicas()))
	if err != nil {
		return err
	}
	none := map[partition][]int32{}
	for p, m := range moving {
		if len(m.AddingReplicas)+len(m.RemovingReplicas) > 0 {
			none[p] = nil
		}
	}
	if len(none) == 0 {
		l.printf("None of the specified partition reassignments are active.\n")
	} else {
		if refused, err := a.alterReassignments(none, true); err != nil || refused != "" {
			return cmp.Or(err, fmt.Errorf("Error cancelling partition reassignment%s for:\n%s", plural(strings.Count(refused, "\n")+1), refused))
		}
		l.printf("Successfully cancelled partition reassignment%s for: %s\n", plural(len(none)), names(sortedPartitions(none)))
	}
	back, err := a.dirsBefore(plan.dirs())
	if err != nil {
		return err
	}
	if len(back) == 0 {
		l.printf("None of the specified partition moves are active.")
	} else if err := l.moveDirs(a, back); err != nil {
		return err
	}
	if l.has("preserve-throttles") {
		return nil
	}
	return clearThrottles(l, a, plan)
}

// moveDirs has replicas move to other directories of their brokers. One that is only just coming to its broker is asked for
// again until the time of --timeout is over.
func (l *line) moveDirs(a *admin, to map[replicaOf]string) error {
	most, _ := l.flags.GetInt64("timeout")
	for until := time.Now().Add(time.Duration(most) * time.Millisecond); len(to) > 0; {
		for _, r := range sortedReplicas(to) {
			err := a.moveDir(r, to[r])
			if refused := new(refused); errors.As(err, &refused) && refused.code == kerr.ReplicaNotAvailable.Code {
				continue
			}
			if err != nil {
				return failed("Failed to alter dir for %s: %v", r, thrown(err))
			}
			l.printf("Successfully started moving log directory to %s for replica %s-%d with broker %d \n", to[r], r.topic, r.id, r.broker)
			delete(to, r)
		}
		if len(to) > 0 && (time.Now().After(until) || !pause(a.ctx)) {
			return fmt.Errorf("Timed out before log directory move%s could be started for: %s", plural(len(to)), replicaNames(sortedReplicas(to)))
		}
	}
	return nil
}
