// Command minikafka is the Mini Kafka broker and its command-line tools.
//
// Without arguments it runs a development broker on localhost:9092. `minikafka server --config
// server.properties` runs a broker from a Kafka configuration file. When invoked through a symlink
// such as kafka-topics, it behaves as that Apache Kafka tool.
//
// This package only dispatches on the program name. The commands are implemented in
// [minikafka/cli] and its subpackages.
package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/cli"
	"minikafka/cli/dumplog"
	"minikafka/cli/kafkatools"
	"minikafka/cli/server"
	"minikafka/internal/lib/logguard"
)

// version is set by the linker.
var version = "dev"

func main() {
	if len(os.Args) > 1 && isToolSubcommand(os.Args[0], os.Args[1]) {
		os.Args = os.Args[1:]
	}
	name := filepath.Base(os.Args[0])
	server.ExecShell(name)
	cmd, args := commandForProgram(name, os.Args[1:])
	// Calling SetOut needlessly would also redirect cobra's usage messages from stderr.
	if out := logguard.Terminal(os.Stdout); out != os.Stdout {
		cmd.SetOut(out)
	}
	execute := cmd.Execute
	if cmd.Name() == "minikafka" {
		execute = func() error { return cli.Execute(cmd, args) }
	}
	if err := execute(); err != nil {
		if err.Error() != "" { // The message is empty if the tool already printed the error.
			fmt.Fprintln(os.Stderr, logguard.Escape(err.Error(), "\n\t"))
		}
		os.Exit(cli.ExitCode(err))
	}
}

// kafkaTools maps each supported Apache Kafka tool name to its command constructor. The container
// image has a symlink for each name.
func kafkaTools() map[string]func() *cobra.Command {
	topics := func() *cobra.Command { return server.AcceptZooKeeperOption(kafkatools.Topics()) }
	return map[string]func() *cobra.Command{
		"kafka-acls":                   kafkatools.ACLs,
		"kafka-broker-api-versions":    kafkatools.BrokerAPIVersions,
		"kafka-cluster":                kafkatools.Cluster,
		"kafka-configs":                kafkatools.Configs,
		"kafka-console-consumer":       kafkatools.ConsoleConsumer,
		"kafka-console-producer":       kafkatools.ConsoleProducer,
		"kafka-console-share-consumer": kafkatools.ConsoleShareConsumer,
		"kafka-consumer-groups":        kafkatools.ConsumerGroups,
		"kafka-consumer-perf-test":     kafkatools.ConsumerPerf,
		"kafka-delegation-tokens":      kafkatools.DelegationTokens,
		"kafka-delete-records":         kafkatools.DeleteRecords,
		"kafka-dump-log":               dumplog.Command,
		"kafka-features":               kafkatools.Features,
		"kafka-get-offsets":            kafkatools.GetOffsets,
		"kafka-groups":                 kafkatools.Groups,
		"kafka-leader-election":        kafkatools.LeaderElection,
		"kafka-log-dirs":               kafkatools.LogDirs,
		"kafka-metadata-quorum":        kafkatools.MetadataQuorum,
		"kafka-producer-perf-test":     kafkatools.ProducerPerf,
		"kafka-reassign-partitions":    kafkatools.ReassignPartitions,
		"kafka-server-start":           func() *cobra.Command { return server.StartCommand(version) },
		"kafka-server-stop":            server.StopCommand,
		"kafka-share-groups":           kafkatools.ShareGroups,
		"kafka-storage":                server.StorageCommand,
		"kafka-streams-groups":         kafkatools.StreamsGroups,
		"kafka-topics":                 topics,
		"kafka-transactions":           kafkatools.Transactions,
	}
}

// isToolSubcommand reports whether a command line begins like "minikafka kafka-topics". It excludes
// kafka-server-start and kafka-server-stop, which find a broker by its program name.
func isToolSubcommand(program, arg string) bool {
	isTool := kafkaTools()[strings.TrimSuffix(arg, ".sh")] != nil
	return isTool && !strings.HasPrefix(arg, "kafka-server-") && strings.HasPrefix(filepath.Base(program), "minikafka")
}

// commandForProgram returns the Kafka tool or the image's program with the given name, or the root command
// if there is none. The .sh suffix is optional: Apache Kafka's scripts have it and Confluent's do not.
// unparsed is args without the flags that the command has already parsed.
func commandForProgram(name string, args []string) (_ *cobra.Command, unparsed []string) {
	if cmd := server.ImageProgram(name, version); cmd != nil {
		return cmd, args
	}
	tool, ok := kafkaTools()[strings.TrimSuffix(name, ".sh")]
	if !ok {
		// The flags of the client commands allocate 1 MB, which causes a garbage collection during startup.
		cmd, startsBroker := parseBrokerCommand(args)
		if startsBroker {
			return cmd.Root(), strings.Fields(cmd.CommandPath())[1:]
		}
		if mayStartBroker := cmd != nil && cmd.HasParent(); !mayStartBroker { // As container does, with arguments.
			postponeFirstCollection()
		}
		return rootCommand(), args
	}
	cmd := tool()
	_, arguments, _ := strings.Cut(cmd.Use, " ")
	cmd.Use = strings.TrimSpace(name + " " + arguments)
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cli.OmitBoolValuesFromHelp(cmd)
	return cmd, args
}

// parseBrokerCommand returns the root, dev, server or container command with the flags of args parsed.
// ok is false for other commands, and for --help, --version and usage errors, whose output needs every command.
func parseBrokerCommand(args []string) (_ *cobra.Command, ok bool) {
	cmd, flags, err := server.RootCommand(version).Find(args)
	paths := []string{"minikafka", "minikafka dev", "minikafka server", "minikafka container"}
	if err != nil || !slices.Contains(paths, cmd.CommandPath()) {
		return nil, false
	}
	return cmd, cmd.ParseFlags(flags) == nil && cmd.Flags().NArg() == 0
}

func rootCommand() *cobra.Command {
	cmd := server.RootCommand(version)
	cmd.AddCommand(dumplog.Command(), versionCommand(), toolsCommand())
	// Setting one of cobra's templates would link text/template, whose use of reflection makes the linker keep
	// every exported method. That adds 6 MB to the binary.
	cmd.Version = versionString()
	cmd.Example = `minikafka
minikafka dev --detach
minikafka topic create orders
echo hello | minikafka produce orders
minikafka consume orders --follow
minikafka trace
minikafka stop`
	cli.AddCommands(cmd)
	if parent, _, err := cmd.Find([]string{"config"}); err == nil {
		parent.AddCommand(server.ConfigCheckCommand())
	}
	return cmd
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "minikafka version",
		Args:    cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			_, _ = fmt.Fprintln(cmd.OutOrStdout(), "minikafka", versionString())
		},
	}
}

func versionString() string { return version + " " + runtime.Version() }

// toolsCommand returns a hidden command that lists the tool names, so that install scripts can
// create a symlink for each.
func toolsCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "tools",
		Short:  "List the Apache Kafka tool names that this binary can be invoked as",
		Args:   cobra.NoArgs,
		Hidden: true,
		Run: func(cmd *cobra.Command, _ []string) {
			for _, name := range slices.Sorted(maps.Keys(kafkaTools())) {
				_, _ = fmt.Fprintln(cmd.OutOrStdout(), name)
			}
		},
	}
}
