package main

import (
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/devtools/archtest"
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
	for name, text := range contents(t, source) {
		assert.Equal(t, 1, owners[name], name)
		text = strings.ReplaceAll(text, `"`+referenceModule+"/", "")
		assert.NotContains(t, text, `"`+archtest.Module()+"/", "%s imports the product", name)
	}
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

// The comments and the checks say 分区, so the texts do too. README.md maps the word to Partition.
func TestChineseTextsUseOneWordForPartition(t *testing.T) {
	codeOrLink := regexp.MustCompile("(?s)```.*?```|`[^`]*`|\\]\\([^)]*\\)")
	english := regexp.MustCompile(`(?i).*\bpartitions?\b.*`)
	for name, text := range contents(t, os.DirFS("../../docs/learn/course/zh")) {
		if name != "README.md" {
			assert.Empty(t, english.FindAllString(codeOrLink.ReplaceAllString(text, ""), -1), name)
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
	delete(before, sumFile)
	assert.Subset(t, after, before)
	assert.NotContains(t, after, "queue/local.go")
}

func TestGenerateUpdatesOnlyUnmodifiedSuppliedFiles(t *testing.T) {
	dir := generated(t, 2)
	for _, name := range []string{"queue/signal.go", "queue/errors.go", "wire/frame.go"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("mine"), 0o600))
	}
	require.NoError(t, os.Remove(filepath.Join(dir, "api/single.go")))
	want := contents(t, os.DirFS(dir))

	newer := fstest.MapFS{}
	for name, text := range contents(t, source) {
		newer[name] = &fstest.MapFile{Data: []byte(text)}
	}
	const addition = "\nvar added int\n"
	for _, name := range []string{"api/api.go", "api/single.go", "queue/signal.go", "wire/frame.go", "wire/conn.go"} {
		newer[name].Data = append(newer[name].Data, addition...)
	}
	newer["wire/new.go"] = &fstest.MapFile{Data: []byte("package wire\n")}
	delete(newer, "wire/router.go")
	delete(newer, "queue/errors.go")
	want["api/api.go"] += addition
	want["queue/signal.go.new"] = string(newer["queue/signal.go"].Data)
	want["wire/new.go"] = "package wire\n"
	delete(want, "wire/router.go")
	delete(want, sumFile)

	var out strings.Builder
	for range 2 {
		require.NoError(t, generate(newer, stages()[1], target{dir: dir, module: referenceModule}, &out))
		got := contents(t, os.DirFS(dir))
		delete(got, sumFile)
		assert.Equal(t, want, got)
	}
	assert.Equal(t, 1, strings.Count(out.String(), "merge queue/signal.go.new"))
}

func TestGenerateReportsLearnersFileWithNameOfNewFile(t *testing.T) {
	const name = "cmd/producer/main.go"
	dir := generated(t, 2)
	supplied := contents(t, os.DirFS(dir))[name]
	require.NoError(t, os.Remove(filepath.Join(dir, sumFile)))
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("mine"), 0o600))
	assert.Contains(t, addStage(t, dir, 2), "merge "+name+".new")
	got := contents(t, os.DirFS(dir))
	assert.Equal(t, "mine", got[name])
	assert.Equal(t, supplied, got[name+".new"])
}

func TestGenerateLeavesFileWithLearnersHelpers(t *testing.T) {
	dir := generated(t, 3)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "disklog/segment.go"), []byte("mine"), 0o600))
	want := contents(t, os.DirFS(dir))
	addStage(t, dir, 3)
	assert.Equal(t, want, contents(t, os.DirFS(dir)))
}

func TestGenerateUpdatesDirectoryWithoutSums(t *testing.T) {
	dir := generated(t, 2)
	want := contents(t, os.DirFS(dir))
	for _, name := range []string{sumFile, "cmd/producer/main.go"} {
		require.NoError(t, os.Remove(filepath.Join(dir, name)))
	}
	addStage(t, dir, 2)
	assert.Equal(t, want, contents(t, os.DirFS(dir)))
}

