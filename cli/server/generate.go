package server

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"
)

// generatedFiles holds the output of `minikafka generate`. templates_test.go renders the 1-, 3- and
// 5-node variants from testdata/generate.
//
//go:generate cp ../../docs/alerts.yml generate/alerts
//go:embed generate
var generatedFiles embed.FS

// generateCommand returns the command that prints deployment and monitoring configuration files.
func generateCommand() *cobra.Command {
	var nodes int
	var hosts hostFlags
	var tls, sasl, durable, registry bool
	var autoscale string
	cmd := &cobra.Command{
		Use:   "generate compose|systemd|properties|k8s|prometheus|alerts|grafana",
		Short: "Print a deployment or monitoring configuration file",
		Long: `Print a deployment file (Docker Compose, systemd unit, server.properties, Kubernetes manifest)
or a monitoring file (Prometheus configuration, alert rules, Grafana dashboard).`,
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"compose", "systemd", "properties", "k8s", "prometheus", "alerts", "grafana"},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkGenerateFlags(args[0], nodes, tls || sasl, autoscale); err != nil {
				return err
			}
			output, err := hosts.render(args[0], nodes)
			if err == nil && output == "" {
				output, err = readGeneratedFile(args[0], nodes, tls, sasl)
			}
			if err == nil && durable {
				output, err = addDurableMode(args[0], output)
			}
			if err == nil && registry {
				output, err = addSchemaRegistry(args[0], output, tls, sasl)
			}
			if err == nil && autoscale != "" {
				output, err = addAutoscaler(output, autoscale, nodes, tls || sasl)
			}
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), output)
			return err
		},
	}
	hosts.register(cmd.Flags())
	cmd.Flags().IntVar(&nodes, "nodes", 1, "number of nodes: 1, 3 or 5")
	cmd.Flags().BoolVar(&tls, "tls", false, "compose, k8s and prometheus: encrypt all connections with TLS")
	cmd.Flags().BoolVar(&sasl, "sasl", false,
		"compose and k8s: authenticate clients and nodes with SCRAM, and enforce ACLs; prometheus: scrape such a cluster")
	cmd.Flags().BoolVar(&durable, "durable", false,
		"deployment files: acknowledge writes only after fsync, so that they survive a power failure of all nodes")
	cmd.Flags().BoolVar(&registry, "schema-registry", false,
		"deployment files: serve the schema registry on port 8081, and publish it")
	cmd.Flags().StringVar(&autoscale, "autoscale", "",
		"k8s only: add an autoscaler that keeps the number of brokers within MIN:MAX")
	return cmd
}

// checkGenerateFlags returns an error if the node count is invalid, or if the security or autoscaling
// flags do not apply to a kind of file.
func checkGenerateFlags(kind string, nodes int, secured bool, autoscale string) error {
	if nodes != 1 && nodes != 3 && nodes != 5 {
		return fmt.Errorf(
			"invalid --nodes %d: must be 1, 3 or 5, because the controller quorum needs a majority",
			nodes)
	}
	if err := checkSecurityFlags(kind); err != nil && secured {
		return err
	}
	if autoscale != "" && (kind != "k8s" || nodes == 1) {
		return errors.New("--autoscale applies only to k8s with --nodes 3 or 5")
	}
	return nil
}

// readGeneratedFile returns the embedded file of a kind, in its variant for the options if it has any.
func readGeneratedFile(kind string, nodes int, tls, sasl bool) (string, error) {
	text, err := generatedFiles.ReadFile("generate/" + kind)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = generatedFiles.ReadFile("generate/" + deploymentFileName(kind, nodes, tls, sasl))
	}
	return string(text), err
}

// checkSecurityFlags returns an error that says what to do instead if --tls and --sasl do not apply
// to a kind of file.
func checkSecurityFlags(kind string) error {
	switch kind {
	case "systemd", "properties":
		return fmt.Errorf("--tls and --sasl do not apply to %s: generate the file without them, run `minikafka secrets /etc/minikafka/secrets --tls HOST,… --sasl`, "+
			"and add the settings from the section \"Hosts with systemd\" of docs/operations/security.md to server.properties", kind)
	case "alerts", "grafana":
		return fmt.Errorf(
			"--tls and --sasl do not apply to %s: the file is the same for a secured cluster, so omit them",
			kind)
	}
	return nil
}

// deploymentFileName returns the name of the embedded file for a node count and security options.
func deploymentFileName(kind string, nodes int, tls, sasl bool) string {
	name := fmt.Sprintf("%s-%d", kind, nodes)
	if tls {
		name += "-tls"
	}
	if sasl {
		name += "-sasl"
	}
	return name
}
