package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/protocol"
)

// healthTry is how long one attempt may take.
const healthTry = 2 * time.Second

// healthCommand is what the image's HEALTHCHECK runs: it asks the broker that the same configuration describes.
func healthCommand() *cobra.Command {
	var s serverFlags
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Ask the broker of this configuration whether it serves; the exit status says so",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := s.likeContainer(cmd.Flags(), procDir); err != nil {
				return err
			}
			s.inContainer()
			v, err := s.load(slog.New(slog.DiscardHandler))
			if err != nil {
				return err
			}
			l, err := anyListener(v)
			if err != nil {
				return err
			}
			for deadline := time.Now().Add(wait); ; time.Sleep(20 * time.Millisecond) {
				if err = answers(cmd.Context(), l); err == nil || time.Now().After(deadline) {
					return err
				}
			}
		},
	}
	s.register(cmd)
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to wait until it serves")
	return cmd
}

// likeContainer takes the configuration of the container's broker: its arguments and what a script exported before it are known to nobody else.
func (s *serverFlags) likeContainer(flags *pflag.FlagSet, proc string) error {
	found := slices.DeleteFunc(brokerProcesses(proc), func(p process) bool { return len(p.args) == 0 || p.args[0] != "container" })
	if len(found) != 1 {
		return nil
	}
	environ := zeroEnded(filepath.Join(found[0].dir, "environ"))
	if environ == nil {
		return nil // it belongs to another user
	}
	if err := flags.Parse(found[0].args[1:]); err != nil {
		return err
	}
	s.environ = append(environ, flags.Args()...)
	return nil
}

// anyListener is the first listener of clients, or of the controller where there is no broker.
func anyListener(v *config.Values) (config.Listener, error) {
	list, err := config.Listeners(v)
	if err == nil && len(list) == 0 {
		list, err = config.ControllerListeners(v)
	}
	if err != nil || len(list) == 0 {
		return config.Listener{}, errors.Join(errors.New("no listener is configured"), err)
	}
	return list[0], nil
}

// answers asks for the API versions, which needs no authentication. A TLS alert is an answer, too: that of a broker that
// wants to see a certificate.
func answers(ctx context.Context, l config.Listener) error {
	host := l.Host
	if host == "" || host == "0.0.0.0" || host == "::" {
		host = "localhost"
	}
	ctx, cancel := context.WithTimeout(ctx, healthTry)
	defer cancel()
	client := protocol.Client{ID: "health", Address: net.JoinHostPort(host, strconv.Itoa(int(l.Port)))}
	defer client.Close()
	if l.Protocol == config.SSL || l.Protocol == config.SASLSSL {
		dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // nothing is told to the broker, nothing believed
		client.Dial = dialer.DialContext
	}
	resp, err := client.Do(ctx, kmsg.NewPtrApiVersionsRequest())
	var alert tls.AlertError
	if errors.As(err, &alert) {
		return nil
	}
	if err != nil {
		return err
	}
	if code := resp.(*kmsg.ApiVersionsResponse).ErrorCode; code != 0 {
		return fmt.Errorf("%s answers with error %d", client.Address, code)
	}
	return nil
}