// declared returns the file's functions, and whether each is a task.
func declared(t *testing.T, name string) map[string]bool {
	data, err := fs.ReadFile(source, name)
	require.NoError(t, err)
	functions := map[string]bool{}
	_, err = skeleton.Derive(data, "", func(function, doc string) skeleton.Action {
		functions[function] = strings.Contains(doc, taskMarker)
		return skeleton.Keep
	})
	require.NoError(t, err)
	return functions
}

func TestRoadmapItemsHaveTasksAndChecks(t *testing.T) {
	known := map[string]bool{}
	for name := range contents(t, source) {
		if path.Ext(name) != ".go" {
			continue
		}
		for function, isTask := range declared(t, name) {
			if isTask || strings.HasSuffix(name, "_test.go") && strings.HasPrefix(function, "Test") {
				known[path.Base(path.Dir(name))+"."+function] = true
			}
		}
	}
	// The last two items are the texts and the comments, which have no task and which this file checks.
	const itemsWithTasks = 60
	own, err := os.ReadFile("main_test.go")
	require.NoError(t, err)
	for _, match := range regexp.MustCompile(`(?m)^func (Test\w+)`).FindAllStringSubmatch(string(own), -1) {
		known["course."+match[1]] = true
	}
	row := regexp.MustCompile(`(?m)^\| (\d+) \|[^|]+\|([^|]+)\|([^|]+)\|$`)
	code := regexp.MustCompile("`([^`]+)`")
	var tables [2][]string
	for i, language := range []string{"en", "zh"} {
		text, err := os.ReadFile(filepath.Join("../../docs/learn/course", language, "roadmap.md"))
		require.NoError(t, err)
		rows := row.FindAllStringSubmatch(string(text), -1)
		require.Len(t, rows, 62, language)
		for n, cells := range rows {
			assert.Equal(t, strconv.Itoa(n+1), cells[1])
			for column, cell := range cells[2:] {
				names := code.FindAllStringSubmatch(cell, -1)
				assert.Equal(t, column == 1 || n < itemsWithTasks, len(names) > 0, cells[0])
				for _, name := range names {
					assert.True(t, known[name[1]], "%s: there is no task or check %s", language, name[1])
					assert.Equal(t, column == 1, strings.Contains(name[1], ".Test"), cells[0])
					tables[i] = append(tables[i], cells[1]+" "+name[1])
				}
			}
		}
	}
	assert.Equal(t, tables[0], tables[1])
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
	for number, want := range map[int]string{1: solvedHint, 2: restartHint, 3: ""} {
		out := addStage(t, dir, number)
		for _, hint := range []string{solvedHint, restartHint} {
			assert.Equal(t, hint == want, strings.Contains(out, hint), "stage %d: %s", number, out)
		}
	}
}

// Generation in one language fails if any comment lacks the other.
func TestReferenceInOneLanguage(t *testing.T) {
	for _, language := range []string{"en", "zh"} {
		for _, s := range stages() {
			names, err := s.files(source)
			require.NoError(t, err)
			for _, name := range names {
				data, err := s.render(source, name, target{module: referenceModule, comments: language}, true)
				require.NoError(t, err, name)
				if path.Ext(name) != ".go" || strings.HasPrefix(name, "checks/") {
					continue
				}
				if language == "en" {
					assert.NotRegexp(t, `\p{Han}`, string(data), name)
				}
			}
		}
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
	t.Setenv("USERPROFILE", home)
	assert.ErrorContains(t, run([]string{"1", "~", ""}, io.Discard), home+" holds another project")
}

// The checks recognize the calls of a task by this table.
func TestEveryExportedTaskHasConsequence(t *testing.T) {
	files := contents(t, source)
	for name := range files {
		if path.Ext(name) != ".go" {
			continue
		}
		for function, isTask := range declared(t, name) {
			if method := function[strings.IndexByte(function, '.')+1:]; isTask && token.IsExported(method) {
				assert.Regexp(t, `[" ]`+method+`[" ]`, files["checks/check/consequences.go"])
			}
		}
	}
}
