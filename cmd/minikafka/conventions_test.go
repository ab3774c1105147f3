package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"minikafka/brokertest"
	"minikafka/cli"
	"minikafka/internal/testutil/testport"
)

// The rules in this file need the complete command tree, which only this package has.

// runCommandLine runs a command line in this process, and returns its standard output.
func runCommandLine(t *testing.T, line string) (string, error) {
	var out strings.Builder
	root := rootCommand()
	root.SetOut(&out)
	root.SetErr(io.Discard)
	root.SetContext(t.Context())
	err := cli.Execute(root, strings.Fields(line))
	return out.String(), err
}

// commandName returns a command's path without the program name.
func commandName(c *cobra.Command) string {
	return strings.TrimSpace(strings.TrimPrefix(c.CommandPath(), "minikafka"))
}

// actions returns the commands that do more than list their subcommands.
func actions() []*cobra.Command {
	return slices.DeleteFunc(allCommands(), func(c *cobra.Command) bool { return c.HasSubCommands() && !c.HasFlags() })
}

func TestRootHelpFitsOnOneScreen(t *testing.T) {
	for _, line := range []string{"--help", "-h", "help"} {
		help, err := runCommandLine(t, line)
		require.NoError(t, err)
		require.Regexp(t, `(?s)\nExamples:\n.*\nEveryday commands:\n  dev .*  produce .*help --all`, help)
		require.NotContains(t, help, "  acl ")
		require.LessOrEqual(t, strings.Count(help, "\n"), 40)
		require.NotRegexp(t, `.{81}`, help)
	}
}

func TestHelpShowsBoolFlagsWithoutValues(t *testing.T) {
	for _, line := range []string{"help --all", "dev --help", "help consume", "topic delete -h"} {
		help, err := runCommandLine(t, line)
		require.NoError(t, err)
		require.Regexp(t, `\n  -h, --help  +help for`, help)
		require.NotContains(t, help, "true|false")
	}
}

func TestFullHelpHasEveryCommandInAGroup(t *testing.T) {
	help, err := runCommandLine(t, "help --all")
	require.NoError(t, err)
	require.Regexp(t, `(?s)\nExamples:\n.*\nEveryday commands:\n.*  produce .*  topic .*  acl .*\nFlags:`, help)
	for _, c := range rootCommand().Commands() {
		if c.IsAvailableCommand() && c.Name() != "version" {
			require.NotEmpty(t, c.GroupID, "add %s to helpGroups", c.Name())
			require.LessOrEqual(t, len(c.Short), 66, "the summary of %s must fit in 80 columns", c.Name())
		}
	}
}

func TestEveryExampleParses(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, program := range []string{"job", "scheduler", "job.exe", "scheduler.exe"} { // lock run looks for them.
		require.NoError(t, os.WriteFile(program, nil, 0o700))
	}
	invocation := regexp.MustCompile(`(?:^|[|&] )minikafka\b((?: (?:'[^']*'|[^\s|&<>]+))*)`)
	for _, c := range actions() {
		isShown := false
		for _, match := range invocation.FindAllStringSubmatch(strings.ReplaceAll(c.Example, "\n", " | "), -1) {
			cmd, args, err := rootCommand().Find(regexp.MustCompile(`'[^']*'|\S+`).FindAllString(match[1], -1))
			require.NoError(t, err, match[0])
			require.NoError(t, cmd.Flags().Parse(args), match[0])
			require.NoError(t, cmd.ValidateArgs(cmd.Flags().Args()), match[0])
			require.NoError(t, cmd.ValidateRequiredFlags(), match[0])
			isShown = isShown || cmd.CommandPath() == c.CommandPath()
		}
		require.True(t, isShown, "%s has no example", c.CommandPath())
	}
}

func TestSameActionHasSameVerb(t *testing.T) {
	synonyms := map[string][]string{
		"list": {"ls"}, "show": {"describe", "get"}, "create": {"add"}, "alter": {"update", "edit"},
		"delete": {"rm", "remove"},
	}
	for _, c := range allCommands()[1:] {
		for verb, others := range synonyms {
			require.NotContains(t, others, c.Name(), "%s must be named %s", c.CommandPath(), verb)
		}
		require.Subset(t, c.Aliases, synonyms[c.Name()], c.CommandPath())
		for _, alias := range c.Aliases {
			found, _, _ := c.Parent().Find([]string{alias})
			require.Same(t, c, found, "the alias %s of %s is ambiguous", alias, c.CommandPath())
		}
	}
}

func TestUnknownSubcommandIsUsageError(t *testing.T) {
	for _, c := range allCommands() {
		if !c.HasSubCommands() || len(c.ValidArgs) > 0 { // Cobra rejects an argument that is not in ValidArgs.
			continue
		}
		name := commandName(c)
		for _, line := range []string{name + " bogus", name + " bogus --help", "help " + name + " bogus"} {
			_, err := runCommandLine(t, line)
			require.ErrorContains(t, err, `unknown command "bogus"`, line)
			require.Equal(t, 2, cli.ExitCode(err), line)
		}
		_, err := runCommandLine(t, "help "+name)
		require.NoError(t, err, name)
	}
}

