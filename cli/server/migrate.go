package server

import (
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"minikafka/broker"
	"minikafka/cli"
	"minikafka/cli/kafkatools"
	"minikafka/config"
	"minikafka/internal/lib/textfile"
	"minikafka/internal/server/metadata"
)

// migrateCommand returns the commands for live migration between Apache Kafka and Mini Kafka. See
// docs/operations/migration.md.
func migrateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "Migrate a running cluster from Apache Kafka, or back",
	}
	check := kafkatools.MigrateCheck(cli.WithClient, metadata.CheckControllerFeature)
	plan := kafkatools.MigratePlan(cli.WithClient)
	check.Example = "minikafka migrate check --bootstrap-server kafka1:9092"
	plan.Example = "minikafka migrate plan --bootstrap-server kafka1:9092 --broker-map 1:4,2:5,3:6 > plan.json"
	cmd.AddCommand(check, plan, migrateControllerCommand())
	return cmd
}

// migrateControllerCommand returns the command that formats the first new controller from the old
// controllers' metadata log. The directory is in Kafka's format, so either implementation can start
// on it.
func migrateControllerCommand() *cobra.Command {
	var file string
	var from []string
	cmd := &cobra.Command{
		Use:     "controller --config FILE --from DIR [--from DIR…]",
		Short:   "Format a new Mini Kafka or Apache Kafka controller with the metadata of the stopped old controllers",
		Example: "minikafka migrate controller --config controller.properties --from old1 --from old2",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := textfile.ReadProperties(file)
			if err != nil {
				return err
			}
			const unsetDir = "not set"
			values, _, err := config.Load(config.Sources{
				Defaults: config.DevDefaults(unsetDir),
				File:     text,
				Environ:  os.Environ(),
			})
			if err != nil {
				return err
			}
			if !config.IsController(values) {
				return fmt.Errorf("%s is not a controller configuration: process.roles must include controller", file)
			}
			if err := kafkatools.CheckMigrationAuth(file, values); err != nil {
				return err
			}
			dirs := config.Get(values, config.LogDirs)
			if slices.Contains(dirs, unsetDir) {
				return fmt.Errorf("%s has no log.dirs: set it explicitly, because Mini Kafka and Apache Kafka have different defaults", file)
			}
			if metadataDir := config.Get(values, config.MetadataLogDir); metadataDir != "" {
				dirs = append([]string{metadataDir}, dirs...)
			}
			for _, dir := range dirs {
				if isFormatted(dir) {
					return fmt.Errorf("log directory %s is already formatted: the new controller needs an empty directory and an unused node.id", dir)
				}
			}
			if err := broker.Format(cmd.Context(), broker.Options{Config: values, Predecessors: from}); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(),
				"Metadata written to %s. Start the controller: minikafka server --config %s\n"+
					"To migrate to Apache Kafka instead, skip formatting and run: kafka-server-start.sh %[2]s\n", dirs[0],
				file)
			return err
		},
	}
	cmd.Flags().StringVarP(&file, "config", "c", "", "server.properties of the new controller")
	cmd.Flags().StringArrayVar(&from, "from", nil,
		"log directory of an old controller, or a copy of its meta.properties and __cluster_metadata-0; repeat for a majority of the voters")
	for _, name := range []string{"config", "from"} {
		_ = cmd.MarkFlagRequired(name)
	}
	return cmd
}
