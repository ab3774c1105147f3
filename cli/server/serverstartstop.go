package server

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
)

// StartCommand returns kafka-server-start, which is `minikafka server` with the config file as a
// positional argument. The version is logged at startup.
func StartCommand(version string) *cobra.Command {
	var overrides []string
	cmd := &cobra.Command{
		Use:   "server-start server.properties [--override property=value]*",
		Short: "Run a broker from a configuration file",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("USAGE: " + cmd.Use)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			serverArgs := []string{"--config", args[0]}
			for _, o := range overrides {
				serverArgs = append(serverArgs, "--override", o)
			}
			server := serverCommand(version)
			server.SilenceUsage, server.SilenceErrors = true, true
			server.SetArgs(serverArgs)
			server.SetOut(cmd.OutOrStdout())
			return server.ExecuteContext(cmd.Context())
		},
	}
	cmd.Flags().StringArrayVar(&overrides, "override", nil, "set a config, as name=value; takes precedence over the file")
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		if strings.Contains(err.Error(), "-daemon") {
			return errors.New("-daemon is not supported; to run in the background, use the unit from `minikafka generate systemd`")
		}
		return err
	})
	return cmd
}

// StopCommand returns kafka-server-stop, which sends SIGTERM to every broker in this PID namespace.
func StopCommand() *cobra.Command { return serverStopCommand(procDir) }

// serverStopCommand implements StopCommand for the procfs mounted at proc.
func serverStopCommand(proc string) *cobra.Command {
	return &cobra.Command{
		Use:   "server-stop",
		Short: "Gracefully shut down the brokers on this host",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			found := findBrokerProcesses(proc)
			if len(found) == 0 {
				return errors.New("No kafka server to stop") //nolint:staticcheck // matches Apache Kafka's message
			}
			var errs error
			for _, p := range found {
				running, err := os.FindProcess(p.pid)
				if err == nil {
					err = running.Signal(syscall.SIGTERM)
				}
				if err != nil {
					errs = errors.Join(errs, fmt.Errorf("failed to signal process %d: %w", p.pid, err))
				}
			}
			return errs
		},
	}
}
