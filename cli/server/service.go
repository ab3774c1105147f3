package server

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
)

// StartCommand is kafka-server-start: `minikafka server` with the file's name first.
func StartCommand(version string) *cobra.Command {
	var overrides []string
	cmd := &cobra.Command{
		Use:   "server-start server.properties [--override property=value]*",
		Short: "Run a broker by a configuration file",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("USAGE: " + cmd.Use)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			line := []string{"--config", args[0]}
			for _, o := range overrides {
				line = append(line, "--override", o)
			}
			server := serverCommand(version)
			server.SilenceUsage, server.SilenceErrors = true, true
			server.SetArgs(line)
			server.SetOut(cmd.OutOrStdout())
			return server.ExecuteContext(cmd.Context())
		},
	}
	cmd.Flags().StringArrayVar(&overrides, "override", nil, "a property, name=value; stronger than the file")
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		if strings.Contains(err.Error(), "-daemon") {
			return errors.New("-daemon is not there: `minikafka generate systemd` prints a service that runs in the background")
		}
		return err
	})
	return cmd
}

// StopCommand returns kafka-server-stop, which sends SIGTERM to every broker in this PID namespace.
func StopCommand() *cobra.Command { return serverStopCommand(procDir) }

// serverStopCommand is kafka-server-stop.
func serverStopCommand(proc string) *cobra.Command {
	return &cobra.Command{
		Use:   "server-stop",
		Short: "Stop the brokers of this machine cleanly",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			found := brokerProcesses(proc)
			if len(found) == 0 {
				return errors.New("No kafka server to stop") //nolint:staticcheck // Kafka's words
			}
			var failed error
			for _, p := range found {
				running, err := os.FindProcess(p.id)
				if err == nil {
					err = running.Signal(syscall.SIGTERM)
				}
				if err != nil {
					failed = errors.Join(failed, fmt.Errorf("process %d: %w", p.id, err))
				}
			}
			return failed
		},
	}
}
