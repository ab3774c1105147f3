package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ConsumerGroups is kafka-consumer-groups.
func ConsumerGroups() *cobra.Command {
	return command("consumer-groups", "This tool helps to list, describe, delete and manage the offsets of consumer groups.", func(f *pflag.FlagSet) {
		connection(f)
		f.Bool("list", false, "list groups")
		f.Bool("describe", false, "show offsets and lag, or --members, or --state")
		f.Bool("delete", false, "delete groups without members")
		f.Bool("reset-offsets", false, "show where a group would go on, or with --execute change it: --to-earliest and others say where")
		f.Bool("delete-offsets", false, "forget a group's offsets of topics")
		f.String("validate-regex", "", "say whether this is a regular expression")
		f.StringArray("group", nil, "the group; may be there several times")
		f.Bool("all-groups", false, "all groups")
		f.StringArray("topic", nil, "a topic, or topic:0,1,2 for some partitions; may be there several times")
		f.Bool("all-topics", false, "all topics that the group has offsets of")
		f.Int("timeout", 30000, "has no effect here; see default.api.timeout.ms")
		f.Bool("members", false, "describe the members")
		f.Bool("offsets", false, "describe the offsets, as without it")
		f.Bool("verbose", false, "describe more")
		optional(f, "state", "describe, or list, states; with --list also a list of states to choose")
		optional(f, "type", "list types; with a value, groups of these types: classic, consumer")
		f.Bool("dry-run", false, "change nothing")
		f.Bool("execute", false, "change it")
		f.Bool("export", false, "print as CSV")
		f.Int64("to-offset", 0, "this offset")
		f.Int64("shift-by", 0, "so many records on, or with - back")
		f.String("to-datetime", "", "the first record since then: YYYY-MM-DDThh:mm:ss.sss")
		f.String("by-duration", "", "the first record of the last time: PnDTnHnMnS")
		f.Bool("to-earliest", false, "the earliest record")
		f.Bool("to-latest", false, "the end")
		f.Bool("to-current", false, "where the group is")
		f.String("from-file", "", "what --export has printed")
	}, runConsumerGroups)
}

