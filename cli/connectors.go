package cli

import (
	"github.com/spf13/cobra"

	"minikafka/admin/connect"
)

const connectFlag = "connect-url"

// addConnectFlag adds --connect-url, which openSession reads.
func addConnectFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().String(connectFlag, "", "URL of a Kafka Connect worker, such as http://localhost:8083")
	return cmd
}

// connectClient returns the client of the Kafka Connect cluster that the session's properties select, or nil.
func (s *session) connectClient() (*connect.Client, error) {
	if s.props[connect.URLProperty] == "" {
		return nil, nil
	}
	client, err := connect.New(s.props)
	if err != nil {
		return nil, usageError("%w", err)
	}
	return client, nil
}
