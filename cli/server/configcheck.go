package server

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"minikafka/broker"
	"minikafka/config"
)

// ConfigCheckCommand returns `minikafka config check`, which validates a static configuration
// without binding ports or opening log directories.
func ConfigCheckCommand() *cobra.Command {
	s := serverFlags{dataDir: "minikafka-data"}
	var all bool
	cmd := &cobra.Command{
		Use:     "check --config FILE",
		Short:   "Report which settings of a server.properties file are applied, irrelevant or rejected, without starting a node",
		Example: "minikafka config check --config server.properties",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s.environ = os.Environ()
			return s.checkConfig(cmd.OutOrStdout(), all)
		},
	}
	cmd.Flags().StringVar(&s.config, "config", "", "path to a server.properties file; KAFKA_* variables apply as they do at startup")
	cmd.Flags().StringArrayVar(&s.overrides, "override", nil, "set a config, as name=value")
	cmd.Flags().BoolVar(&all, "all", false, "also list the applied settings")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}

// checkConfig prints the findings and returns the error that would stop the node from starting.
func (s *serverFlags) checkConfig(out io.Writer, all bool) error {
	values, warnings, err := s.readConfig()
	printFindings(out, warnings.Findings, all)
	if err == nil {
		err = broker.CheckConfig(values)
	}
	if err != nil {
		return errors.Join(err, fmt.Errorf("a node would not start with %s", s.config))
	}
	_, err = fmt.Fprintf(out, "%s is valid.\n", s.config)
	return err
}

func printFindings(out io.Writer, findings []config.Finding, all bool) {
	if len(findings) == 0 {
		return
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	summary := fmt.Sprintf("%d settings", len(findings))
	for _, level := range []config.Support{config.Rejected, config.Ignored, config.Unknown, config.Irrelevant, config.Applied} {
		matching := slices.DeleteFunc(slices.Clone(findings), func(f config.Finding) bool { return f.Support != level })
		summary += fmt.Sprintf(", %d %s", len(matching), level)
		for _, f := range matching {
			if all || level != config.Applied {
				_, _ = fmt.Fprintf(table, "%s\t%s\t%s\n", level, f.Name, f.Reason)
			}
		}
	}
	_ = table.Flush()
	_, _ = fmt.Fprintln(out, summary+".")
}

// logConfigWarnings logs one warning for each ignored or unknown setting, and one line for all
// irrelevant ones.
func logConfigWarnings(log *slog.Logger, w config.Warnings) {
	for _, f := range w.Findings {
		switch f.Support {
		case config.Unknown:
			log.Warn("ignoring unknown configuration", "name", f.Name, "reason", f.Reason)
		case config.Ignored:
			log.Warn("ignoring configuration", "name", f.Name, "reason", f.Reason)
		case config.Applied, config.Irrelevant, config.Rejected:
		}
	}
	if len(w.NoEffect) > 0 {
		log.Info("some configs are irrelevant to Mini Kafka; `minikafka config check` shows the reasons", "names", w.NoEffect)
	}
}