// positions are the options that say where a group is to go on.
func positions() []string {
	return []string{"to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "shift-by", "from-file"}
}

func runConsumerGroups(l *line) error {
	if err := checkConsumerGroups(l); err != nil {
		return err
	}
	if l.has("validate-regex") {
		if _, err := regexp.Compile(l.value("validate-regex")); err != nil {
			l.printf("The regular expression `%s` is invalid: %v.\n", l.value("validate-regex"), err)
			return nil
		}
		l.printf("The regular expression `%s` is valid.\n", l.value("validate-regex"))
		return nil
	}
	a, err := l.admin()
	if err != nil {
		return err
	}
	defer a.close()
	run := map[string]func(*line, *admin) error{
		"list": listGroups, "describe": describeGroups, "delete": deleteGroups, "reset-offsets": resetOffsets, "delete-offsets": deleteOffsets,
	}
	for action, do := range run {
		if l.has(action) {
			err = do(l, a)
		}
	}
	if wrong := new(misuse); err == nil || errors.As(err, &wrong) {
		return err
	}
	l.printf("\nError: Executing consumer group command failed due to %v\n", err)
	return nil // Kafka's status is 0, too
}

func checkConsumerGroups(l *line) error {
	if !l.has("validate-regex") {
		if err := l.need("bootstrap-server"); err != nil {
			return err
		}
	}
	scope := l.count("group", "all-groups")
	for _, action := range []string{"describe", "delete", "reset-offsets"} {
		if l.has(action) && scope == 0 {
			return l.usage("Option [%s] takes one of these options: [all-groups], [group]", action)
		}
	}
	switch {
	case l.has("describe") && l.count("members", "offsets", "state") > 1:
		return l.usage("Option [describe] takes at most one of these options: [members], [offsets], [state]")
	case l.has("describe") && l.value("state") != "":
		return l.usage("Option [describe] does not take a value for [state]")
	case l.has("delete") && l.has("topic"):
		return l.usage("The consumer does not support topic-specific offset deletion from a consumer group.")
	case l.has("delete-offsets") && l.count("group", "topic") < 2:
		return l.usage("Option [delete-offsets] takes the following options: [topic], [group]")
	}
	if l.has("reset-offsets") {
		if l.count("dry-run", "execute") == 2 {
			return l.usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
		}
		if l.count("dry-run", "execute") == 0 {
			l.complain("WARN: No action will be performed as the --execute option is missing. Give --dry-run or --execute.\n")
		}
		for _, p := range positions() {
			if err := l.forbid(p, slices.DeleteFunc(positions(), func(other string) bool { return other == p })...); err != nil {
				return err
			}
		}
	}
	if err := l.forbid("group", "all-groups", "list"); err != nil {
		return err
	}
	if l.count("list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex") != 1 {
		return l.usage("Command must include exactly one action: --list, --describe, --delete, --reset-offsets, --delete-offsets, --validate-regex")
	}
	return nil
}

// consumerGroups are the groups of consumers, sorted.
func (a *admin) consumerGroups(states, types []string) ([]kmsg.ListGroupsResponseGroup, error) {
	req := kmsg.NewPtrListGroupsRequest()
	req.StatesFilter, req.TypesFilter = states, types
	resp, err := ask[*kmsg.ListGroupsResponse](a, req)
	if err != nil {
		return nil, err
	}
	if err := refusal(resp.ErrorCode, nil); err != nil {
		return nil, thrown(err)
	}
	groups := slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return g.ProtocolType != "consumer" && g.ProtocolType != "" })
	slices.SortFunc(groups, func(a, b kmsg.ListGroupsResponseGroup) int { return cmp.Compare(a.Group, b.Group) })
	return groups, nil
}

// chosen finds the names that a comma-separated list has, whatever their case.
func chosen(text, what string, known []string) ([]string, error) {
	var list []string
	for name := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		i := slices.IndexFunc(known, func(k string) bool { return strings.EqualFold(k, strings.TrimSpace(name)) })
		if i < 0 {
			return nil, fmt.Errorf("Invalid %s list '%s'. Valid %ss are: %s", what, text, what, strings.Join(known, ", "))
		}
		list = append(list, known[i])
	}
	return list, nil
}

func listGroups(l *line, a *admin) error {
	states, err := chosen(l.value("state"), "state", []string{"PreparingRebalance", "Stable", "Assigning", "Empty", "Reconciling", "CompletingRebalance", "Dead"})
	if err != nil {
		return l.usage("%v", err)
	}
	types, err := chosen(l.value("type"), "types", []string{"Classic", "Consumer"})
	if err != nil {
		return l.usage("%v", err)
	}
	if len(types) == 0 {
		types = []string{"Classic", "Consumer"}
	}
	groups, err := a.consumerGroups(states, types)
	if err != nil {
		return err
	}
	if l.count("state", "type") == 0 {
		for _, g := range groups {
			l.printf("%s\n", g.Group)
		}
		return nil
	}
	width := 15
	for _, g := range groups {
		width = max(width, len(g.Group))
	}
	row := func(group, kind, state string) {
		l.printf("%-*s", width+10, group)
		if l.has("type") {
			l.printf(" %-20s", kind)
		}
		if l.has("state") {
			l.printf(" %-20s", state)
		}
		l.printf("\n")
	}
	row("GROUP", "TYPE", "STATE")
	for _, g := range groups {
		row(g.Group, capital(g.GroupType), g.GroupState)
	}
	return nil
}

func capital(word string) string {
	return strings.ToUpper(word[:min(1, len(word))]) + word[min(1, len(word)):]
}

