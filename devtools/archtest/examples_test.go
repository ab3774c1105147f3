package archtest

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A comment before a code block names its source, which is tested. After <!-- file: PATH -->, the block must equal the
// file. After <!-- excerpt: PATH -->, the file must contain each paragraph of the block, with any indentation.
func TestCodeBlocksMatchExamples(t *testing.T) {
	// On these pages, only commands and their output need no source.
	strictPages := []string{
		"first-application.md", "first-test.md", "ci.md", "test-fixtures.md", "testing-failures.md",
		"streams-groups.md",
	}
	codeBlock := regexp.MustCompile("(?ms)^(?:<!-- (file|excerpt): (\\S+) -->\n+)?```(\\w*)\n(.*?)^```$")
	indentation := regexp.MustCompile(`(?m)^[ \t]+`)
	checked := 0
	for page, text := range repositoryFiles(t, ".md") {
		for _, match := range codeBlock.FindAllStringSubmatch(text, -1) {
			kind, path, language, code := match[1], match[2], match[3], match[4]
			if kind == "" {
				isProgram := !slices.Contains([]string{"sh", "console", "text"}, language)
				needsSource := isProgram && slices.Contains(strictPages, filepath.Base(page))
				assert.False(t, needsSource, "%s: this block does not name its source:\n%s", page, code)
				continue
			}
			checked++
			source := read(t, filepath.Join("..", "..", path))
			if kind == "file" {
				assert.Equal(t, source, code, "%s: the block differs from %s", page, path)
				continue
			}
			source = indentation.ReplaceAllString(source, "")
			for paragraph := range strings.SplitSeq(indentation.ReplaceAllString(code, ""), "\n\n") {
				assert.Contains(t, source, paragraph, "%s: the block is not in %s", page, path)
			}
		}
	}
	assert.NotZero(t, checked)
}
