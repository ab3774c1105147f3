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
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/protocol"
)

// healthProbeTimeout is the timeout of one health check attempt.
const healthProbeTimeout = 2 * time.Second

// healthCommand returns the command behind the image's HEALTHCHECK. It finds the listener to probe
// by loading the same configuration as the broker.
func healthCommand() *cobra.Command {
	var s serverFlags
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether the locally configured broker is serving requests; exit nonzero if not",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := s.inheritContainerConfig(cmd.Flags(), procDir); err != nil {
				return err
			}
			if err := s.prepareContainer(cmd.Flags(), nil); err != nil {
				return err
			}
			v, err := s.loadConfig(slog.New(slog.DiscardHandler))
			if err != nil {
				return err
			}
			l, err := healthCheckListener(v)
			if err != nil {
				return err
			}
			for deadline := time.Now().Add(wait); ; time.Sleep(20 * time.Millisecond) {
				if err = probeListener(cmd.Context(), l); err == nil {
					err = checkApplied(v)
				}
				if err == nil || time.Now().After(deadline) {
					return err
				}
			}
		},
	}
	s.register(cmd)
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to retry until the broker is healthy")
	return cmd
}

// inheritContainerConfig copies the arguments and environment of the running broker process from
// procfs. A health check process does not otherwise see those arguments, or variables that a startup
// script exported.
func (s *serverFlags) inheritContainerConfig(flags *pflag.FlagSet, proc string) error {
	found := slices.DeleteFunc(findBrokerProcesses(proc), func(p brokerProcess) bool { return p.serverArgs() == nil })
	if !runsInImage() { // On a host, the flags may describe another broker than the running one.
		found = slices.DeleteFunc(found, func(p brokerProcess) bool { return p.args[0] != "container" })
	}
	if len(found) != 1 {
		return nil
	}
	environ := readNULSeparated(filepath.Join(found[0].dir, "environ"))
	if environ == nil {
		return nil // The broker process belongs to another user.
	}
	if err := flags.Parse(found[0].serverArgs()); err != nil {
		return err
	}
	s.environ = append(environ, flags.Args()...)
	return nil
}

// healthCheckListener returns a broker listener, or a controller listener on a dedicated
// controller. It prefers listeners without TLS, which never log the probe as a failed authentication.
func healthCheckListener(v *config.Values) (config.Listener, error) {
	list, err := config.Listeners(v)
	if err == nil && len(list) == 0 {
		list, err = config.ControllerListeners(v)
	}
	if err != nil || len(list) == 0 {
		return config.Listener{}, errors.Join(errors.New("no listener is configured"), err)
	}
	withoutTLS := slices.IndexFunc(list, func(l config.Listener) bool {
		return l.Protocol == config.Plaintext || l.Protocol == config.SASLPlaintext
	})
	return list[max(withoutTLS, 0)], nil
}

// probeListener sends an ApiVersions request, which needs no authentication. A TLS alert also
// counts as healthy, because a broker that requires a client certificate sends one.
func probeListener(ctx context.Context, l config.Listener) error {
	host := l.Host
	if host == "" || host == "0.0.0.0" || host == "::" {
		host = "localhost"
	}
	ctx, cancel := context.WithTimeout(ctx, healthProbeTimeout)
	defer cancel()
	client := protocol.Client{ID: "health", Address: net.JoinHostPort(host, strconv.Itoa(int(l.Port)))}
	defer client.Close()
	certificateRequested := false
	if l.Protocol == config.SSL || l.Protocol == config.SASLSSL {
		dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // the probe sends no secrets and only checks liveness
		dialer.Config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			certificateRequested = true
			return new(tls.Certificate), nil
		}
		client.Dial = dialer.DialContext
	}
	resp, err := client.Do(ctx, kmsg.NewPtrApiVersionsRequest())
	// crypto/tls reports a received alert as a net.OpError. It uses tls.AlertError only for QUIC.
	if alert := new(net.OpError); errors.As(err, &alert) && alert.Op == "remote error" {
		return nil
	}
	// The broker closes the connection after the alert, so the request may fail with a reset instead.
	if certificateRequested && (errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)) {
		return nil
	}
	if err != nil {
		return err
	}
	if code := resp.(*kmsg.ApiVersionsResponse).ErrorCode; code != 0 {
		return fmt.Errorf("ApiVersions request to %s failed with error code %d", client.Address, code)
	}
	return nil
}
