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

// metaPropertiesFile is the file whose presence marks a log directory as formatted.
const metaPropertiesFile = "meta.properties"

func isFormatted(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, metaPropertiesFile))
	return err == nil
}

// StorageCommand returns kafka-storage. The broker formats its log directories automatically; the
// command exists for scripts that format them explicitly.
func StorageCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "storage",
		Short: "Format log directories, as kafka-storage does",
	}
	cmd.AddCommand(formatCommand(), &cobra.Command{
		Use:   "random-uuid",
		Short: "Print a random cluster ID",
		Args:  cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			id := protocol.NewUUID()
			_, _ = fmt.Fprintln(cmd.OutOrStdout(), base64.RawURLEncoding.EncodeToString(id[:]))
		},
	})
	return cmd
}

// formatFlags holds the flags of kafka-storage format.
type formatFlags struct {
	server             serverFlags
	clusterID          string
	ignoreFormatted    bool
	standalone         bool
	initialControllers string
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
	flags.StringVarP(&f.server.config, "config", "c", "", "path to server.properties; KAFKA_* variables take precedence")
	flags.StringVarP(&f.clusterID, "cluster-id", "t", "", "cluster ID")
	flags.BoolVarP(&f.ignoreFormatted, "ignore-formatted", "g", false, "skip directories that are already formatted")
	flags.StringArrayVarP(&f.server.features, "feature", "f", nil, "feature level, as name=level")
	flags.StringArrayVarP(&f.server.users, "add-scram", "S", nil, "SCRAM user of the new cluster, as SCRAM-SHA-256=[name=alice,password=...], or @FILE with one user per line")
	flags.BoolVarP(&f.standalone, "standalone", "s", false, "bootstrap a new cluster with this node as the only voter; more controllers can join later")
	flags.StringVarP(&f.initialControllers, "initial-controllers", "I", "", "comma-separated initial voters, as id@host:port:directory.id; must be the same on every controller")
	flags.BoolP("no-initial-controllers", "N", false, "join an existing quorum (the default if other controllers are configured)")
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
	values, _, err := config.Load(config.Sources{Defaults: config.DevDefaults(containerDataDir), File: file, Environ: os.Environ()})
	if err != nil {
		return err
	}
	id, err := base64.RawURLEncoding.DecodeString(f.clusterID)
	if err != nil || len(id) != 16 {
		return fmt.Errorf("Cluster ID string %s does not appear to be a valid UUID: expected 16 bytes in URL-safe base64, as printed by kafka-storage random-uuid", f.clusterID) //nolint:staticcheck // matches Apache Kafka's message
	}
	features, err := f.server.featureLevels()
	if err != nil {
		return err
	}
	var unformatted []string
	for _, dir := range config.Get(values, config.LogDirs) {
		switch {
		case !isFormatted(dir):
			unformatted = append(unformatted, dir)
		case !f.ignoreFormatted:
			return fmt.Errorf("Log directory %s is already formatted. Use --ignore-formatted to ignore this directory and format the others.", dir) //nolint:staticcheck // matches Apache Kafka's message
		}
	}
	if len(unformatted) == 0 {
		_, _ = fmt.Fprintln(cmd.OutOrStdout(), "All of the log directories are already formatted.")
		return nil
	}
	users, err := f.server.initialSCRAMUsers()
	if err != nil {
		return err
	}
	if err := broker.Format(cmd.Context(), broker.Options{Config: values, ClusterID: f.clusterID, Standalone: f.standalone, InitialControllers: f.initialControllers, Features: features, Users: users}); err != nil {
		return err
	}
	for _, dir := range unformatted {
		_, _ = fmt.Fprintln(cmd.OutOrStdout(), "Formatting", dir)
	}
	return nil
}