// TestIrreversibleCommandsHaveDryRun fails for a new command until it has --dry-run or is listed here.
func TestIrreversibleCommandsHaveDryRun(t *testing.T) {
	withoutDryRun := map[string][]string{
		"reads": {
			"acl list", "backup list", "backup show", "backup verify", "broker stray list", "cluster balance status",
			"cluster check-restart", "cluster health", "cluster info", "cluster losses", "cluster quorum",
			"config check", "config show", "diff", "doctor", "dump-log", "env", "export", "generate", "group list",
			"group show", "group wait", "health", "lock check",
			"lock list", "lock show", "log-level list", "migrate check", "migrate plan", "mirror list", "mirror show",
			"mirror verify", "profile list", "profile show", "quota list", "schema check", "schema diff", "schema list",
			"schema show", "storage feature-dependencies", "storage info", "storage random-uuid",
			"storage version-mapping", "topic list", "topic show", "transaction find-hanging", "transaction list",
			"transaction show", "trace", "user list", "version",
		},
		"is a client or a broker": {
			"", "console", "consume", "container", "copy", "dev", "lock run", "perf consume", "perf produce", "produce",
			"server",
		},
		"disturbs a development broker on purpose": {
			"group test", "inject evict", "inject fail-commit", "inject kill-node", "inject lose-ack",
			"inject move-leader", "inject rebalance", "inject reject", "inject replay", "inject start-node",
			"inject stop-node",
		},
		"only adds": {
			"acl allow", "acl deny", "backup create", "generate server", "migrate controller", "schema register",
			"secrets", "topic create",
		},
		"another command reverts it": {
			"broker cordon", "broker recommission", "broker uncordon", "cluster balance cancel",
			"cluster balance pause", "cluster balance resume", "log-level set", "log-level unset",
			"mirror pause", "mirror resume",
			"profile create", "profile use", "schema config", "schema mode", "stop", "user create",
		},
	}
	var listed, found []string
	for _, names := range withoutDryRun {
		listed = append(listed, names...)
	}
	for _, c := range actions() {
		if c.Flags().Lookup("dry-run") == nil {
			found = append(found, commandName(c))
		}
	}
	require.ElementsMatch(t, listed, found)
}

func TestFormatDryRunChecksArgumentsAndWritesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("server.properties", []byte("log.dirs=data\n"), 0o600))
	const format = "storage format -t 5L6g3nShT-eMCtK--X86sw -c server.properties"
	out, err := runCommandLine(t, format+" --dry-run")
	require.NoError(t, err)
	require.Equal(t, "Would format data\n", out)
	require.NoDirExists(t, "data")
	_, err = runCommandLine(t, format+" --initial-controllers 1@localhost:9093:5L6g3nShT-eMCtK--X86sw --dry-run")
	require.ErrorContains(t, err, "controller.listener.names")
	_, err = runCommandLine(t, format)
	require.NoError(t, err)
	require.FileExists(t, filepath.Join("data", "meta.properties"))
	_, err = runCommandLine(t, format+" --dry-run")
	require.ErrorContains(t, err, "already formatted")
}

func TestHealthChecksLocalBrokerUnlessClusterIsSelected(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AppData", t.TempDir())
	addr := brokertest.Start(t).Addr
	requireHealth := func(flags, want string) {
		out, err := runCommandLine(t, "health --wait 1m "+flags)
		require.NoError(t, err, flags)
		require.Regexp(t, want, out, flags)
	}
	requireHealth("-b "+addr, "^Cluster is healthy")
	requireHealth("-X brokers="+addr+" -o json", `"status": "healthy"`)
	for _, line := range []string{"profile create prod -b " + addr, "profile use prod"} {
		_, err := runCommandLine(t, line)
		require.NoError(t, err)
	}
	requireHealth("", "^Cluster is healthy")
	requireHealth("--listen "+addr, "^$")

	_, err := runCommandLine(t, "health --listen 127.0.0.1:1")
	require.EqualError(t, err, "failed to connect to 127.0.0.1:1: "+testport.RefusedText()+"\n"+cli.NoBrokerRemedy)
	require.Equal(t, 1, cli.ExitCode(err))
	_, err = runCommandLine(t, "health -b 127.0.0.1:1")
	require.Equal(t, 3, cli.ExitCode(err))
	_, err = runCommandLine(t, "health --listen "+addr+" -b "+addr)
	require.Equal(t, 2, cli.ExitCode(err))
}

func TestKafkaToolRunsAsSubcommand(t *testing.T) {
	require.True(t, isToolSubcommand("/usr/bin/minikafka", "kafka-topics.sh"))
	require.False(t, isToolSubcommand("minikafka", "kafka-server-start"))
	require.False(t, isToolSubcommand("curl", "kafka-topics"))
}
