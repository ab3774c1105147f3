package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"minikafka/broker"
	"minikafka/cli/project"
	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/neterr"
	"minikafka/internal/lib/vfs"
)

// projectPollInterval is how often a project's broker looks for a stop request.
const projectPollInterval = 100 * time.Millisecond

// projectClaim makes this process the broker of a directory. Its methods do nothing if it is nil.
type projectClaim struct {
	file     *project.File
	previous project.Info
}

// claimProject makes this process the broker of dir, whose data directory must exist.
func claimProject(dir string) (*projectClaim, error) {
	file, err := project.Create(dir)
	if err != nil {
		return nil, err
	}
	if err := file.Claim(); err != nil {
		file.Close()
		return nil, err
	}
	return &projectClaim{file, file.Read().Info}, nil
}

// claimDetached claims the working directory if the broker is detached, and gives ports those of its last start.
func (s *devFlags) claimDetached(ports *portReservations) (err error) {
	if !s.isDetached {
		return nil
	}
	if s.claim, err = claimProject("."); err != nil {
		return fmt.Errorf("failed to become the broker of this directory: %w", err)
	}
	ports.chosen = map[int]int{}
	maps.Copy(ports.chosen, s.claim.previous.ChosenPorts)
	return nil
}

// claimInForeground claims the project that the data directory is in, if it has the default name. Without a
// claim, the broker still serves the clients that know its address, so only another broker's claim is an error.
func (s *devFlags) claimInForeground(log *slog.Logger) (err error) {
	dataDir := filepath.Clean(s.dataDir)
	if s.isDetached || s.fixture || filepath.Base(dataDir) != project.DataDir {
		return nil
	}
	ignoreInGit(dataDir) // The file may get a password.
	s.claim, err = claimProject(filepath.Dir(dataDir))
	if errors.Is(err, vfs.ErrLocked) {
		return s.withErrorHint(nil, fmt.Errorf("log directory %s is in use: %w", dataDir, err))
	}
	if err != nil {
		log.Info(notFoundByCommands, "error", err)
	}
	return nil
}

const notFoundByCommands = "failed to record the broker's addresses; commands need --bootstrap-server to find it"

// watchProject returns a context that also ends when minikafka stop asks for it. The caller must call stop.
func (s *devFlags) watchProject(parent context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(parent)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for s.claim != nil && clock.Sleep(ctx, clock.Real(), projectPollInterval) {
			if s.claim.file.IsStopRequested() {
				cancel()
			} else if s.isDetached {
				s.checkDetachedFiles()
			}
		}
	})
	return ctx, func() {
		cancel()
		watcher.Wait()
	}
}

// checkDetachedFiles keeps the log small, and ends the process once no command could stop it any more.
func (s *devFlags) checkDetachedFiles() {
	project.TrimLog(".")
	if s.claim.file.IsRemoved() {
		// A shutdown would write checkpoints, and the path may already be that of a new broker's data.
		s.output.exitWithMessage(errors.New("exiting, because " + project.DataDir + " was removed"))
	}
}

// publish makes the started cluster known to the commands in its project. Only a detached broker fails without that.
func (s *devFlags) publish(c *devCluster, control string, ports *portReservations, log *slog.Logger) error {
	if s.claim == nil {
		return nil
	}
	info := project.Info{
		Addresses: s.describeCluster(c, control), ChosenPorts: s.claim.previous.ChosenPorts,
		Flags: digestFlags(s.givenFlags()), Notes: s.notes,
	}
	for _, n := range c.nodes {
		info.KafkaPorts = append(info.KafkaPorts, n.kafkaPorts()...)
		for _, dir := range config.Get(n.options.Config, config.LogDirs) {
			s.claim.file.MarkLogDir(dir)
		}
	}
	if s.isDetached {
		info.ChosenPorts = ports.chosen
		info.Notes = append(info.Notes, ports.changes...)
	}
	s.output.stderr.Flush(fatalFlushTimeout) // The command that waits for the start shows the warnings.
	err := s.claim.file.Publish(info)
	if err == nil || s.isDetached {
		return err
	}
	log.Warn(notFoundByCommands, "error", err)
	s.claim.file.Resign()
	return nil
}

