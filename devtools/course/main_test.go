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
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/devtools/overlay"
	"minikafka/devtools/skeleton"
)

const courseDir = "../../course"

var source = os.DirFS(courseDir)

// addStage adds a stage to dir and returns the command's output.
func addStage(t *testing.T, dir string, number int) string {
	to, err := openTarget(dir, "")
	require.NoError(t, err)
	var out strings.Builder
	require.NoError(t, generate(source, stages()[number-1], to, &out))
	return out.String()
}

// generated returns a new directory to which the stages have been added in order.
func generated(t *testing.T, numbers ...int) string {
	dir := t.TempDir()
	for _, number := range numbers {
		addStage(t, dir, number)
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
		addStage(t, dir, number)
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
		assert.Equal(t, hint, strings.Contains(addStage(t, dir, number), restartHint), "stage %d", number)
	}
}

// Generation in one language fails if any comment lacks the other.
func TestReferenceInOneLanguage(t *testing.T) {
	for _, language := range []string{"en", "zh"} {
		lines := 0
		for _, s := range stages() {
			names, err := s.files(source)
			require.NoError(t, err)
			for _, name := range names {
				data, err := s.render(source, name, target{module: referenceModule, comments: language}, true)
				require.NoError(t, err, name)
				if path.Ext(name) != ".go" || strings.HasPrefix(name, "checks/") {
					continue
				}
				lines += strings.Count(string(data), "\n")
				if language == "en" {
					assert.NotRegexp(t, `\p{Han}`, string(data), name)
				}
			}
		}
		t.Logf("%s: %d lines", language, lines)
		assert.LessOrEqual(t, lines, 6200, "the reference has too many lines with comments in %s", language)
	}
}

func TestSelectComments(t *testing.T) {
	const both = "// P is.\n//\n// P 是。\npackage p\n\nvar (\n\t// one\n\t// 一\n\tu = \"//\" // a; b; URL 甲\n)\n"
	for language, want := range map[string]string{
		"en": "// P is.\npackage p\n\nvar (\n\t// one\n\tu = \"//\" // a; b\n)\n",
		"zh": "// P 是。\npackage p\n\nvar (\n\t// 一\n\tu = \"//\" // URL 甲\n)\n",
	} {
		got, err := selectComments(both, language)
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
	for _, comment := range []string{"// English", "// 中文"} {
		_, err := selectComments("package p "+comment, "en")
		assert.ErrorContains(t, err, "not in both")
	}
}

func TestGenerateFollowsRenamedModule(t *testing.T) {
	dir := generated(t, 1)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module example.com/mine\r\n"), 0o600))
	addStage(t, dir, 4)
	assert.Contains(t, contents(t, os.DirFS(dir))["checks/stage04/stage_test.go"], `"example.com/mine/placement"`)
}

func TestGenerateNormalizesCRLFCheckout(t *testing.T) {
	checkout := fstest.MapFS{}
	for name, text := range contents(t, source) {
		checkout[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(text, "\n", "\r\n"))}
	}
	to := target{dir: t.TempDir(), module: referenceModule}
	require.NoError(t, generate(checkout, stages()[1], to, io.Discard))
	assert.Equal(t, contents(t, os.DirFS(generated(t, 2))), contents(t, os.DirFS(to.dir)))
}

func TestOpenTargetRejectsOtherProjects(t *testing.T) {
	for name, accepted := range map[string]bool{
		".git/HEAD": true, "README.md": true, "LICENSE": true, "go.mod": false, "main.py": false, "queue/a.go": false,
	} {
		dir := t.TempDir()
		_, err := skeleton.Create(filepath.Join(dir, name), []byte("module minikafka/coursework\n"))
		require.NoError(t, err)
		_, err = openTarget(dir, "")
		assert.Equal(t, accepted, err == nil, "%s: %v", name, err)
	}
}

func TestRunRejectsInvalidArguments(t *testing.T) {
	for _, args := range [][]string{nil, {"0", "x", ""}, {"11", "x", ""}, {"1", "", ""}, {"1", "x", "fr"}} {
		assert.ErrorContains(t, run(args, io.Discard), "usage")
	}
	home, err := filepath.Abs("../..")
	require.NoError(t, err)
	t.Setenv("HOME", home)
	assert.ErrorContains(t, run([]string{"1", "~", ""}, io.Discard), home+" holds another project")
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
