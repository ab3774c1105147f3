package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/brokertasks"
	"minikafka/cli"
	"minikafka/cli/project"
	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/logguard"
	"minikafka/internal/lib/neterr"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/topics"
	"minikafka/protocol"
)

// healthProbeTimeout is the timeout of one health check attempt.
const healthProbeTimeout = 2 * time.Second

// healthCommand returns the command behind the image's HEALTHCHECK. It finds the listener to probe
// by loading the same configuration as the broker.
func healthCommand() *cobra.Command {
	var s serverFlags
	var wait time.Duration
	var allowNoBroker bool
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that the local broker or a cluster is healthy",
		Long: `Exit with status 0 if the local broker responds. This cheap check is the one for probes.
Without a flag that describes the local broker, it checks the broker of this directory, if that has one.

With --bootstrap-server or another connection flag, report the problems of that whole cluster, as "cluster health"
does. Outside the container image, MINIKAFKA_BROKERS and the current profile also select a cluster, unless a flag
such as --config describes the local broker. "minikafka doctor" also looks for risks in the setup.`,
		Example: "minikafka health --wait 10s\nminikafka health --bootstrap-server other:9092",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if allowNoBroker && !expectsBroker(procDir) {
				wait = 0
			}
			err := s.checkHealth(cmd, wait)
			if err != nil && allowNoBroker && !expectsBroker(procDir) {
				cmd.Println("this container runs no broker")
				return nil
			}
			return err
		},
	}
	s.register(cmd)
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to retry until the broker is healthy")
	cmd.Flags().BoolVar(&allowNoBroker, "allow-no-broker", false,
		"succeed in a container that runs no broker and whose command starts none")
	return cli.WithClusterHealth(cmd, runsInImage())
}