// groupNames are the groups that the options choose.
func groupNames(l *line, a *admin) ([]string, error) {
	if !l.has("all-groups") {
		return slices.Compact(slices.Sorted(slices.Values(l.values("group")))), nil
	}
	groups, err := a.consumerGroups(nil, []string{"Classic", "Consumer"})
	names := make([]string, len(groups))
	for i, g := range groups {
		names[i] = g.Group
	}
	return names, err
}

func deleteGroups(l *line, a *admin) error {
	names, err := groupNames(l, a)
	if err != nil || len(names) == 0 {
		return err
	}
	req := kmsg.NewPtrDeleteGroupsRequest()
	req.Groups = names
	resp, err := ask[*kmsg.DeleteGroupsResponse](a, req)
	if err != nil {
		return err
	}
	var deleted, failed []string
	for _, g := range resp.Groups {
		if err := refusal(g.ErrorCode, nil); err != nil {
			failed = append(failed, fmt.Sprintf("* Group '%s' could not be deleted due to: %v\n", g.Group, thrown(err)))
		} else {
			deleted = append(deleted, "'"+g.Group+"'")
		}
	}
	slices.Sort(deleted)
	if len(failed) == 0 {
		l.printf("Deletion of requested consumer groups (%s) was successful.\n", strings.Join(deleted, ", "))
		return nil
	}
	l.printf("\nError: Deletion of some consumer groups failed:\n%s", strings.Join(failed, ""))
	if len(deleted) > 0 {
		l.printf("\nThese consumer groups were deleted successfully: %s\n", strings.Join(deleted, ", "))
	}
	return nil
}

func deleteOffsets(l *line, a *admin) error {
	found, missing, err := a.partitionsOf(l.values("topic"))
	if err != nil {
		return l.usage("%v", err)
	}
	req := kmsg.NewPtrOffsetDeleteRequest()
	req.Group = l.values("group")[0]
	for _, p := range found {
		rp := kmsg.NewOffsetDeleteRequestTopicPartition()
		rp.Partition = p.id
		rt := kmsg.NewOffsetDeleteRequestTopic()
		rt.Topic, rt.Partitions = p.topic, append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
	}
	resp, err := ask[*kmsg.OffsetDeleteResponse](a, req)
	if err != nil {
		return err
	}
	whole := refusal(resp.ErrorCode, nil)
	results := map[partition]error{}
	for _, p := range found {
		results[p] = whole
	}
	partly := false
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			results[partition{t.Topic, p.Partition}] = cmp.Or(whole, refusal(p.ErrorCode, nil))
			partly = partly || p.ErrorCode != 0
		}
	}
	switch {
	case whole != nil:
		l.printf("\nError: %v\n", whole)
	case partly:
		l.printf("\nError: Encountered some partition-level error, see the follow-up details.\n")
	default:
		l.printf("Request succeeded for deleting offsets from group %s.\n", req.Group)
	}
	printDeleted(l, results, missing)
	return nil
}

func printDeleted(l *line, results map[partition]error, missing []string) {
	for _, topic := range missing {
		results[partition{topic, -1}] = refusal(unknownTopic, nil)
	}
	width := 15
	all := make([]partition, 0, len(results))
	for p := range results {
		all, width = append(all, p), max(width, len(p.topic))
	}
	slices.SortFunc(all, func(a, b partition) int { return cmp.Compare(fmt.Sprint(a.topic, a.id), fmt.Sprint(b.topic, b.id)) })
	l.printf("\n%-*s %-10s %-15s", width, "TOPIC", "PARTITION", "STATUS")
	for _, p := range all {
		id, status := fmt.Sprint(p.id), "Successful"
		if p.id < 0 {
			id = "-"
		}
		if results[p] != nil {
			status = "Error: " + thrown(results[p]).Error()
		}
		l.printf("\n%-*s %-10s %-15s", width, p.topic, id, status)
	}
	l.printf("\n")
}
