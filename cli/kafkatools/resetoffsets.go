package kafkatools

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

const unknownTopic = 3 // UNKNOWN_TOPIC_OR_PARTITION

// partitionsOf reads topic, or topic:0,1. missing are topics that do not exist.
func (a *admin) partitionsOf(arguments []string) (found []partition, missing []string, err error) {
	topics, err := a.topics()
	if err != nil {
		return nil, nil, err
	}
	for _, argument := range arguments {
		topic, list, some := strings.Cut(argument, ":")
		for id := range strings.SplitSeq(list, ",") {
			n, err := strconv.ParseInt(id, 10, 32)
			if some && err != nil {
				return nil, nil, fmt.Errorf("Invalid partition '%s' specified in topic arg '%s''", id, argument)
			}
			if some {
				found = append(found, partition{topic, int32(n)})
			}
		}
		exists := false
		for _, t := range topics {
			if *t.Topic != topic {
				continue
			}
			exists = true
			for _, p := range t.Partitions {
				if !some {
					found = append(found, partition{topic, p.Partition})
				}
			}
		}
		if !exists {
			missing = append(missing, topic)
		}
	}
	return found, missing, nil
}

func resetOffsets(l *line, a *admin) error {
	names, err := groupNames(l, a)
	if err != nil {
		return err
	}
	plans := map[string]map[partition]int64{}
	for _, name := range names {
		g, err := a.describeGroup(name)
		if r := new(refused); errors.As(err, &r) && r.code == kerr.GroupIDNotFound.Code {
			g, err = &consumerGroup{state: "Dead"}, nil
		}
		if err != nil {
			return err
		}
		if g.state != "Empty" && g.state != "Dead" {
			l.printf("\nError: Assignments can only be reset if the group '%s' is inactive, but the current state is %s.\n", name, g.state)
			plans[name] = nil
			continue
		}
		plan, err := a.plan(l, name)
		if err != nil {
			return err
		}
		if l.has("execute") && len(plan) > 0 {
			if err := a.commit(name, plan); err != nil {
				return err
			}
		}
		plans[name] = plan
	}
	printPlans(l, plans)
	return nil
}

func printPlans(l *line, plans map[string]map[partition]int64) {
	group, topic := 15, 15
	for name, plan := range plans {
		group = max(group, len(name))
		for p := range plan {
			topic = max(topic, len(p.topic))
		}
	}
	if !l.has("export") && len(plans) > 0 {
		l.printf("\n%-*s %-*s %-10s %s", group, "GROUP", topic, "TOPIC", "PARTITION", "NEW-OFFSET")
	}
	for _, name := range slices.Sorted(maps.Keys(plans)) {
		for _, p := range slices.SortedFunc(maps.Keys(plans[name]), comparePartitions) {
			switch offset := plans[name][p]; {
			case !l.has("export"):
				l.printf("\n%-*s %-*s %-10d %d", group, name, topic, p.topic, p.id, offset)
			case len(l.values("group")) == 1:
				l.printf("%s,%d,%d\n", p.topic, p.id, offset)
			default:
				l.printf("%s,%s,%d,%d\n", name, p.topic, p.id, offset)
			}
		}
	}
	l.printf("\n")
}

// commit sets a group's offsets.
func (a *admin) commit(group string, plan map[partition]int64) error {
	offsets := kadm.Offsets{}
	for p, at := range plan {
		offsets.AddOffset(p.topic, p.id, at, -1)
	}
	answers, err := kadm.NewClient(a.Client).CommitOffsets(a.ctx, group, offsets)
	if err != nil {
		return err
	}
	return answers.Error()
}

// scope are the partitions whose offsets are to change.
func (a *admin) scope(l *line, committed map[partition]kadm.Offset) ([]partition, error) {
	switch {
	case l.has("all-topics"):
		return slices.SortedFunc(maps.Keys(committed), comparePartitions), nil
	case !l.has("topic") && l.has("from-file"):
		return nil, nil
	case !l.has("topic"):
		return nil, l.usage("One of the reset scopes should be defined: --all-topics, --topic.")
	}
	found, missing, err := a.partitionsOf(l.values("topic"))
	switch {
	case err != nil:
		return nil, l.usage("%v", err)
	case len(missing) > 0:
		return nil, refusal(unknownTopic, nil)
	}
	topics, err := a.topics()
	if err != nil {
		return nil, err
	}
	var absent []string
	for _, p := range found {
		for _, t := range topics {
			if *t.Topic == p.topic && int(p.id) >= len(t.Partitions) {
				absent = append(absent, p.String())
			}
		}
	}
	if len(absent) > 0 {
		return nil, fmt.Errorf(`The partitions "%s" do not exist`, strings.Join(absent, ","))
	}
	return found, nil
}

