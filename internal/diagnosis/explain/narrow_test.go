package explain

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/assert"

	"minikafka/internal/diagnosis/activity"
)

// elsewhere is the traffic of another topic, by clients with the IDs that the cases use.
const elsewhere = `;0 p#9 produced x-0 0..4; 1 c#9 owns x-0 group=gx; 1 c#9 starts x-0 0 group=gx;
	2 c#9 fetched x-0 0..2; 2 c#9 committed x-0 2 group=gx; 2 d#9 fetched x-0 0..4; 2 d#9 waiting x-0 4;`

// narrowed returns the snapshot of a script as a broker returns it for a selector.
func narrowed(t *testing.T, script string, selector Selector) *activity.Snapshot {
	s := parseScript(t, script)
	selected := map[string]bool{selector.Topic: selector.Topic != ""}
	for _, name := range s.TopicsOf(selector.Group) {
		selected[name] = true
	}
	for name, other := range s.Topics {
		if !selected[name] {
			other.Logs = nil
			s.Topics[name] = other
		}
	}
	s.NarrowTo(selected)
	return s
}

// selectorsOf returns the selectors that allow narrowing, for each topic and group of an analysis.
func selectorsOf(a *Analysis) (selectors []Selector) {
	topics, groups := map[string]activity.Topic{"t": {}}, map[string]*group{"g": nil}
	maps.Copy(topics, a.Topics)
	maps.Copy(groups, a.groups)
	for topic := range topics {
		selectors = append(selectors, Selector{Topic: topic})
	}
	for name := range groups {
		selectors = append(selectors, Selector{Group: name}, Selector{Group: name, Topic: "t"},
			Selector{Group: name, Client: "c"}, Selector{Group: name, Since: scriptTime(2)})
	}
	return selectors
}

func TestNarrowedSnapshotGivesSameSummary(t *testing.T) {
	scripts := []string{
		// A writer of another topic is not silent.
		"1 c owns t-0; 2 c waiting t-0 0; 3 p produced other-0 0..1",
		// Only the commits in u tell which group the connection belongs to.
		`0 p produced t-0 0..5; 0 p produced u-0 0..5; 1 c#1 owns t-0 u-0; 1 c#2 owns t-0 u-0 group=h;
		2 c#1 starts u-0 1; 2 c#2 starts u-0 3 group=h; 3 c#1 fetched t-0 0..5; 3 c#1 fetched u-0 1..5`,
		// Only the events tell the topic of a group that has left without a commit.
		"0 p produced t-0 0..5; 1 c owns t-0; 2 c fetched t-0 0..5; 3 c left",
	}
	for _, c := range stateCases {
		scripts = append(scripts, c.script, c.script+elsewhere)
	}
	for _, c := range findingCases {
		scripts = append(scripts, c.script, c.script+elsewhere)
	}
	for _, script := range scripts {
		full := Analyze(parseScript(t, script))
		for _, selector := range selectorsOf(full) {
			narrow := Analyze(narrowed(t, script, selector))
			want, got := full.Summarize(selector), narrow.Summarize(selector)
			assert.Equal(t, want.Details(), got.Details(), "%+v after %s", selector, script)
			assert.Equal(t, want.Gaps, got.Gaps)
		}
	}
}

func TestNarrowedSnapshotDoesNotGrowWithOtherTopics(t *testing.T) {
	const traffic = "{i}0 p produced x-0 {i}..99; {i}0 d fetched x-0 {i}..99; {i}0 e committed x-0 {i} group=gx"
	for _, selector := range []Selector{{Topic: "t"}, {Group: "g"}} {
		count := func(rounds int) int { return len(narrowed(t, received+repeat(rounds, traffic), selector).Events) }
		assert.Equal(t, count(1), count(20), "%+v", selector)
	}
}
