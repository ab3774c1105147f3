package kafkatests

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// category classifies an expected failure.
type category struct {
	name        string
	description string
	// needsJVM is set if the test can run only against a broker in its own JVM.
	needsJVM bool
}

// raceCategory is the only category whose tests may pass.
const raceCategory = "race"

const notImplementedCategory = "not-implemented"

func categories() []category {
	return []category{
		{name: raceCategory, description: "Passes or fails, depending on a race in the test"},
		{name: "difference", description: "Fails on a deliberate or harmless difference"},
		{name: notImplementedCategory, description: "Fails on a feature that Mini Kafka does not implement"},
		{name: "defect", description: "Fails on a defect of Mini Kafka"},
		{name: "harness", description: "Cannot run: needs unreleased versions, or a setup that the adapter lacks"},
		{name: "java-plugin", description: "Cannot run: loads a Java plugin into the broker", needsJVM: true},
		{
			name:        "jvm-internals",
			description: "Cannot run: uses objects or metrics inside the JVM broker",
			needsJVM:    true,
		},
	}
}

// expectation is one test line of expected-failures.txt, with the fields of its group.
type expectation struct {
	line     int
	category string
	reason   string
	// failure must match the failure message, so that the entry does not hide another failure.
	failure *regexp.Regexp
	// test is "Class.method", or "Class.*" for the methods that have no entry of their own.
	test string
	// variant is a substring of the parameters of the invocations that fail.
	variant string
}

type expectations []expectation

// parseExpectations parses expected-failures.txt, whose header describes the format.
func parseExpectations(text string) (expectations, error) {
	var all expectations
	var group expectation
	for i, line := range strings.Split(text, "\n") {
		var err error
		key, value, _ := strings.Cut(line, ": ")
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case key == "category":
			group = expectation{category: value}
		case key == "reason":
			group.reason = strings.TrimSpace(group.reason + " " + value)
		case key == "failure":
			group.failure, err = regexp.Compile(value)
		case strings.HasPrefix(line, "  "):
			entry := group
			entry.line = i + 1
			entry.test, entry.variant, _ = strings.Cut(strings.TrimSpace(line), " ")
			err = all.validate(entry)
			all = append(all, entry)
		default:
			err = fmt.Errorf("invalid line %q", line)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return all, nil
}

// validate checks an entry before it is added.
func (all expectations) validate(entry expectation) error {
	if !slices.ContainsFunc(categories(), func(c category) bool { return c.name == entry.category }) {
		return fmt.Errorf("unknown category %q", entry.category)
	}
	if entry.reason == "" || entry.failure == nil {
		return fmt.Errorf("the group of %s needs a reason and a failure pattern", entry.test)
	}
	for _, other := range all {
		if other.test == entry.test && other.variant == entry.variant {
			return fmt.Errorf("%s is also listed in line %d", entry.test, other.line)
		}
	}
	return nil
}

// find returns the entry that applies to a result, or nil.
func (all expectations) find(r result) *expectation {
	if r.Status == skipped || r.Status == noCluster {
		return nil
	}
	for _, test := range []string{r.Class + "." + r.Method, r.Class + ".*"} {
		for i, entry := range all {
			if entry.test == test && strings.Contains(r.Variant, entry.variant) {
				return &all[i]
			}
		}
	}
	return nil
}

// check returns an error if a result contradicts the list.
func (all expectations) check(r result) error {
	entry := all.find(r)
	switch {
	case entry == nil && r.Status == failed:
		return fmt.Errorf("unexpected failure: %s: %s", r.name(), r.Message)
	case entry == nil:
		return nil
	case r.Status == passed && entry.category != raceCategory:
		return fmt.Errorf("unexpected pass: %s; remove it from line %d of the expected failures", r.name(), entry.line)
	case r.Status == failed && !entry.failure.MatchString(r.Message):
		return fmt.Errorf("different failure than in line %d: %s: %s", entry.line, r.name(), r.Message)
	}
	return nil
}

// stale returns the entries that name no test of the catalog, and those that apply to no result
// although their test has run.
func (all expectations) stale(catalog, selected []testClass, results []result) []expectation {
	used := map[*expectation]bool{}
	for _, r := range results {
		used[all.find(r)] = true
	}
	methodCounts := func(classes []testClass) map[string]int {
		counts := map[string]int{}
		for _, class := range classes {
			counts[class.name+".*"] = len(class.methods)
			for _, method := range class.methods {
				counts[class.name+"."+method] = 1
			}
		}
		return counts
	}
	existing := methodCounts(catalog)
	run := methodCounts(selected)
	var stale []expectation
	for i, entry := range all {
		// Both counts are 0 for a test that does not exist.
		if !used[&all[i]] && run[entry.test] == existing[entry.test] {
			stale = append(stale, entry)
		}
	}
	return stale
}
