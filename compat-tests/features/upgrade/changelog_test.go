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
			t.Errorf("these names of commit %s are gone:\n\t%s\nRestore each, or add a row of the form "+
				"\"| `NAME` | what users see | what to do |\" under a heading \"Upgrade...\" of CHANGELOG.md.",
				commit, strings.Join(missing, "\n\t"))
		}
	}
}

var (
	// A section includes its subsections.
	upgradeSection = regexp.MustCompile(`(?m)^### Upgrade.*\n((?:(?:[^#\n].*|####.*)?\n)*)`)
	// The step for a removal is a table row whose first cell has only names. Names in other cells
	// are replacements.
	stepSubject = regexp.MustCompile("(?m)^\\| ((?:`[^`]+`(?:,| |or)*)+)\\|")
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
		{"flag: topic --all", "### Upgrade\n\n| `topic --all` | An error | Omit it |\n", true},
		{"flag: topic --all", "### Upgrade\n\n| `a`, `b` or `topic --all` | An error | Omit them |\n", true},
		{"flag: topic --all", "### Upgrade\n\n#### Topics\n\n| `topic --all` | An error | Omit it |\n", true},
		{"flag: topic --all", "### Upgrade\n\n| `topic --al` | An error | Omit it |\n", false},
		{"flag: topic --all", "### Upgrade\n\n| `topic` | More output | Filter it |\n", false},
		{"flag: topic --all", "### Upgrade\n\n| `topic --all` in a script | More output | Filter it |\n", false},
		{"flag: topic --all", "### Upgrade\n\n| `topic --every` | An error | `topic --all` |\n", false},
		{"flag: topic --all", "### Upgrade\n\n### Features\n\n| `topic --all` | All topics |\n", false},
		{"flag: undo --all", "### Upgrade\n\n| `undo` | An error | Restore a backup |\n", true},
		{"Java: MiniKafka.undo", "### Upgrade\n\n| `undo` | An error | Call `reset` |\n", true},
		{"Java: MiniKafka.undo", "### Upgrade\n\n| `MiniKafka` | It is final | Wrap it |\n", false},
		{"Java: Undo.run", "### Upgrade\n\n| `Undo` | An error | Call `reset` |\n", true},
		{"broker config: log.undo.ms", "### Upgrade\n\n| `undo.ms` | An error | Remove it |\n", false},
		{"route: GET /undo/{}", "### Upgrade\n\n| `GET /undo/{id}` | Status 404 | Restore a backup |\n", true},
	} {
		missing := removedWithoutStep(append([]string{test.removed}, current...), current, test.changelog)
		assert.Equal(t, test.isCovered, len(missing) == 0, "%s with %q", test.removed, test.changelog)
	}
	require.Empty(t, removedWithoutStep(current, current, ""))
}
