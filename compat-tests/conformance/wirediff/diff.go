package wirediff

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	recordingsDir  = "testdata/kafka-4.4.0"
	allowRulesFile = "differences.txt"
)

// allowRule is an entry of differences.txt that permits an intentional difference from Kafka.
type allowRule struct {
	step, path string // Glob patterns in which * matches any string.
	reason     string
	line       int
	used       bool
}

// readAllowRules parses lines of the form "scenario/step | path | reason". Lines starting with #
// are comments.
func readAllowRules(file string) ([]*allowRule, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var rules []*allowRule
	n := 0
	for line := range strings.Lines(string(data)) {
		n++
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		f := strings.SplitN(line, " | ", 3)
		if len(f) != 3 || strings.TrimSpace(f[2]) == "" {
			return nil, fmt.Errorf("%s:%d: want \"scenario/step | path | reason\"", file, n)
		}
		rules = append(rules, &allowRule{
			step:   strings.TrimSpace(f[0]),
			path:   strings.TrimSpace(f[1]),
			reason: f[2],
			line:   n,
		})
	}
	return rules, nil
}

// matchGlob reports whether all of text matches pattern, in which * matches any string.
func matchGlob(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return pattern == text
	}
	if !strings.HasPrefix(text, parts[0]) {
		return false
	}
	text = text[len(parts[0]):]
	for _, p := range parts[1 : len(parts)-1] {
		i := strings.Index(text, p)
		if i < 0 {
			return false
		}
		text = text[i+len(p):]
	}
	return strings.HasSuffix(text, parts[len(parts)-1])
}

// Difference is a response field whose value differs from the Apache Kafka recording.
type Difference struct{ Step, Path, Want, Got string }

// String formats the step and path as in differences.txt, followed by both values.
func (d Difference) String() string {
	return fmt.Sprintf("%s | %s\n    Kafka: %s\n    got:   %s", d.Step, d.Path, d.Want, d.Got)
}

// compareScenarioRuns returns the differences between two runs of a scenario that no rule allows.
func compareScenarioRuns(scenario string, want, got []Exchange, rules []*allowRule) []Difference {
	var out []Difference
	add := func(d Difference) {
		for _, r := range rules {
			if matchGlob(r.step, d.Step) && matchGlob(r.path, d.Path) {
				r.used = true
				return
			}
		}
		out = append(out, d)
	}
	gotByStep := map[string]Exchange{}
	for _, x := range got {
		gotByStep[x.Step] = x
	}
	for _, w := range want {
		step := scenario + "/" + w.Step
		g, ok := gotByStep[w.Step]
		if !ok {
			add(Difference{step, "step", "done", "not reached"})
			continue
		}
		delete(gotByStep, w.Step)
		compareExchange(step, w, g, add)
	}
	for name := range gotByStep {
		add(Difference{scenario + "/" + name, "step", "not recorded", "done"})
	}
	return out
}

func compareExchange(step string, want, got Exchange, add func(Difference)) {
	if want.Outcome != got.Outcome {
		add(Difference{step, "outcome", want.Outcome + summarizeResponse(want), got.Outcome + summarizeResponse(got)})
		return
	}
	if want.NonCanonical != got.NonCanonical {
		add(Difference{
			step, "encoding", fmt.Sprintf("loose=%t", want.NonCanonical), fmt.Sprintf("loose=%t", got.NonCanonical),
		})
	}
	w, g := map[string]string{}, map[string]string{}
	flattenJSON("", want.Response, w)
	flattenJSON("", got.Response, g)
	paths := sortedKeys(w)
	for _, p := range sortedKeys(g) {
		if _, ok := w[p]; !ok {
			paths = append(paths, p)
		}
	}
	for _, p := range paths {
		if w[p] != g[p] {
			add(Difference{step, p, valueAtPath(w, p), valueAtPath(g, p)})
		}
	}
}

func summarizeResponse(x Exchange) string {
	if x.Response == nil {
		return ""
	}
	text, _ := json.Marshal(x.Response)
	return " " + string(text[:min(len(text), 300)])
}

func valueAtPath(m map[string]string, path string) string {
	if v, ok := m[path]; ok {
		return v
	}
	return "(default)"
}

