package otherkafka

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// hangTimeout is far above the time that any cell needs, even on an overloaded machine.
const hangTimeout = time.Minute

func TestEachCommandAndEndpointWorksOrSaysWhyNot(t *testing.T) {
	testtier.Require(t, testtier.Release)
	prereq.Need(t, prereq.Maven)
	for i, version := range versions {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			runTable(t, startCluster(t, version), i)
		})
	}
}

// runTable runs each row as the reader and then as the administrator, so that both find the same state.
func runTable(t *testing.T, c cluster, versionIndex int) {
	c.seed(t)
	shared := []string{"KAFKA", c.addr, "MINI", brokerproc.Start(t).Addr, "BACKUPS", t.TempDir()}
	reader, administrator := newUser(t, "reader", shared), newUser(t, "admin", shared)
	for _, r := range table {
		outcomes := strings.Fields(r.outcomes)[versionIndex]
		reader.check(t, r, outcomes[1])
		administrator.check(t, r, outcomes[0])
	}
}

// user runs commands in its own directory, with the profile "kafka". The profile "mini" is that of a Mini Kafka.
type user struct {
	name, dir, binary, consoleURL string
	placeholders                  *strings.Replacer
}

func newUser(t *testing.T, name string, placeholders []string) *user {
	t.Helper()
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	u := &user{name: name, dir: t.TempDir(), binary: binary}
	u.placeholders = strings.NewReplacer(append([]string{"USER", name}, placeholders...)...)
	writeLines(t, filepath.Join(u.dir, "client.properties"), "security.protocol=SASL_PLAINTEXT",
		"sasl.mechanism=PLAIN", "sasl.username="+name, "sasl.password="+name+"-secret")
	writeLines(t, filepath.Join(u.dir, "state.yaml"), stateFile)
	for _, line := range []string{
		"profile create kafka -b KAFKA --command-config client.properties", "profile create mini -b MINI",
		"profile use kafka",
	} {
		out, err := u.command(t.Context(), line).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	console := u.command(t.Context(), "console --allow-writes --listen 127.0.0.1:0")
	stdout, err := console.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, brokerproc.StartChild(console))
	t.Cleanup(func() { _ = console.Wait() }) // The test's context kills it.
	banner, err := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err)
	u.consoleURL = regexp.MustCompile(`http://\S+`).FindString(banner)
	return u
}

func (u *user) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, u.binary, strings.Fields(u.placeholders.Replace(line))...)
	cmd.Dir, cmd.Stdin = u.dir, strings.NewReader("a-long-password\n")
	cmd.Env = []string{"HOME=" + u.dir, "XDG_CONFIG_HOME=" + u.dir, "PATH=" + os.Getenv("PATH")}
	return cmd
}

var (
	endpointPattern  = regexp.MustCompile(`^([A-Z]+) (/[^ ?]*)(\S*) ?(.*)$`) // The method, path, query and body.
	pathValuePattern = regexp.MustCompile(`\{(\w+)=([^}]*)\}`)
)

// run returns the output of a command, or the body of an endpoint's response.
func (u *user) run(ctx context.Context, line string) (output string, ok bool, _ error) {
	m := endpointPattern.FindStringSubmatch(u.placeholders.Replace(line))
	if m == nil {
		out, err := u.command(ctx, line).CombinedOutput()
		if errors.As(err, new(*exec.ExitError)) {
			return string(out), false, ctx.Err()
		}
		return string(out), true, err
	}
	url := u.consoleURL + "/api/v1" + pathValuePattern.ReplaceAllString(m[2], "$2") + m[3]
	req, err := http.NewRequestWithContext(ctx, m[1], url, strings.NewReader(m[4]))
	if err != nil {
		return "", false, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", false, err
	}
	defer func() { _ = resp.Body.Close() }()
	ok = resp.StatusCode == http.StatusOK
	if ok && strings.HasSuffix(m[2], "/tail") { // The stream does not end.
		return readUntilRecords(resp.Body), true, ctx.Err()
	}
	body, err := io.ReadAll(resp.Body)
	return string(body), ok, err
}

func readUntilRecords(stream io.Reader) (text string) {
	for lines := bufio.NewScanner(stream); !strings.Contains(text, `"offset"`) && lines.Scan(); {
		text += lines.Text() + "\n"
	}
	return text
}

