package server

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/protocol"
)

// metaProperties is the file that a formatted log directory has.
const metaProperties = "meta.properties"

func isFormatted(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, metaProperties))
	return err == nil
}

// StorageCommand is kafka-storage. A broker formats its directories by itself: this is for scripts that do so before.
func StorageCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "storage",
		Short: "Format log directories, as kafka-storage does",
	}
	cmd.AddCommand(formatCommand(), &cobra.Command{
		Use:   "random-uuid",
		Short: "Print a random id for a cluster",
		Args:  cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			id := protocol.NewUUID()
			_, _ = fmt.Fprintln(cmd.OutOrStdout(), base64.RawURLEncoding.EncodeToString(id[:]))
		},
	})
	return cmd
}

// formatFlags are kafka-storage format's.
type formatFlags struct {
	server    serverFlags
	clusterID string
	ignore    bool
	alone     bool
	initial   string
}

func formatCommand() *cobra.Command {
	var f formatFlags
	cmd := &cobra.Command{
		Use:   "format --cluster-id ID --config FILE",
		Short: "Format the log directories of a node",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&f.server.config, "config", "c", "", "server.properties; KAFKA_* variables are stronger")
	flags.StringVarP(&f.clusterID, "cluster-id", "t", "", "the cluster's id")
	flags.BoolVarP(&f.ignore, "ignore-formatted", "g", false, "leave directories that are formatted as they are")
	flags.StringArrayVarP(&f.server.features, "feature", "f", nil, "a feature's level, name=level")
	flags.StringArrayVarP(&f.server.users, "add-scram", "S", nil, "a user of the new cluster, SCRAM-SHA-256=[name=alice,password=...], or @FILE with one a line")
	flags.BoolVarP(&f.alone, "standalone", "s", false, "the node begins a new cluster as its only controller; others can join it")
	flags.StringVarP(&f.initial, "initial-controllers", "I", "", "the controllers that vote in a new cluster, id@host:port:directory.id, with commas between; the same for each of them")
	flags.BoolP("no-initial-controllers", "N", false, "the node joins the controllers that there are, as it does where it is told of others")
	for _, name := range []string{"config", "cluster-id"} {
		_ = cmd.MarkFlagRequired(name)
	}
	return cmd
}

func (f *formatFlags) run(cmd *cobra.Command) error {
	file, err := os.ReadFile(f.server.config)
	if err != nil {
		return err
	}
	values, _, err := config.Load(config.Sources{Defaults: config.Dev(containerData), File: file, Environ: os.Environ()})
	if err != nil {
		return err
	}
	id, err := base64.RawURLEncoding.DecodeString(f.clusterID)
	if err != nil || len(id) != 16 {
		return fmt.Errorf("Cluster ID string %s does not appear to be a valid UUID: 16 bytes in URL-safe base64 are wanted, as kafka-storage random-uuid prints them", f.clusterID) //nolint:staticcheck // Kafka's words
	}
	features, err := f.server.featureLevels()
	if err != nil {
		return err
	}
	var empty []string
	for _, dir := range config.Get(values, config.LogDirs) {
		switch {
		case !isFormatted(dir):
			empty = append(empty, dir)
		case !f.ignore:
			return fmt.Errorf("Log directory %s is already formatted. Use --ignore-formatted to ignore this directory and format the others.", dir) //nolint:staticcheck // Kafka's words
		}
	}
	if len(empty) == 0 {
		_, _ = fmt.Fprintln(cmd.OutOrStdout(), "All of the log directories are already formatted.")
		return nil
	}
	users, err := f.server.firstUsers()
	if err != nil {
		return err
	}
	if err := broker.Format(cmd.Context(), broker.Options{Config: values, ClusterID: f.clusterID, Standalone: f.alone, InitialControllers: f.initial, Features: features, Users: users}); err != nil {
		return err
	}
	for _, dir := range empty {
		_, _ = fmt.Fprintln(cmd.OutOrStdout(), "Formatting", dir)
	}
	return nil
}