// describeCluster returns the addresses at which a program on this host reaches the started cluster.
func (s *devFlags) describeCluster(c *devCluster, control string) project.Addresses {
	first := c.nodes[0].latest.Load()
	a := project.Addresses{ConsoleURL: first.HTTPURL(), SchemaRegistryURL: first.SchemaRegistryURL()}
	a.ControlURL = controlURL(control)
	// Of several listeners, the one on the default port is the one that is meant for clients on this host.
	index := max(slices.Index(c.nodes[0].kafkaPorts(), defaultKafkaPort), 0)
	var servers []string
	for _, n := range c.nodes {
		listeners, _ := config.Listeners(n.options.Config) // The node has bound them.
		servers = append(servers, localAddress(n.latest.Load(), listeners[index]))
		a.Security.Protocol = listeners[index].Protocol.String()
	}
	a.BootstrapServers = strings.Join(servers, ",")
	if s.authority != nil {
		a.Security.CAFile = s.authority.file
	}
	if s.loginName != "" {
		a.Security.SASLMechanism, a.Security.Username = loginMechanism, s.loginName
		a.Security.Password = s.passwords[s.loginName]
	}
	return a
}

// controlURL returns the URL of the control API at a reserved address, or "" if that is empty.
func controlURL(address string) string {
	if address == "" {
		return ""
	}
	return "http://" + strings.Replace(address, "localhost", "127.0.0.1", 1)
}

// localAddress returns the address of a bound listener on this host. If possible, it needs no name resolution.
func localAddress(b *broker.Broker, l config.Listener) string {
	bound, isTCP := b.BoundAddress(l.Name).(*net.TCPAddr)
	switch {
	case isTCP && bound.IP.IsUnspecified():
		return net.JoinHostPort("127.0.0.1", strconv.Itoa(int(l.Port)))
	case isTCP && isLoopbackHost(l.Host):
		return bound.String()
	}
	return dialAddress(l)
}

// kafkaPorts returns the ports of the node's listeners for clients.
func (n *devNode) kafkaPorts() (ports []int) {
	listeners, _ := config.Listeners(n.options.Config) // Loading the config has validated them.
	for _, l := range listeners {
		ports = append(ports, int(l.Port))
	}
	return ports
}

// setClaim makes c and its nodes, which have not started, report their states to the project's commands.
func (c *devCluster) setClaim(claim *projectClaim) {
	c.claim = claim
	for _, n := range c.nodes {
		n.claim = claim
	}
}

func (p *projectClaim) setServing(n *devNode, isServing bool) {
	if p == nil {
		return
	}
	for _, port := range n.kafkaPorts() {
		p.file.SetServing(port, isServing)
	}
}

func (p *projectClaim) retract() {
	if p != nil {
		p.file.Retract()
	}
}

// releaseProject ends the claim of a broker in the foreground. A detached broker keeps it until its process
// exits, so that all its ports and files are free when minikafka stop returns.
func (s *devFlags) releaseProject() {
	if s.claim != nil && !s.isDetached {
		s.claim.file.Close()
	}
}

// withProjectHint adds a line to the error of a foreground broker whose port or data directory is in use.
func (s *devFlags) withProjectHint(err error) error {
	isInUse := neterr.IsAddrInUse(err) || errors.Is(err, vfs.ErrLocked)
	if !isInUse || s.isDetached || s.fixture || s.inContainer {
		return err
	}
	if b, _ := project.Find("."); b != nil && b.State == project.Ready { // The hint is optional.
		return fmt.Errorf("%w\nThe broker of %s is running on %s. To end it, run: minikafka stop",
			err, b.Dir, b.BootstrapServers)
	}
	if neterr.IsAddrInUse(err) && s.listen == "" {
		return fmt.Errorf("%w\nTo give this directory a broker on free ports, run: minikafka dev --detach", err)
	}
	return err
}