// plan is where the options have a group go on.
func (a *admin) plan(l *line, group string) (map[partition]int64, error) {
	committed, err := a.committed(group)
	if err != nil {
		return nil, err
	}
	partitions, err := a.scope(l, committed)
	if err != nil {
		return nil, err
	}
	plan := map[partition]int64{}
	switch {
	case l.has("to-earliest"):
		return a.sure(partitions, -2)
	case l.has("to-latest"):
		return a.sure(partitions, -1)
	case l.has("to-datetime"), l.has("by-duration"):
		since, err := l.since()
		if err != nil {
			return nil, err
		}
		return a.since(l, partitions, since)
	case l.has("to-current"):
		ends, err := a.sure(partitions, -1)
		for p := range ends {
			if offset, ok := committed[p]; ok {
				ends[p] = offset.At
			}
		}
		return ends, err
	case l.has("to-offset"):
		offset, _ := l.flags.GetInt64("to-offset")
		for _, p := range partitions {
			plan[p] = offset
		}
	case l.has("shift-by"):
		by, _ := l.flags.GetInt64("shift-by")
		for _, p := range partitions {
			offset, ok := committed[p]
			if !ok {
				return nil, l.usage("Cannot shift offset for partition %s since there is no current committed offset", p)
			}
			plan[p] = offset.At + by
		}
	case l.has("from-file"):
		if plan, err = l.planFromFile(group); err != nil || len(plan) == 0 {
			return nil, err
		}
	default:
		return nil, l.usage("Option '[reset-offsets]' requires one of the following scenarios: [[%s]]", strings.Join(positions(), "], ["))
	}
	return a.bounded(l, plan)
}

// sure are the partitions' offsets at a time. That one cannot be had is an error.
func (a *admin) sure(partitions []partition, at int64) (map[partition]int64, error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	offsets, failed, err := a.offsets(partitions, at)
	for p, why := range failed {
		return nil, fmt.Errorf("Error getting offset of topic partition: %s: %w", p, why)
	}
	return offsets, err
}

// since are the first offsets since a time, or the end.
func (a *admin) since(l *line, partitions []partition, at time.Time) (map[partition]int64, error) {
	offsets, err := a.sure(partitions, at.UnixMilli())
	if err != nil {
		return nil, err
	}
	ends, err := a.sure(partitions, -1)
	for _, p := range partitions {
		if offsets[p] < 0 {
			l.printf("\nWarn: Partition %d from topic %s is empty. Falling back to latest known offset.\n", p.id, p.topic)
			offsets[p] = ends[p]
		}
	}
	return offsets, err
}

// bounded has no offset outside of the log.
func (a *admin) bounded(l *line, plan map[partition]int64) (map[partition]int64, error) {
	partitions := slices.Collect(maps.Keys(plan))
	first, err := a.sure(partitions, -2)
	if err != nil {
		return nil, err
	}
	end, err := a.sure(partitions, -1)
	for p, offset := range plan {
		if plan[p] = min(max(offset, first[p]), end[p]); plan[p] != offset {
			l.complain("New offset (%d) of topic partition %s is not in the log. Value will be set to %d.\n", offset, p, plan[p])
		}
	}
	return plan, err
}

// since is the time that --to-datetime or --by-duration says.
func (l *line) since() (time.Time, error) {
	if text := l.value("to-datetime"); text != "" {
		for _, layout := range []string{"2006-01-02T15:04:05.000Z07:00", "2006-01-02T15:04:05.000Z0700", "2006-01-02T15:04:05.000Z07", "2006-01-02T15:04:05.000"} {
			if at, err := time.Parse(layout, text); err == nil {
				return at, nil
			}
		}
		return time.Time{}, fmt.Errorf("java.text.ParseException: Unparseable date: \"%s\"\n--to-datetime is YYYY-MM-DDThh:mm:ss.sss, perhaps with a zone", text)
	}
	text := l.value("by-duration")
	match := regexp.MustCompile(`(?i)^P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?)?$`).FindStringSubmatch(text)
	if match == nil {
		return time.Time{}, fmt.Errorf("Text cannot be parsed to a Duration\n--by-duration %s is not of the form PnDTnHnMnS", text)
	}
	var ago time.Duration
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		n, _ := strconv.ParseFloat(match[i+1], 64)
		ago += time.Duration(n * float64(unit))
	}
	return time.Now().Add(-ago), nil
}

// planFromFile reads what --export has printed: topic,partition,offset, or with the group before.
func (l *line) planFromFile(group string) (map[partition]int64, error) {
	text, err := os.ReadFile(l.value("from-file"))
	if err != nil {
		return nil, err
	}
	plan := map[partition]int64{}
	for row := range strings.FieldsSeq(string(text)) {
		fields := strings.Split(row, ",")
		if len(fields) == 3 && len(l.values("group")) == 1 {
			fields = append([]string{group}, fields...)
		}
		if len(fields) != 4 {
			return nil, fmt.Errorf("%s: %q is not group,topic,partition,offset", l.value("from-file"), row)
		}
		id, wrong := strconv.ParseInt(fields[2], 10, 32)
		offset, err := strconv.ParseInt(fields[3], 10, 64)
		if err := errors.Join(wrong, err); err != nil {
			return nil, fmt.Errorf("%s: %q: %w", l.value("from-file"), row, err)
		}
		if fields[0] == group {
			plan[partition{fields[1], int32(id)}] = offset
		}
	}
	if len(plan) == 0 {
		l.printf("\nError: No reset plan for group %s found.\n", group)
	}
	return plan, nil
}
