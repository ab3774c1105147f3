package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// DataLossCheck returns a function that reports whether changing a topic config can delete records,
// or nil if no change of that config can.
func DataLossCheck(topicKey string) func(from, to string) bool {
	switch topicKey {
	case "retention.ms", "retention.bytes", "local.retention.ms", "local.retention.bytes",
		"delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms":
		return func(from, to string) bool {
			old, err := strconv.ParseInt(from, 10, 64)
			limit, _ := strconv.ParseInt(to, 10, 64)
			// A negative limit is unlimited.
			wasUnlimited := err != nil || old < 0
			isLower := wasUnlimited || limit < old
			return limit >= 0 && isLower
		}
	case "cleanup.policy":
		return func(from, to string) bool {
			return !slices.Equal(slices.Sorted(strings.SplitSeq(from, ",")), slices.Sorted(strings.SplitSeq(to, ",")))
		}
	case "unclean.leader.election.enable", "remote.log.delete.on.disable":
		return func(from, to string) bool { return from != "true" && to == "true" }
	case "remote.storage.enable":
		return func(from, to string) bool { return from != "false" && to == "false" }
	}
	return nil
}

// DataLossChange is a change of the default of a topic config that can delete records. The values
// are numbers or fixed choices, so they may be logged.
type DataLossChange struct{ TopicConfig, From, To string }

// DataLossChanges returns the topic defaults whose change from v to next can delete records.
func (v *Values) DataLossChanges(next *Values) (changes []DataLossChange) {
	for _, r := range Definitions(TopicScope) {
		check := DataLossCheck(r.Name)
		if check == nil || r.slot < 0 {
			continue
		}
		if from, to := formatEffective(v.effective[r.slot]), formatEffective(next.effective[r.slot]); check(from, to) {
			changes = append(changes, DataLossChange{r.Name, from, to})
		}
	}
	return changes
}

// formatEffective returns a typed value in the syntax of a topic config.
func formatEffective(value any) string {
	switch value := value.(type) {
	case time.Duration:
		if value < 0 {
			return "-1"
		}
		return strconv.FormatInt(value.Milliseconds(), 10)
	case []string:
		return strings.Join(value, ",")
	}
	return fmt.Sprint(value)
}
