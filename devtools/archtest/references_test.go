package archtest

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// repositoryFiles returns the content of the files with the given extensions, by path. It includes
// nested modules but not build output or recorded benchmark results.
func repositoryFiles(t *testing.T, extensions ...string) map[string]string {
	t.Helper()
	skipped := []string{".git", ".cache", ".data", "bin", "minikafka-data", "node_modules", "results", "testdata"}
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(filepath.Join("..", ".."), func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(skipped, d.Name()):
			return filepath.SkipDir
		case d.Type().IsRegular() && slices.Contains(extensions, filepath.Ext(path)):
			files[path] = read(t, path)
		}
		return nil
	}))
	require.NotEmpty(t, files)
	return files
}

// A stale -run pattern selects no test and passes silently.
func TestScriptsSelectExistingTests(t *testing.T) {
	var declared strings.Builder // A page may declare the test that it runs.
	for path, text := range repositoryFiles(t, ".go", ".md") {
		if strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".md") {
			declared.WriteString(text)
		}
	}
	flag, name := regexp.MustCompile(`-(?:test\.)?(?:run|skip)[ =]\S+`), regexp.MustCompile(`Test[A-Z]\w*`)
	scripts := repositoryFiles(t, "", ".sh", ".md")
	// Every test name in the table of suites is a pattern, also if no flag precedes it.
	scripts["table.go"] = "-run=" + strings.Join(name.FindAllString(read(t, "../testsuites/table.go"), -1), "|")
	for path, text := range scripts {
		if strings.HasSuffix(filepath.Dir(path), "suites") {
			continue // These scripts run the tests of other projects.
		}
		for _, test := range name.FindAllString(strings.Join(flag.FindAllString(text, -1), " "), -1) {
			assert.True(t, strings.Contains(declared.String(), "\nfunc "+test), "%s: no test matches %s", path, test)
		}
	}
}

func TestMarkdownLinksPointToExistingFiles(t *testing.T) {
	link := regexp.MustCompile(`\]\(([\w./-]+)[)#]`)
	for path, text := range repositoryFiles(t, ".md") {
		for _, match := range link.FindAllStringSubmatch(text, -1) {
			_, err := os.Stat(filepath.Join(filepath.Dir(path), match[1]))
			assert.NoError(t, err, "broken link in %s", path)
		}
	}
}
