package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/cli/project"
	"minikafka/internal/kclient"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
)

// This file makes a command that names no broker use that of its directory:
//
//   - Outside a project, the command uses the default address.
//   - If the project's broker runs, the command uses it, and no port that it has given up.
//   - Otherwise the command uses the default address with a note, unless another project's broker is there.

const (
	// projectChangeTimeout bounds the wait for a broker that is starting or stopping.
	projectChangeTimeout = 10 * time.Second
	startProjectRemedy   = "Start it in that directory with: minikafka dev --detach"
)

// awaitProject returns the broker of the working directory, which is Ready or Stopped, or nil.
func awaitProject(ctx context.Context) (*project.Broker, error) {
	ctx, cancel := context.WithTimeout(ctx, projectChangeTimeout)
	defer cancel()
	b, err := project.Await(ctx, ".")
	if b != nil && b.State == project.Changing {
		return nil, exitErrorf(exitUnavailable, "the broker of %s is still starting or stopping; "+
			"wait for it with minikafka health --wait 1m", b.Dir)
	}
	return b, err
}

// findProject is like awaitProject for a command that can do without a project. It ignores another user's.
func findProject(ctx context.Context, stderr io.Writer) (*project.Broker, error) {
	b, err := awaitProject(ctx)
	if errors.Is(err, project.ErrUntrusted) {
		_, _ = fmt.Fprintln(stderr, humanize.Sprintf("note: %v; using the default address", err))
		return nil, nil //nolint:nilnil // As without a project.
	}
	return b, err
}

// useProject completes s.props, which name no broker, with the settings of the directory's broker, if that runs.
func (s *session) useProject() (err error) {
	s.project, err = findProject(s.ctx, s.stderr)
	if s.project == nil || s.project.State != project.Ready {
		return err
	}
	nodes, _ := ServingNodes(s.project) // checkProject reports the error, if the command needs a broker.
	s.props["bootstrap.servers"] = cmp.Or(strings.Join(nodes, ","), s.project.BootstrapServers)
	addSecurity(s.props, s.project.Security)
	return nil
}

// ServingNodes returns the bootstrap addresses of those nodes of b that run now, or an error if none does.
func ServingNodes(b *project.Broker) ([]string, error) {
	nodes := slices.DeleteFunc(strings.Split(b.BootstrapServers, ","), func(address string) bool {
		return !b.Serves(portOf(address))
	})
	if len(nodes) == 0 {
		return nil, exitErrorf(exitUnavailable,
			"no node of the broker of %s is running; start one with: minikafka inject start-node 1", b.Dir)
	}
	return nodes, nil
}

// portOf returns the port of host:port, or 0.
func portOf(address string) int {
	_, text, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(text)
	return port
}

// addSecurity adds the settings that props lacks. Another user or truststore in props replaces the project's whole.
func addSecurity(props properties.Properties, security project.Security) {
	setDefault := func(name, value string) {
		if _, isSet := props[name]; !isSet && value != "" {
			props[name] = value
		}
	}
	if security.Protocol != "PLAINTEXT" {
		setDefault("security.protocol", security.Protocol)
	}
	protocol := strings.ToUpper(props["security.protocol"])
	hasTruststore := slices.ContainsFunc(slices.Collect(maps.Keys(props)), func(name string) bool {
		return strings.HasPrefix(name, "ssl.truststore.") || strings.HasPrefix(name, "ssl.ca.")
	})
	if strings.HasSuffix(protocol, "SSL") && !hasTruststore {
		setDefault("ssl.ca.location", security.CAFile)
	}
	if !strings.HasPrefix(protocol, "SASL_") {
		return
	}
	setDefault("sasl.mechanism", security.SASLMechanism)
	isSameUser := cmp.Or(props["sasl.username"], security.Username) == security.Username
	if isSameUser && props["sasl.jaas.config"] == "" {
		setDefault("sasl.username", security.Username)
		setDefault("sasl.password", security.Password)
	}
}

// checkProject returns an error if the session must not use its bootstrap servers. It precedes the command's requests.
func (s *session) checkProject() error {
	switch {
	case s.project == nil:
		return nil
	case s.project.State == project.Ready:
		_, err := ServingNodes(s.project)
		return err
	}
	if err := s.connect(); err != nil {
		return fmt.Errorf("%w\nThe broker of %s is not running. %s", err, s.project.Dir, startProjectRemedy)
	}
	return s.checkDefaultBroker()
}

// checkDefaultBroker applies checkSubstitute to the broker at the default address, which reports its data directory.
func (s *session) checkDefaultBroker() error {
	ctx, cancel := context.WithTimeout(s.ctx, retryTimeout)
	defer cancel()
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // Nil would ask for all partitions.
	dataDir := ""
	if resp, err := kclient.Send(ctx, s.client.SeedBrokers()[0], req); err == nil && len(resp.Dirs) > 0 {
		dataDir = resp.Dirs[0].Dir
	}
	return checkSubstitute(s.stderr, s.project, s.servers, dataDir, func(other *project.Broker) bool {
		return other.Serves(portOf(s.servers))
	})
}

// checkSubstitute decides whether a command may use the broker at address, because that of its own project is
// stopped. dataDir is the one that this broker reports, or empty if it is unknown. It may be a path in a container,
// so it counts only if hasAddress confirms that the running broker of its project has the address.
func checkSubstitute(
	stderr io.Writer, own *project.Broker, address, dataDir string, hasAddress func(*project.Broker) bool,
) error {
	var other *project.Broker
	if dataDir != "" {
		other, _ = project.FindByLogDir(dataDir) // On error, the broker is unknown.
	}
	switch {
	case other != nil && other.Dir == own.Dir: // It was started here, with --data-dir or as minikafka server.
		return nil
	case other != nil && other.State != project.Stopped && hasAddress(other):
		return exitErrorf(exitUnavailable, "the broker of %s is not running, and %s is the broker of %s; "+
			"nothing was changed\nStart the first in its directory with: minikafka dev --detach\n"+
			"To use the second, run the command in its directory", own.Dir, address, other.Dir)
	}
	_, _ = fmt.Fprintln(stderr, humanize.Sprintf("note: using %s, because the broker of %s is not running",
		address, own.Dir))
	return nil
}

// CheckSubstitute returns an error if address has the broker of another project than own, which is stopped.
func CheckSubstitute(cmd *cobra.Command, own *project.Broker, address string) (err error) {
	s := &session{ctx: cmd.Context(), stderr: cmd.ErrOrStderr(), project: own, servers: address}
	s.props = properties.Properties{"bootstrap.servers": address, "client.id": defaultClientID}
	if s.client, err = s.newClient(); err != nil {
		return err
	}
	defer s.close()
	return s.checkDefaultBroker()
}

// errPortTaken is the cause of a connection that closeIfPortTaken has closed.
var errPortTaken = errors.New("this directory's broker is not serving that port, and another program may have taken it")

// closeIfPortTaken closes a new connection to a port that the project's broker has given up. Otherwise a command
// that outlives the broker or one of its nodes could continue with the next broker that takes the port.
func (s *session) closeIfPortTaken(port int32, conn net.Conn) error {
	b := s.project
	if b == nil || b.State != project.Ready || !slices.Contains(b.KafkaPorts, int(port)) || b.Serves(int(port)) {
		return nil
	}
	_ = conn.Close()
	return errPortTaken
}
