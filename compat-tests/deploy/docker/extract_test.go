package docker

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	repository = "../../.."
	image      = "localhost/minikafka"
	// lanAddress stands for a host's address on its network in docs/guides/docker.md.
	lanAddress = "192.0.2.10"
)

// commandKind determines how a documented command is prepared and checked.
type commandKind int

const (
	unknown      commandKind = iota
	plain                    // It only has to succeed.
	consumes                 // It prints the record "hello".
	printsHelp               // It prints the image's help, which has further commands.
	startsBroker             // It prints the ID of a broker's container.
	buildsImage
	loadsImage
	startsCompose
	runsComposeService // It prints the record "hello", and uses the page's Compose file.
	runsSeededService  // It prints the records of examples/seed, and uses the page's Compose file.
	stopsCompose       // It uses the page's Compose file.
	startsHostBroker   // It starts a broker in the background, outside a container.
	testsGroup         // It needs the container minikafka with the test API.
)

// classify returns the kind of a command line.
func classify(command string) commandKind {
	for _, c := range []struct {
		pattern string
		kind    commandKind
	}{
		{`^docker build .*-t ` + image + ` \.$`, buildsImage},
		{`^docker load -i \S+$`, loadsImage},
		{`^docker compose up -d --wait$`, startsCompose},
		{`^docker compose down -v$`, stopsCompose},
		{`^docker compose run --rm shop$`, runsSeededService},
		{`^docker compose run --rm \S+$`, runsComposeService},
		{`^docker exec -it minikafka minikafka group test `, testsGroup},
		{`^minikafka --.* &$`, startsHostBroker},
		// This broker has one fixed advertised address, which the rest of its block uses.
		{`^docker run -d .*-p ` + lanAddress + `:.* ` + image + `$`, plain},
		// These brokers require a login or TLS, which the rest of their blocks use.
		{`^docker run -d .*` + image + ` minikafka dev (--tls )?--user \S+( --schema-registry)?$`, plain},
		{`^docker run -d .*-e MINIKAFKA_TLS=true .*` + image + `$`, plain},
		{`^(docker cp|curl -f --cacert) `, plain},
		{`^docker run -d .*` + image + `( minikafka dev .*)?$`, startsBroker},
		{`^docker run --rm ` + image + ` --help$`, printsHelp},
		{`^(docker (exec|run --rm) .* consume |kcat .* -C )`, consumes},
		{`^echo hello \| (docker (exec|run --rm) -i .* produce |kcat .* -P$)`, plain},
		{`^docker (tag|rm|volume rm|network create|exec \S+ (minikafka (health|inject)|kafka-topics\.sh|curl -f)) `, plain},
		{`^(minikafka health|echo hello \| minikafka produce) `, plain},
		{`^minikafka generate compose .*>compose\.yaml$`, plain},
	} {
		if regexp.MustCompile(c.pattern).MatchString(command) {
			return c.kind
		}
	}
	return unknown
}

// block is a code block with at least one docker command.
type block struct {
	page        string
	commands    []string // Continued lines are joined.
	composeFile string   // The page's first Compose file, or empty.
}

var (
	dockerCommand = regexp.MustCompile(`(^|[\s(;|&])docker(-compose)?\s+[a-z-]`)
	// An inline span with up to three words, such as `docker run -p`, names a command instead of giving one.
	inlineCommand = regexp.MustCompile("`docker(-compose)?( [^` ]+){3,}`")
	continuation  = regexp.MustCompile(`\s*\\\n\s*`)
	composeFile   = regexp.MustCompile("(?s)```yaml\n(services:.*?)```")
)

// parseBlocks returns the fenced and indented code blocks of a Markdown page that have a docker command.
func parseBlocks(page, text string) (blocks []block) {
	var commands []string
	compose := ""
	if m := composeFile.FindStringSubmatch(text); m != nil {
		compose = m[1]
	}
	isFenced := false
	for line := range strings.Lines(continuation.ReplaceAllString(text, " ") + "\n.") {
		code := strings.TrimSpace(line)
		isFence := strings.HasPrefix(code, "```")
		isFenced = isFenced != isFence
		switch {
		case code == "" || isFenced && strings.HasPrefix(code, "#"):
		case !isFence && (isFenced || strings.HasPrefix(line, "    ")):
			commands = append(commands, code)
		default:
			if slices.ContainsFunc(commands, dockerCommand.MatchString) {
				blocks = append(blocks, block{page, commands, compose})
			}
			commands = nil
		}
	}
	return blocks
}

// documentedBlocks returns the distinct blocks of the user documentation, starting with the README's. It fails
// for a docker command that the tests cannot run.
func documentedBlocks(t *testing.T) (blocks []block) {
	files := os.DirFS(repository)
	pages := []string{"README.md", "README.zh.md", "examples/README.md"}
	require.NoError(t, fs.WalkDir(files, "docs", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".md" {
			pages = append(pages, name)
		}
		return err
	}))
	for _, page := range pages {
		text, err := fs.ReadFile(files, page)
		require.NoError(t, err)
		require.Empty(t, inlineCommand.FindString(string(text)), "%s: move the command to a code block", page)
		for _, b := range parseBlocks(page, string(text)) {
			for _, command := range b.commands {
				require.NotEqual(t, unknown, classify(command), "%s: add this command to classify: %s", page, command)
			}
			isSame := func(other block) bool { return slices.Equal(other.commands, b.commands) }
			if !slices.ContainsFunc(blocks, isSame) {
				blocks = append(blocks, b)
			}
		}
	}
	require.NotEmpty(t, blocks)
	require.Equal(t, "README.md", blocks[0].page)
	return blocks
}

func TestDocumentedCommandsAreFoundInEveryKindOfBlock(t *testing.T) {
	const page = "Use `docker run -p`:\n\n    docker a \\\n      b\n\n    c\nText.\n" +
		"- Item:\n  ```sh\n  # Comment.\n  $ sudo docker pull d\n  ```\n```\nls docker/e\n```\n    x | docker-compose f"
	var got [][]string
	for _, b := range parseBlocks("", page) {
		got = append(got, b.commands)
		require.Equal(t, unknown, classify(b.commands[0]))
	}
	require.Equal(t, [][]string{{"docker a b", "c"}, {"$ sudo docker pull d"}, {"x | docker-compose f"}}, got)
}
