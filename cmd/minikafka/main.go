// Command minikafka is the Mini Kafka broker. Without arguments it is a broker for development on
// 127.0.0.1:9092. `minikafka server --config server.properties` runs one as Kafka's configuration says. Called by the name
// of one of Kafka's tools, it is that tool.
//
// server.go leads from the command line to a Broker.
//
// Next: [minikafka/cli/kafkatools], which are in the same binary.
package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/cli"
	"minikafka/cli/dumplog"
	"minikafka/cli/kafkatools"
	"minikafka/cli/server"
)

// version is set by the linker.
var version = "dev"

func main() {
	name := filepath.Base(os.Args[0])
	server.ExecShell(name)
	if err := command(name).Execute(); err != nil {
		if err.Error() != "" { // a tool that has said it
			fmt.Fprintln(os.Stderr, err)
		}
		os.Exit(cli.Status(err))
	}
}

// programs are what the binary also is, by the name that it is called with. Apache Kafka's end in .sh, Confluent's do
// not: both work. The image links all of them.
func programs() map[string]func() *cobra.Command {
	return map[string]func() *cobra.Command{
		"kafka-acls":                kafkatools.ACLs,
		"kafka-broker-api-versions": kafkatools.BrokerAPIVersions,
		"kafka-cluster":             kafkatools.Cluster,
		"kafka-configs":             kafkatools.Configs,
		"kafka-console-consumer":    kafkatools.ConsoleConsumer,
		"kafka-console-producer":    kafkatools.ConsoleProducer,
		"kafka-consumer-groups":     kafkatools.ConsumerGroups,
		"kafka-consumer-perf-test":  kafkatools.ConsumerPerf,
		"kafka-delegation-tokens":   kafkatools.DelegationTokens,
		"kafka-delete-records":      kafkatools.DeleteRecords,
		"kafka-dump-log":            dumplog.Command,
		"kafka-features":            kafkatools.Features,
		"kafka-get-offsets":         kafkatools.GetOffsets,
		"kafka-groups":              kafkatools.Groups,
		"kafka-leader-election":     kafkatools.LeaderElection,
		"kafka-log-dirs":            kafkatools.LogDirs,
		"kafka-metadata-quorum":     kafkatools.MetadataQuorum,
		"kafka-producer-perf-test":  kafkatools.ProducerPerf,
		"kafka-reassign-partitions": kafkatools.ReassignPartitions,
		"kafka-server-start":        func() *cobra.Command { return server.StartCommand(version) },
		"kafka-server-stop":         server.StopCommand,
		"kafka-storage":             server.StorageCommand,
		"kafka-topics":              kafkatools.Topics,
		"kafka-transactions":        kafkatools.Transactions,
	}
}

// command is the one that the program's name asks for.
func command(name string) *cobra.Command {
	tool, ok := programs()[strings.TrimSuffix(name, ".sh")]
	if !ok {
		return root()
	}
	cmd := tool()
	_, arguments, _ := strings.Cut(cmd.Use, " ")
	cmd.Use = strings.TrimSpace(name + " " + arguments)
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	return cmd
}

func root() *cobra.Command {
	cmd := server.RootCommand(version)
	cmd.AddCommand(dumplog.Command(), versionCommand(), toolsCommand())
	cli.Add(cmd)
	return cmd
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			v := version
			if info, ok := debug.ReadBuildInfo(); ok {
				v += " " + info.GoVersion
			}
			_, _ = fmt.Fprintln(cmd.OutOrStdout(), "minikafka", v)
		},
	}
}

// toolsCommand is for whoever installs the binary: a link for each name makes it that program.
func toolsCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "tools",
		Short:  "Print the names of Apache Kafka's tools that this program is when it is called by them",
		Args:   cobra.NoArgs,
		Hidden: true,
		Run: func(cmd *cobra.Command, _ []string) {
			for _, name := range slices.Sorted(maps.Keys(programs())) {
				_, _ = fmt.Fprintln(cmd.OutOrStdout(), name)
			}
		},
	}
}
