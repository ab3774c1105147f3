package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"minikafka/cli/project"
)

// stopTimeout exceeds the broker's own limit for its shutdown.
const stopTimeout = 45 * time.Second

func stopCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "stop",
		Short: "Stop the broker of this directory",
		Long: `Stop the development broker of this directory, or of the nearest one above it, and wait until it has
shut down. Its data stays. The command succeeds if the broker is not running, and never ends another process.`,
		Example: "minikafka stop",
		RunE: func(cmd *cobra.Command, _ []string) error {
			result, err := stopProject(cmd)
			if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), result)
			}
			return err
		},
	}
}

func stopProject(cmd *cobra.Command) (result string, _ error) {
	b, err := project.Find(".")
	switch {
	case err != nil:
		return "", err
	case b == nil:
		return "This directory has no broker, so nothing was stopped.\n" +
			"Stop another broker in its own directory, or with Ctrl-C or SIGTERM. " +
			"For a container, use docker stop.", nil
	case b.State == project.Stopped:
		return "The broker of " + b.Dir + " is not running.", nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), stopTimeout)
	defer cancel()
	notice := time.AfterFunc(waitNoticeDelay, func() { cmd.PrintErrln("waiting for the broker to shut down") })
	defer notice.Stop()
	if err := b.Stop(ctx); err != nil {
		return "", fmt.Errorf("failed to stop the broker of %s within %v: %w", b.Dir, stopTimeout, err)
	}
	return "Stopped the broker of " + b.Dir + ".", nil
}
