package main

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

// testOptions parses args. The test's own executable takes the place of Mini Kafka's.
func testOptions(t *testing.T, args ...string) options {
	t.Helper()
	o, err := parseFlags(append([]string{"-binary", os.Args[0], "-targets", minikafkaTarget}, args...))
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestOnlyMissingAndFailedRowsOfThePageArePending(t *testing.T) {
	stored := &results{Rows: map[string]rowResult{"bulk/raw": {}, "bulk/java": {Error: "failed"}}}
	all := &environment{options: testOptions(t), results: stored}
	selected := &environment{options: testOptions(t, "-rows", "bulk/raw|gzip"), results: stored}
	for name, want := range map[string]struct{ inAll, inSelected bool }{
		"bulk/raw":   {false, true},
		"bulk/java":  {true, false},
		"bulk/disk":  {true, false},
		"extra/gzip": {false, true},
	} {
		if all.isPending(name) != want.inAll || selected.isPending(name) != want.inSelected {
			t.Errorf("%s: got %v and %v, want %+v", name, all.isPending(name), selected.isPending(name), want)
		}
	}
}

func TestResultsResumeOnlyUnderTheSameConditions(t *testing.T) {
	dir := t.TempDir()
	out, otherBuild := filepath.Join(dir, "results.json"), filepath.Join(dir, "other")
	executable, err := os.ReadFile(os.Args[0])
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(otherBuild, append(executable, 0), 0o600); err != nil {
		t.Fatal(err)
	}
	first, err := openResults(testOptions(t, "-out", out))
	if err != nil {
		t.Fatal(err)
	}
	first.Rows["bulk/raw"] = rowResult{}
	if err := first.save(out); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args     []string
		wantRows int
	}{
		{nil, 1},
		{[]string{"-rows", "bulk/java"}, 1},
		{[]string{"-long", "3s"}, 0},
		{[]string{"-binary", otherBuild}, 0},
	} {
		r, err := openResults(testOptions(t, append(c.args, "-out", out)...))
		if err != nil || len(r.Rows) != c.wantRows {
			t.Errorf("%v: got %+v and error %v, want %d rows", c.args, r, err, c.wantRows)
		}
	}
	_, err = openResults(testOptions(t, "-out", out, "-binary", otherBuild, "-rows", "bulk/java"))
	if err == nil || !strings.Contains(err.Error(), "would replace all results") {
		t.Errorf("repeating a row with another build returned %v", err)
	}
}

func TestBuildWithoutPGOIsNotDescribedAsARelease(t *testing.T) {
	for key, want := range map[string]string{"-pgo": "and PGO", "-gcflags": "without PGO, unlike a release"} {
		got := describeBuild(nil, &debug.BuildInfo{Settings: []debug.BuildSetting{{Key: key}}})
		if !strings.HasSuffix(got, want) {
			t.Errorf("with %s: got %q, want the suffix %q", key, got, want)
		}
	}
}

func TestRowNamesAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, name := range rowNames() {
		if seen[name] {
			t.Errorf("two rows are named %q", name)
		}
		seen[name] = true
	}
}

func TestFlagsRejectAPatternWithoutRows(t *testing.T) {
	if _, err := parseFlags([]string{"-rows", "nothing"}); err == nil || !strings.Contains(err.Error(), "bulk/raw") {
		t.Errorf("got %v, want an error that lists the rows", err)
	}
}
