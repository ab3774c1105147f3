package brokertest

import (
	"bytes"
	"net/http"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"minikafka/internal/testutil/testcluster"
)

// explainTimeout limits the time for reading the findings.
const explainTimeout = 5 * time.Second

// Findings returns the probable mistakes of the clients, and their latest actions, as text. It covers
// the time from the start of the brokers, or from the test's first call of For. A failed test logs it
// automatically. If it is not available, the result is one line with the reason.
func (f fixtures) Findings() string { return readFindings(f.setup, f.since) }

func readFindings(setup testcluster.Fixtures, since time.Time) string {
	const unavailable = "The findings are not available: "
	result := make(chan string, 1)
	go func() { // A stalled disk can hold the lock of a partition.
		var report string
		path := "/findings?format=text&since=" + since.UTC().Format(time.RFC3339Nano)
		if err := setup.Send(http.MethodGet, path, nil, &report); err != nil {
			report = unavailable + err.Error()
		}
		result <- strings.TrimSuffix(report, "\n")
	}()
	select {
	case report := <-result:
		return report
	case <-time.After(explainTimeout):
		return unavailable + "timed out after " + explainTimeout.String()
	}
}

// failureReporter logs the findings of a broker or cluster once for each failed test that uses it.
type failureReporter struct {
	setup testcluster.Fixtures

	mu    sync.Mutex
	tests map[string]*watchedTest // The running tests, by name.
}

type watchedTest struct {
	since time.Time
	// hasReportedSubtest is true if the test has failed because of a subtest with its own report.
	hasReportedSubtest bool
}

func newFailureReporter(setup testcluster.Fixtures) *failureReporter {
	return &failureReporter{setup: setup, tests: map[string]*watchedTest{}}
}

// watch makes t log the findings from since on if it fails, unless t is already watched. It returns
// the time from which t's findings start.
//
// The brokers have started before the call, so their cleanup runs after the one that is added here.
func (r *failureReporter) watch(t testing.TB, since time.Time) time.Time {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if test := r.tests[t.Name()]; test != nil {
		return test.since
	}
	r.tests[t.Name()] = &watchedTest{since: since}
	explainedTests.Delete(t.Name()) // With -count, an earlier run has the same name.
	t.Cleanup(func() {
		t.Helper()
		if r.finish(t.Name(), t.Failed() || isPanicking()) {
			logFindings(t, readFindings(r.setup, since))
		}
	})
	return since
}

// explainedTests holds the names of the failed tests that have logged what clients did, and of their parents.
var explainedTests sync.Map //nolint:gochecknoglobals // The brokers of a test know nothing of each other.

// logFindings logs the findings of a failed test, unless its clients have used only another broker.
func logFindings(t testing.TB, findings string) {
	t.Helper()
	_, isExplained := explainedTests.Load(t.Name())
	isIdle := strings.Contains(findings, "No client has produced, fetched or joined a group.")
	if isIdle && isExplained {
		return
	}
	for name, hasParent := t.Name(), !isIdle; hasParent; name, _, hasParent = strings.CutLast(name, "/") {
		explainedTests.Store(name, true)
	}
	t.Log("Mini Kafka findings:\n" + findings)
}

// finish removes a test, and reports whether it must log its findings.
func (r *failureReporter) finish(name string, hasFailed bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	test := r.tests[name]
	delete(r.tests, name)
	if !hasFailed {
		return false
	}
	for other, parent := range r.tests {
		if strings.HasPrefix(name, other+"/") {
			parent.hasReportedSubtest = true
		}
	}
	return !test.hasReportedSubtest
}

// isPanicking reports whether the caller runs during a panic. Package testing marks a test that
// panics as failed only after its cleanups.
func isPanicking() bool { return bytes.Contains(debug.Stack(), []byte("\npanic(")) }
