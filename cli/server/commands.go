// Package server implements the minikafka subcommands that run or provision a broker: server, dev,
// container, health, storage, migrate, generate, secrets, prestart and prestop, plus
// kafka-server-start and kafka-server-stop.
//
// server.go turns flags, environment variables and server.properties into a running
// [broker.Broker].
package server

//go:generate go test -count=1 -vet=off -run TestPlansAreCurrent . -update

import (
	"fmt"

	"github.com/spf13/cobra"
)

const rootHelp = `A Kafka-compatible broker for development and tests, with tools for any Kafka.

Without a command, runs a development broker on localhost:9092 and stores data
in ./minikafka-data. It takes the same flags as minikafka dev.`

// RootCommand returns the minikafka command with this package's subcommands. Without a subcommand
// it runs the development mode. The version is logged at startup.
func RootCommand(version string) *cobra.Command {
	cmd := withDevMode(&cobra.Command{
		Use:           "minikafka",
		Short:         "A Kafka-compatible message broker",
		Long:          rootHelp,
		SilenceUsage:  true,
		SilenceErrors: true,
	}, version)
	dev := withDevMode(&cobra.Command{
		Use:   "dev",
		Short: "Run a development broker or cluster (the default command)",
		Long: `Run a development broker on localhost:9092, and store its data in ./minikafka-data.
This is also what minikafka does without a command. In a flag, port 0 selects a free port.

With --detach, the broker runs in the background, and takes other ports if the default ones are busy.
Commands in this directory and below then use it without flags. See also minikafka env and minikafka stop.`,
		Example: "minikafka dev --detach\nminikafka dev --topic orders:3 --schema-registry\n" +
			"minikafka dev --nodes 3 --data-dir cluster",
		Args: cobra.NoArgs,
	}, version)
	cmd.AddCommand(serverCommand(version), containerCommand(version), healthCommand(), dev,
		StorageCommand(), migrateCommand(), generateCommand(), secretsCommand(), preStartCommand(), preStopCommand())
	return cmd
}

func serverCommand(version string) *cobra.Command {
	s := serverFlags{version: version}
	cmd := &cobra.Command{
		Use:     "server",
		Short:   "Run a broker from a server.properties file",
		Long:    "Run a broker configured by a properties file, KAFKA_* variables and --override (highest precedence).",
		Example: "minikafka server --config server.properties",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("unexpected argument %q; to load a properties file, run: %s --config FILE",
					args[0], cmd.CommandPath())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return s.run(cmd.Context(), cmd.OutOrStdout(), false) },
	}
	s.register(cmd)
	return cmd
}
