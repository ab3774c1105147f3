package server

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"
)

// Those for 1, 3 and 5 nodes are made by plans_test.go.
//
//go:generate cp ../../docs/alerts.yml generate/alerts
//go:embed generate
var generated embed.FS

// generateCommand prints a file to begin with.
func generateCommand() *cobra.Command {
	var nodes int
	var tls, sasl bool
	cmd := &cobra.Command{
		Use:   "generate compose|systemd|properties|k8s|prometheus|alerts|grafana",
		Short: "Print a file that runs a broker, or several, or that watches them",
		Long: `Print a file that runs a broker, or several: for Docker's compose, for systemd with its server.properties, for Kubernetes.
Or one that watches them: Prometheus' configuration and alert rules, and a dashboard to import into Grafana.`,
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"compose", "systemd", "properties", "k8s", "prometheus", "alerts", "grafana"},
		RunE: func(cmd *cobra.Command, args []string) error {
			if nodes != 1 && nodes != 3 && nodes != 5 {
				return fmt.Errorf("--nodes %d: a cluster decides by majority, so it has 3 or 5 nodes, or 1", nodes)
			}
			if nodes > 1 && (args[0] == "systemd" || args[0] == "properties") {
				return fmt.Errorf("--nodes %d: this file is for one machine; docs/reference/configs.md says how nodes are told of each other", nodes)
			}
			if (tls || sasl) && args[0] != "compose" {
				return errors.New("--tls and --sasl are for compose; docs/operations/security.md says how brokers have them elsewhere")
			}
			text, err := generated.ReadFile("generate/" + args[0])
			if errors.Is(err, fs.ErrNotExist) {
				text, err = generated.ReadFile("generate/" + planFile(args[0], nodes, tls, sasl))
			}
			if err != nil {
				return err
			}
			_, err = cmd.OutOrStdout().Write(text)
			return err
		},
	}
	cmd.Flags().IntVar(&nodes, "nodes", 1, "1, 3 or 5")
	cmd.Flags().BoolVar(&tls, "tls", false, "for compose: all connections use TLS, by a certificate that the first start makes")
	cmd.Flags().BoolVar(&sasl, "sasl", false, "for compose: clients and nodes log in by SCRAM, with passwords that the first start makes")
	return cmd
}

// planFile is the file for so many nodes.
func planFile(kind string, nodes int, tls, sasl bool) string {
	name := fmt.Sprintf("%s-%d", kind, nodes)
	if tls {
		name += "-tls"
	}
	if sasl {
		name += "-sasl"
	}
	return name
}
