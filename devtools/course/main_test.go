package main

import (
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/devtools/overlay"
	"minikafka/devtools/skeleton"
)

const courseDir = "../../course"

var source = os.DirFS(courseDir)

// generated returns a new directory to which the stages have been added in order.
func generated(t *testing.T, numbers ...int) string {
	dir := t.TempDir()
	for _, number := range numbers {
		require.NoError(t, generate(source, stages()[number-1], dir, io.Discard))
	}
	return dir
}

func contents(t *testing.T, files fs.FS) map[string]string {
	all := map[string]string{}
	require.NoError(t, fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(files, name)
		all[name] = string(data)
		return err
	}))
	return all
}

func TestEveryFileBelongsToOneStage(t *testing.T) {
	owners := map[string]int{"README.md": 1}
	for _, s := range stages() {
		names, err := s.files(source)
		require.NoError(t, err)
		for _, name := range names {
			owners[name]++
		}
	}
	lines := 0
	for name, text := range contents(t, source) {
		assert.Equal(t, 1, owners[name], name)
		assert.NotRegexp(t, `"minikafka/([^c]|c[^o]|co[^u])`, text, "%s imports the product", name)
		if path.Ext(name) == ".go" && !strings.HasPrefix(name, "checks/") {
			lines += len(regexp.MustCompile(`(?m)^\t*[^\s/]`).FindAllString(text, -1))
		}
	}
	assert.LessOrEqual(t, lines, 6000, "the reference has too many lines, without comments and blank lines")
}

func TestEveryTaskIsSpecifiedInBothLanguages(t *testing.T) {
	for _, s := range stages() {
		var texts []string
		for _, language := range []string{"en", "zh"} {
			text, err := os.ReadFile(filepath.Join("../../docs/learn/course", language, s.text))
			require.NoError(t, err)
			texts = append(texts, string(text))
		}
		names, err := s.files(source)
		require.NoError(t, err)
		for _, name := range names {
			data, err := fs.ReadFile(source, name)
			require.NoError(t, err)
			if path.Ext(name) != ".go" {
				continue
			}
			_, err = skeleton.Derive(data, "", func(function, doc string) skeleton.Action {
				if strings.Contains(doc, taskMarker) {
					assert.Regexp(t, `\p{Han}`, doc, "%s has no Chinese comment", function)
					method := function[strings.IndexByte(function, '.')+1:]
					for _, text := range texts {
						mentioned := regexp.MustCompile("[`.]" + method + "`").MatchString(text)
						assert.True(t, mentioned, "%s does not mention %s", s.text, function)
					}
				}
				return skeleton.Keep
			})
			require.NoError(t, err)
		}
	}
}

func TestGenerateKeepsLearnersWork(t *testing.T) {
	dir := generated(t, 1)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "queue/broker.go"), []byte("mine"), 0o600))
	require.NoError(t, os.Rename(filepath.Join(dir, "queue/local.go"), filepath.Join(dir, "queue/renamed.go")))
	_, err := skeleton.Create(filepath.Join(dir, "wire/frame.go"), []byte("written ahead"))
	require.NoError(t, err)
	before := contents(t, os.DirFS(dir))
	for _, number := range []int{1, 2, 9, 2} {
		require.NoError(t, generate(source, stages()[number-1], dir, io.Discard))
	}
	after := contents(t, os.DirFS(dir))
	assert.Subset(t, after, before)
	assert.NotContains(t, after, "queue/local.go")
}

func TestGenerateRevealsNoSolutionInRoadmapOrder(t *testing.T) {
	files := contents(t, os.DirFS(generated(t, 1, 2, 5, 3, 4, 6, 7, 8, 9, 10)))
	for name, reference := range contents(t, source) {
		assert.Equal(t, strings.Count(reference, "\n"+taskMarker), strings.Count(files[name], `panic("TODO`), name)
		assert.NotContains(t, files[name], "//course:", name)
	}
	assert.NotContains(t, files["wire/decode.go"], "type decoder")
	assert.NoDirExists(t, filepath.Join(generated(t, 5), "disklog"))
}

func TestGenerateExplainsHowToRestartStage(t *testing.T) {
	dir := generated(t, 2) // Stage 1 arrives solved.
	for number, hint := range map[int]bool{1: true, 3: false} {
		var out strings.Builder
		require.NoError(t, generate(source, stages()[number-1], dir, &out))
		assert.Equal(t, hint, strings.Contains(out.String(), restartHint), "stage %d", number)
	}
}

func TestSkeletonDocCommentsAreInBothLanguages(t *testing.T) {
	docComment := regexp.MustCompile(`(?m)(^//.*\n)+`)
	for name, text := range contents(t, os.DirFS(generated(t, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10))) {
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		for _, comment := range docComment.FindAllString(text, -1) {
			assert.Regexp(t, `\p{Han}`, comment, name)
		}
	}
}

func TestRunRejectsInvalidArguments(t *testing.T) {
	for _, args := range [][]string{nil, {"0", "x"}, {"11", "x"}, {"1", ""}} {
		assert.ErrorContains(t, run(args, io.Discard), "usage")
	}
	assert.ErrorContains(t, run([]string{"1", "../.."}, io.Discard), "another Go module")
}

func TestWrongSolutionsMatchCurrentSource(t *testing.T) {
	counts := map[int]int{}
	for _, w := range wrongSolutions() {
		counts[w.stage]++
		assert.NoError(t, overlay.New(courseDir).Replace(w.pkg, w.old, w.replacement))
	}
	for _, s := range stages() {
		assert.GreaterOrEqual(t, counts[s.number], 3, "stage %d", s.number)
	}
}