// checkHealth returns an error if the broker is not healthy within wait.
func (s *serverFlags) checkHealth(cmd *cobra.Command, wait time.Duration) error {
	usesProject := !runsInImage() && lookupEnv(s.environ, "KAFKA_LISTENERS") == ""
	cmd.Flags().Visit(func(f *pflag.Flag) { usesProject = usesProject && f.Name == "wait" })
	unconfigured := *s
	configuredProbe := sync.OnceValues(func() (*healthProbe, error) { return s.configuredProbe(cmd.Flags()) })
	for deadline := time.Now().Add(wait); ; time.Sleep(20 * time.Millisecond) {
		var own *project.Broker
		if usesProject { // The broker may create its project during the wait.
			own, _ = project.Find(".") // Another user's project does not count.
		}
		var p *healthProbe
		var err error
		if own != nil && own.State != project.Stopped {
			p, err = unconfigured.projectProbe(own)
		} else if p, err = configuredProbe(); err != nil {
			return err
		}
		if err == nil {
			err = p.run(cmd, own)
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// healthProbe holds the listener to probe, and the configs of its broker as far as they are known.
type healthProbe struct {
	listener config.Listener
	values   *config.Values
	// isPartial is true if values lacks the directories and the security configs that the development mode derives.
	isPartial bool
}

// configuredProbe returns the probe of the broker that the flags and the environment describe. On a host, a running
// broker process may be any project's, so only the image takes its settings.
func (s *serverFlags) configuredProbe(flags *pflag.FlagSet) (*healthProbe, error) {
	if runsInImage() {
		if err := s.inheritContainerConfig(flags, procDir); err != nil {
			return nil, err
		}
	}
	if err := s.prepareContainer(flags, nil); err != nil {
		return nil, err
	}
	return s.newProbe()
}

// projectProbe returns the probe of a project's broker that is not stopped.
func (s *serverFlags) projectProbe(b *project.Broker) (*healthProbe, error) {
	if b.State == project.Changing {
		return nil, fmt.Errorf("the broker of %s is starting or stopping; to wait for it, add --wait 1m", b.Dir)
	}
	nodes, err := cli.ServingNodes(b)
	if err != nil {
		return nil, errors.New(err.Error()) // A failed probe has the exit status 1.
	}
	s.listen, s.dataDir = nodes[0], filepath.Join(b.Dir, project.DataDir)
	s.useTLS = strings.HasSuffix(b.Security.Protocol, "SSL")
	return s.newProbe()
}

func (s *serverFlags) newProbe() (*healthProbe, error) {
	v, err := s.readHealthConfig()
	if err != nil {
		return nil, err
	}
	l, err := healthCheckListener(v)
	if s.useTLS { // v lacks the configs that are derived for the generated certificate.
		l.Protocol = config.SSL
	}
	return &healthProbe{l, v, s.describesDevMode}, err
}

// run makes one attempt. own is the broker of the working directory, or nil.
func (p *healthProbe) run(cmd *cobra.Command, own *project.Broker) error {
	err := probeListener(cmd.Context(), p.listener)
	// If a flag names the broker, nothing shows that it has --tls, except that it closes the connection.
	if errors.Is(err, io.EOF) && !p.listener.Protocol.UsesTLS() {
		withTLS := p.listener
		withTLS.Protocol = config.SSL
		if probeListener(cmd.Context(), withTLS) == nil {
			p.listener, err = withTLS, nil
		}
	}
	if err != nil {
		return err
	}
	if own != nil && own.State == project.Stopped {
		if err := cli.CheckSubstitute(cmd, own, dialAddress(p.listener)); err != nil {
			return errors.New(err.Error()) // A failed probe has the exit status 1.
		}
	}
	if !p.isPartial {
		if err := checkAppliedInLogDirs(p.values); err != nil {
			return err
		}
		warnIfGroupsCannotWork(cmd, p.values, p.listener)
	}
	if out := cmd.OutOrStdout(); logguard.IsTerminal(out) { // Scripts rely on empty output.
		_, _ = fmt.Fprintf(out, "The broker is up. For a full check: minikafka health -b %s\n", dialAddress(p.listener))
	}
	return nil
}

// readHealthConfig resolves only the configs that the health check reads, because a node stays
// healthy while its config providers are unavailable.
func (s *serverFlags) readHealthConfig() (*config.Values, error) {
	needed := []string{
		"listeners", "listener.security.protocol.map", "controller.listener.names", "process.roles",
		config.ApplySource.Name(),
	}
	v, _, err := s.readConfig(nil, needed...)
	if err == nil && len(config.Get(v, config.ApplySource)) > 0 {
		v, _, err = s.readConfig(nil, append(needed, config.LogDirs.Name(), "log.dir")...)
	}
	return v, err
}

// checkAppliedInLogDirs is like brokertasks.CheckApplied, but its error also covers the case that v
// names other log directories than those of the running broker.
func checkAppliedInLogDirs(v *config.Values) error {
	err := brokertasks.CheckApplied(v)
	if err == nil {
		return nil
	}
	dirs := config.Get(v, config.LogDirs)
	if !slices.ContainsFunc(dirs, isFormatted) {
		return fmt.Errorf("cannot check whether %s is applied: found no log directory at %s; use the broker's --data-dir and working directory",
			config.ApplySource.Name(), strings.Join(dirs, ", "))
	}
	return fmt.Errorf("%w (checked %s; if the broker uses another directory, pass its --data-dir)",
		err, strings.Join(dirs, ", "))
}

// inheritContainerConfig copies the arguments and environment of the running broker process from
// procfs. A health check process does not otherwise see those arguments, or variables that a startup
// script exported.
func (s *serverFlags) inheritContainerConfig(flags *pflag.FlagSet, proc string) error {
	found := findBrokerProcesses(proc)
	if len(found) > 1 {
		found = slices.DeleteFunc(found, func(p brokerProcess) bool { return p.serverArgs() == nil })
	}
	if len(found) != 1 {
		return nil
	}
	environ := readNULSeparated(filepath.Join(found[0].dir, "environ"))
	if environ == nil {
		return nil // The broker process belongs to another user.
	}
	args := found[0].serverArgs()
	s.describesDevMode = args == nil
	if s.describesDevMode {
		args, flags.ParseErrorsAllowlist.UnknownFlags = found[0].args, true
		s.useTLS = slices.Contains(args, "--tls") || slices.Contains(args, "--tls=true")
	}
	if err := flags.Parse(args); err != nil {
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

// dialAddress returns the host:port at which a process on this host reaches l.
func dialAddress(l config.Listener) string {
	host := l.Host
	if host == "" || host == "0.0.0.0" || host == "::" {
		host = "localhost"
	}
	return net.JoinHostPort(host, strconv.Itoa(int(l.Port)))
}

// warnIfGroupsCannotWork prints the result of checkGroupsCanWork. It must not fail the health check: the
// missing brokers may be waiting for this one to become healthy, and a restart would not help.
func warnIfGroupsCannotWork(cmd *cobra.Command, v *config.Values, l config.Listener) {
	if err := checkGroupsCanWork(cmd.Context(), v, l); err != nil {
		cmd.PrintErrln("warning:", err)
	}
}

// checkGroupsCanWork returns an error if the node is the only voter and reports that it cannot create the
// offsets topic. Other nodes skip the check, because their cluster is expected to grow. So does a node that
// would deny an anonymous request. `minikafka cluster health` covers both.
func checkGroupsCanWork(ctx context.Context, v *config.Values, l config.Listener) (problem error) {
	if !config.IsOnlyVoterAndBroker(v) || l.Protocol != config.Plaintext ||
		config.Get(v, config.AuthorizerClassName) != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, healthProbeTimeout)
	defer cancel()
	client := protocol.Client{ID: "health", Address: dialAddress(l)}
	defer client.Close()
	// v does not show the --user flag of the development mode. A listener with SASL would log any other
	// API as a failed authentication, but responds to this one without the snapshot.
	req := kclient.NewAPIVersionsRequest()
	req.Version = 3 // The first version with tagged fields.
	privatetag.HealthSnapshot.Request().Set(&req.UnknownTags, health.LocalSnapshot)
	resp, err := client.Do(ctx, req)
	if err != nil {
		return nil // The broker has just responded, and being busy is no reason for a warning.
	}
	s, _, _ := privatetag.HealthSnapshot.Response().Get(&resp.(*kmsg.ApiVersionsResponse).UnknownTags)
	if s == nil || len(s.Nodes) != 1 {
		return nil
	}
	for _, t := range s.Nodes[0].UncreatedTopics {
		if t.Topic == topics.ConsumerOffsets {
			problem = fmt.Errorf("cannot create %s: %s; see minikafka cluster health", t.Topic, t.Error)
		}
	}
	return problem
}

// probeListener sends an ApiVersions request, which needs no authentication. A TLS alert also
// counts as healthy, because a broker that requires a client certificate sends one.
func probeListener(ctx context.Context, l config.Listener) error {
	ctx, cancel := context.WithTimeout(ctx, healthProbeTimeout)
	defer cancel()
	client := protocol.Client{ID: "health", Address: dialAddress(l)}
	defer client.Close()
	certificateRequested := false
	if l.Protocol == config.SSL || l.Protocol == config.SASLSSL {
		//nolint:gosec // the probe sends no secrets and only checks liveness
		dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}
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
	if certificateRequested && neterr.IsReset(err) {
		return nil
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && neterr.IsRefused(err) {
		return fmt.Errorf("failed to connect to %s: %w\n%s", client.Address, op.Err, cli.NoBrokerRemedy)
	}
	if err != nil {
		return err
	}
	if code := resp.(*kmsg.ApiVersionsResponse).ErrorCode; code != 0 {
		return fmt.Errorf("ApiVersions request to %s failed with error code %d", client.Address, code)
	}
	return nil
}
