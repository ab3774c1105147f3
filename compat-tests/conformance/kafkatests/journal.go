package kafkatests

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// status is the outcome of a test invocation, as adapter/Runner.java prints it.
type status string

const (
	passed status = "passed"
	failed status = "failed"
	// skipped tests are disabled by Kafka.
	skipped status = "skipped"
	// noCluster tests have passed without starting a node, so they test only Kafka's Java code.
	noCluster status = "no-cluster"
)

// afterAll is the method name of a failure in a class's teardown.
const afterAll = "@AfterAll"

// result is the outcome of one invocation of a test method.
type result struct {
	Class  string `json:"class"`
	Method string `json:"method"`
	// Variant holds the parameters of the invocation, if the method has several.
	Variant string  `json:"variant,omitempty"`
	Status  status  `json:"status"`
	Message string  `json:"message,omitempty"`
	Seconds float64 `json:"seconds"`
}

func (r result) name() string { return strings.TrimSpace(r.Class + "." + r.Method + " " + r.Variant) }

// journal is a directory with the results and logs of each class, from which a run resumes.
//
// Invariant: the results of a method are complete. They are stored only after its class has finished,
// and replace all earlier results of the method.
type journal string

// dir returns the directory of a class. adapter/Runner.java writes the nodes' logs there.
func (j journal) dir(class testClass) string { return filepath.Join(string(j), class.javaName) }

func (j journal) resultsPath(class testClass) string {
	return filepath.Join(j.dir(class), "results.json")
}

// load returns the stored results of a class.
func (j journal) load(class testClass) ([]result, error) {
	text, err := os.ReadFile(j.resultsPath(class))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var results []result
	err = json.Unmarshal(text, &results)
	return numberVariants(results), err
}

// numberVariants appends " #1", " #2" and so on to the variants that a method has more than once, so that
// an expected failure can name one. Kafka's display names omit the size and the configs of a cluster.
func numberVariants(results []result) []result {
	total, seen := map[string]int{}, map[string]int{}
	for _, r := range results {
		total[r.name()]++
	}
	for i, r := range results {
		if seen[r.name()]++; total[r.name()] > 1 {
			results[i].Variant += " #" + strconv.Itoa(seen[r.name()])
		}
	}
	return results
}

// results returns the stored results of the classes' methods.
func (j journal) results(classes []testClass) ([]result, error) {
	var all []result
	for _, class := range classes {
		stored, err := j.load(class)
		if err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(stored, func(r result) bool { return !class.includes(r) })...)
	}
	return all, nil
}

// store replaces the results of the class's methods.
func (j journal) store(class testClass, results []result) error {
	old, err := j.load(class)
	if err != nil {
		return err
	}
	old = slices.DeleteFunc(old, class.includes)
	text, err := json.MarshalIndent(append(old, results...), "", " ")
	if err != nil {
		return err
	}
	temporary := j.resultsPath(class) + ".tmp"
	if err := os.WriteFile(temporary, text, 0o600); err != nil {
		return err
	}
	return os.Rename(temporary, j.resultsPath(class))
}

// includes reports whether running the class's methods produces the result.
func (c testClass) includes(r result) bool {
	return r.Method == afterAll || slices.Contains(c.methods, r.Method)
}

// pending returns the methods that have no result or an unexpected one.
func (j journal) pending(classes []testClass, isExpected func(result) bool) ([]testClass, error) {
	done := map[string]bool{}
	for _, class := range classes {
		results, err := j.load(class)
		if err != nil {
			return nil, err
		}
		unexpected := map[string]bool{}
		for _, r := range results {
			unexpected[r.Method] = unexpected[r.Method] || !isExpected(r)
		}
		for method := range unexpected {
			done[class.name+"."+method] = !unexpected[method] && !unexpected[afterAll]
		}
	}
	return filterMethods(classes, func(class testClass, method string) bool {
		return !done[class.name+"."+method]
	}), nil
}