// normalizeExchanges round-trips exchanges through JSON so that they can be compared with a
// recording. It returns the file contents and the decoded exchanges.
func normalizeExchanges(xs []Exchange) ([]byte, []Exchange, error) {
	var buf bytes.Buffer
	buf.WriteString("[\n")
	for i, x := range xs {
		line, err := marshalUnescapedJSON(x)
		if err != nil {
			return nil, nil, err
		}
		if buf.Write(line); i < len(xs)-1 {
			buf.WriteByte(',')
		}
		buf.WriteByte('\n')
	}
	buf.WriteString("]\n")
	var out []Exchange
	return buf.Bytes(), out, json.Unmarshal(buf.Bytes(), &out)
}

func marshalUnescapedJSON(v any) ([]byte, error) {
	var buf bytes.Buffer
	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false)
	err := enc.Encode(v)
	return bytes.TrimSpace(buf.Bytes()), err
}

func recordingPath(scenario string) string { return filepath.Join(recordingsDir, scenario+".json") }

func readRecording(scenario string) ([]Exchange, error) {
	data, err := os.ReadFile(recordingPath(scenario))
	if err != nil {
		return nil, err
	}
	var out []Exchange
	return out, json.Unmarshal(data, &out)
}

// succeeded reports whether the broker responded without any error code. leaves is the number of
// response fields available for comparison.
func (x Exchange) succeeded() (leaves int, good bool) {
	all := map[string]string{}
	flattenJSON("", x.Response, all)
	for path := range all {
		if strings.HasSuffix(path, "ErrorCode") {
			return 0, false
		}
	}
	return len(all), x.Outcome == outcomeResponded
}

// coverageTable returns the contents of driven.tsv: one line of API key, version and test for each
// covered version. Only successful responses count, because an error response does not show that
// the API is implemented. The step with the most response fields is listed.
func coverageTable(runs map[string][]Exchange) string {
	type kv struct{ key, version int16 }
	type coveringTest struct {
		test   string
		leaves int
	}
	tests := map[kv]coveringTest{}
	// AddRaftVoter, RemoveRaftVoter and UnregisterController cannot succeed on the single node that
	// the scenarios use, so package brokertest covers them.
	for k, test := range map[kv]string{
		{80, 0}: "brokertest.TestQuorumGrowsToThreeVotersAndShrinks",
		{80, 1}: "brokertest.TestQuorumGrowsToThreeVotersAndShrinks",
		{81, 0}: "brokertest.TestQuorumGrowsToThreeVotersAndShrinks",
		{94, 0}: "brokertest.TestUnregisterControllerRemovesKafkaRegistration",
		// StreamsGroupTopologyDescriptionUpdate succeeds only with a Java plugin.
		{93, 0}: "wirediff.TestResponsesMatchKafka/streams-validation: topology description",
	} {
		tests[k] = coveringTest{test: test}
	}
	for i, sc := range allScenarios() {
		test := "wirediff.TestResponsesMatchKafka/"
		if i >= len(corpus()) {
			test = "wirediff.TestConfigVariantsMatchKafka/"
		}
		for _, x := range runs[sc.name] {
			k := kv{x.Key, x.Version}
			w := coveringTest{test: test + sc.name + ": " + x.Step}
			switch {
			case x.Key == 0 && x.Version >= 0 && x.Version < 3 && x.Outcome == "closed":
				// Produce v0-v2 are advertised but not supported.
				w.test += " (closed)"
			case !x.isSupportedVersion():
				continue
			default:
				leaves, good := x.succeeded()
				if !good {
					continue
				}
				w.leaves = leaves
			}
			if old, ok := tests[k]; !ok || w.leaves > old.leaves {
				tests[k] = w
			}
		}
	}
	keys := make([]kv, 0, len(tests))
	for k := range tests {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b kv) int { return int(a.key-b.key)*1000 + int(a.version-b.version) })
	var out strings.Builder
	for _, k := range keys {
		fmt.Fprintf(&out, "%d\t%d\t%s\n", k.key, k.version, tests[k].test)
	}
	return out.String()
}

func (x Exchange) isSupportedVersion() bool {
	return slices.ContainsFunc(supportedAPIs, func(a apiRange) bool {
		return a.key == x.Key && x.Version >= a.min && x.Version <= a.max
	})
}