// The wording of each outcome.
var (
	leftOut     = regexp.MustCompile(`left out`)
	denied      = regexp.MustCompile(`AUTHORIZATION_FAILED|principal (needs|lacks)|Grant access|authorization failed`)
	unsupported = regexp.MustCompile(`does not support|needs? Mini Kafka|only the console of a Mini Kafka`)
	// falseFault matches what blames a healthy cluster, or is no sentence for a user.
	falseFault = regexp.MustCompile(`(?m)^FAIL|no controller quorum|unhealthy|unknown state|timed out|too old|` +
		`not respond|unreachable|is down|"incomplete"|warning: failed|UNKNOWN_SERVER_ERROR|UNSUPPORTED_VERSION|` +
		`shard error|\? free|Request\(processor|is unavailable|not all partitions`)
	// Kafka's documentation of configs mentions faults, and has HTML.
	documentation = regexp.MustCompile(`"documentation":"(\\.|[^"\\])*"`)
	markup        = regexp.MustCompile(`</\w+>|<(br|p|li)\b|&\w+;`)
)

func (u *user) check(t *testing.T, r row, outcome byte) {
	if outcome == '-' {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	output, ok, err := u.run(ctx, r.line)
	t.Logf("%s: %s\n%.4000s", u.name, r.line, output)
	cell := u.name + ": " + r.line
	if !assert.NoError(t, err, cell) {
		return
	}
	assert.Empty(t, falseFault.FindString(documentation.ReplaceAllString(output, "")), "false fault in %s", cell)
	assert.Empty(t, markup.FindString(output), "false fault in %s: HTML", cell)
	actual := byte('?')
	hasResult := regexp.MustCompile(u.placeholders.Replace(r.want)).MatchString(output)
	switch {
	case ok && hasResult && leftOut.MatchString(output):
		actual = 'p'
	case ok && hasResult:
		actual = 'w'
	case hasResult && outcome == 'r':
		actual = 'r'
	case !ok && denied.MatchString(output):
		actual = 'd'
	case !ok && unsupported.MatchString(output):
		actual = 'u'
	}
	assert.Equal(t, string(outcome), string(actual), "the outcome of %s", cell)
}

func TestTableHasEveryCommand(t *testing.T) {
	testtier.Require(t, testtier.CI)
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	// A command that only groups others has no examples.
	sections := regexp.MustCompile(`(?ms)^(Usage|Aliases|Examples|Flags|Global Flags):$.*?(\n\n|\z)`)
	subcommand := regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +[A-Z]`)
	var walk func(path string)
	walk = func(path string) {
		if _, ok := notApplicable[strings.TrimSpace(path)]; ok {
			return
		}
		args := strings.Fields("help --all " + path) // The root's --help lists only the everyday commands.
		help, err := exec.CommandContext(t.Context(), binary, args...).Output()
		require.NoError(t, err, path)
		_, rest, _ := strings.Cut(string(help), "\nUsage:")
		children := subcommand.FindAllStringSubmatch(sections.ReplaceAllString("Usage:"+rest, ""), -1)
		isGroup := path == "" || len(children) > 0 && !strings.Contains(rest, "\nExamples:")
		hasRow := slices.ContainsFunc(table, func(r row) bool {
			arguments, ok := strings.CutPrefix(r.line+" ", path)
			isChild := func(child []string) bool { return strings.HasPrefix(arguments, child[1]+" ") }
			return ok && !slices.ContainsFunc(children, isChild)
		})
		assert.True(t, isGroup || hasRow, "add the command %q to table or to notApplicable", path)
		for _, child := range children {
			walk(path + child[1] + " ")
		}
	}
	walk("")
}

func TestTableHasEveryEndpoint(t *testing.T) {
	testtier.Require(t, testtier.CI)
	var listed, routes []string
	for _, r := range table {
		if m := endpointPattern.FindStringSubmatch(r.line); m != nil {
			listed = append(listed, m[1]+" "+pathValuePattern.ReplaceAllString(m[2], "{$1}"))
		}
	}
	for name := range notApplicable {
		if endpointPattern.MatchString(name) {
			listed = append(listed, name)
		}
	}
	files, err := filepath.Glob(filepath.Join(brokerproc.CompatTestsDir(), "..", "console", "*.go"))
	require.NoError(t, err)
	route := regexp.MustCompile(`"([A-Z]+ )/api/v1(/[^"]*[^"/])"`)
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, m := range route.FindAllStringSubmatch(string(source), -1) {
			routes = append(routes, m[1]+m[2])
		}
	}
	slices.Sort(listed)
	slices.Sort(routes)
	assert.ElementsMatch(t, slices.Compact(routes), slices.Compact(listed),
		"each route of the console (A) belongs in table or in notApplicable (B)")
}
