package server

import (
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"minikafka/broker"
	"minikafka/cli/kafkatools"
	"minikafka/config"
	"minikafka/metadata"
)

// migrateCommand takes a running cluster from Apache Kafka to Mini Kafka, or back: docs/operations/migration.md has the steps.
func migrateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "Move a running cluster from Apache Kafka to Mini Kafka, and back, while its clients go on",
	}
	cmd.AddCommand(kafkatools.MigrateCheck(metadata.CheckWritten), kafkatools.MigratePlan(), successorCommand())
	return cmd
}

// successorCommand prepares the first new controller. The directory is in Kafka's format, so either program may start on it.
func successorCommand() *cobra.Command {
	var file string
	var from []string
	cmd := &cobra.Command{
		Use:   "controller --config FILE --from DIR [--from DIR…]",
		Short: "Prepare a controller, of Mini Kafka or of Apache Kafka, that takes the place of others, which are stopped, with their metadata",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			const unnamed = "not named"
			values, _, err := config.Load(config.Sources{Defaults: config.Dev(unnamed), File: text, Environ: os.Environ()})
			if err != nil {
				return err
			}
			if !config.IsController(values) {
				return fmt.Errorf("%s is not a controller's: process.roles has to name that role", file)
			}
			if err := kafkatools.MigrateDoubts(file, values); err != nil {
				return err
			}
			dirs := config.Get(values, config.LogDirs)
			if slices.Contains(dirs, unnamed) {
				return fmt.Errorf("%s has no log.dirs: name the directory there, as each program has a default of its own", file)
			}
			if own := config.Get(values, config.MetadataLogDir); own != "" {
				dirs = append([]string{own}, dirs...)
			}
			for _, dir := range dirs {
				if isFormatted(dir) {
					return fmt.Errorf("log directory %s belongs to a node already: the new controller needs an empty one, and a node.id that no other has", dir)
				}
			}
			if err := broker.Format(cmd.Context(), broker.Options{Config: values, Predecessors: from}); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "The metadata is in %s. Start the controller: minikafka server --config %s\n"+
				"Or, on the way to Apache Kafka, without formatting: kafka-server-start.sh %[2]s\n", dirs[0], file)
			return err
		},
	}
	cmd.Flags().StringVarP(&file, "config", "c", "", "server.properties of the new controller")
	cmd.Flags().StringArrayVar(&from, "from", nil, "log directory of an old controller, or a copy of its meta.properties and __cluster_metadata-0; more than half of them are needed")
	for _, name := range []string{"config", "from"} {
		_ = cmd.MarkFlagRequired(name)
	}
	return cmd
}
