package upgrade

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

func TestRemovedNamesHaveUpgradeSteps(t *testing.T) {
	t.Parallel()
	testtier.Require(t, testtier.CI)
	current := publicNames(t, repositoryRoot(), currentBinary(t))
	changelog := readFile(t, filepath.Join(repositoryRoot(), "CHANGELOG.md"))
	for _, commit := range brokerproc.Releases(t) {
		released := readFile(t, filepath.Join(brokerproc.ReleasesDir(), commit, namesFile))
		missing := removedWithoutStep(strings.Split(strings.TrimSpace(released), "\n"), current, changelog)
		if len(missing) > 0 {
			t.Errorf("these names of commit %s are gone:\n\t%s\nRestore each, or add a step of the form "+
				"\"- `NAME`: what to do\" under a heading \"Upgrade...\" of CHANGELOG.md.",
				commit, strings.Join(missing, "\n\t"))
		}
	}
}

var (
	upgradeSection = regexp.MustCompile(`(?m)^#+ Upgrade.*\n((?:(?:[^#\n].*)?\n)*)`)
	// A step starts with a list of names and a colon. The names after the colon are replacements.
	stepSubject = regexp.MustCompile("(?m)^- ((?:`[^`]+`(?:,|\\s|and)*)+):")
	codeSpan    = regexp.MustCompile("`([^`]+)`")
)

// removedWithoutStep returns the released names that are neither current nor the subject of an upgrade step.
func removedWithoutStep(released, current []string, changelog string) []string {
	steps := strings.Join(matches(upgradeSection, changelog), "\n")
	subjects := matches(codeSpan, strings.Join(matches(stepSubject, steps), "\n"))
	return slices.DeleteFunc(slices.Clone(released), func(entry string) bool {
		kind, name, _ := strings.Cut(entry, ": ")
		return slices.Contains(current, entry) ||
			slices.ContainsFunc(subjects, func(subject string) bool { return covers(subject, kind, name, current) })
	})
}

// covers reports whether a step for subject tells the users of a removed name what to do.
func covers(subject, kind, name string, current []string) bool {
	isGone := func(kind string) bool { return !slices.Contains(current, kind+": "+subject) }
	switch kind {
	case "command", "flag":
		// A removed command takes its flags and subcommands with it.
		return name == subject || strings.HasPrefix(name, subject+" ") && isGone("command")
	case "Go", "Python", "Node.js", "Java":
		// One step can cover a method of several types and languages. A removed type takes its members with it.
		isMember := strings.HasPrefix(name, subject+".") && isGone(kind)
		return name == subject || strings.HasSuffix(name, "."+subject) || isMember
	case "route":
		return name == routeParameter.ReplaceAllString(subject, "{}")
	}
	return name == subject
}

func TestOnlyAStepForTheNameCoversItsRemoval(t *testing.T) {
	current := []string{"command: topic", "Java: MiniKafka"}
	for _, test := range []struct {
		removed, changelog string
		isCovered          bool
	}{
		{"flag: topic --all", "## Upgrade\n\n- `topic --all`: omit it.\n", true},
		{"flag: topic --all", "## Upgrade\n\n- `a`, `b` and\n  `topic --all`: omit them.\n", true},
		{"flag: topic --all", "## Upgrade\n\n- `topic --al`: omit it.\n", false},
		{"flag: topic --all", "## Upgrade\n\n- `topic`: it prints more.\n", false},
		{"flag: topic --all", "## Upgrade\n\n- `topic --every`: use `topic --all`: it is the same.\n", false},
		{"flag: topic --all", "## Upgrade\n\n## Features\n\n- `topic --all`: it lists all.\n", false},
		{"flag: undo --all", "## Upgrade\n\n- `undo`: restore a backup.\n", true},
		{"Java: MiniKafka.undo", "## Upgrade\n\n- `undo`: call `reset`.\n", true},
		{"Java: MiniKafka.undo", "## Upgrade\n\n- `MiniKafka`: it is final.\n", false},
		{"Java: Undo.run", "## Upgrade\n\n- `Undo`: call `reset`.\n", true},
		{"broker config: log.undo.ms", "## Upgrade\n\n- `undo.ms`: remove it.\n", false},
		{"route: GET /undo/{}", "## Upgrade\n\n- `GET /undo/{id}`: restore a backup.\n", true},
	} {
		missing := removedWithoutStep(append([]string{test.removed}, current...), current, test.changelog)
		assert.Equal(t, test.isCovered, len(missing) == 0, "%s with %q", test.removed, test.changelog)
	}
	require.Empty(t, removedWithoutStep(current, current, ""))
}
