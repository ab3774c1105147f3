package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"minikafka/broker"
	"minikafka/broker/brokertasks"
	"minikafka/config"
	"minikafka/internal/lib/loopback"
)

const (
	// controllerPortOffset is added to a broker's port to get its controller port.
	controllerPortOffset = 1000
	// httpPortStep separates the nodes' HTTP ports. Consecutive ports would take 8081 to 8083 from
	// Schema Registry, REST Proxy and Kafka Connect.
	httpPortStep = 100
)

// devFlags holds the flags of the dev command.
type devFlags struct {
	serverFlags
	nodes, port, httpPort, controlPort, registryPort int
}

func devCommand() *cobra.Command {
	var s devFlags
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a multi-broker development cluster in one process",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("control-port") {
				s.controlPort = max(s.httpPort-1, 0)
			}
			if cmd.Flags().Changed("schema-registry-port") {
				if err := s.checkRegistryPorts(cmd.Context()); err != nil {
					return err
				}
			}
			return s.runCluster(cmd.Context(), cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.IntVar(&s.nodes, "nodes", 3, "number of brokers; with three or more, the cluster survives the loss of any node")
	f.IntVar(&s.port, "port", 9092,
		"port of the first broker on localhost; further brokers use consecutive ports, and controllers add 1000")
	f.IntVar(&s.httpPort, "http-port", 8080,
		"HTTP port (console, health, metrics) of the first broker on localhost, if free; each further broker adds 100; 0 disables HTTP")
	f.IntVar(&s.registryPort, "schema-registry-port", defaultRegistryPort,
		"schema registry port of the first broker on localhost (the default only if free); each further broker adds 100; 0 disables it")
	f.IntVar(&s.controlPort, "control-port", 0,
		"HTTP port on localhost for stopping and starting nodes; 0 disables it (default: one below --http-port)")
	f.StringArrayVar(&s.overrides, "override", nil, "set a config on every broker, as name=value")
	f.StringVar(&s.dataDir, "data-dir", "minikafka-cluster", "data directory; each broker uses a subdirectory")
	f.StringVar(&s.logLevel, "log-level", "warn", "log level: debug, info, warn or error")
	f.StringVar(&s.logFormat, "log-format", "text", "log format: text or json")
	return cmd
}

// checkRegistryPorts returns an error if a node cannot bind its registry port. Serializers that are configured
// with that port would otherwise reach another cluster's registry.
func (s *devFlags) checkRegistryPorts(ctx context.Context) error {
	for i := 0; i < s.nodes && s.registryPort != 0; i++ {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", loopbackAddress(s.registryPort+i*httpPortStep))
		if err != nil {
			return fmt.Errorf("invalid --schema-registry-port %d: %w; choose another port, or 0 for no registry",
				s.registryPort, err)
		}
		_ = l.Close()
	}
	return nil
}

// devVoterCount returns the number of controllers in a development cluster. Two voters would
// tolerate no more failures than one.
func devVoterCount(nodes int) int {
	if nodes < 3 {
		return 1
	}
	return 3
}

// loopbackAddress returns the address to advertise for a port. It needs no name resolution.
func loopbackAddress(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// localhostAddress returns the address that binds a port on both loopback addresses.
func localhostAddress(port int) string { return net.JoinHostPort(loopback.Host, strconv.Itoa(port)) }

func (s *devFlags) nodeDir(id int) string { return filepath.Join(s.dataDir, "node"+strconv.Itoa(id)) }

func (s *devFlags) runCluster(ctx context.Context, out io.Writer) error {
	s.startOutput(out)
	defer s.output.flush(exitFlushTimeout)
	if strings.TrimSpace(s.dataDir) == "" {
		return fmt.Errorf("invalid --data-dir %q: must be the path of a directory", s.dataDir)
	}
	if err := s.checkNodeCount(); err != nil {
		return err
	}
	log, err := s.newLogger(new(slog.LevelVar))
	if err != nil {
		return err
	}
	var c devCluster
	faults := new(broker.Faults)
	for id := 1; id <= s.nodes; id++ {
		overrides := s.overrides
		if id < s.nodes { // One node is enough to apply a state file.
			overrides = append(slices.Clone(overrides), config.ApplySource.Name()+"=")
		}
		values, warnings, err := config.Load(config.Sources{Defaults: s.nodeProperties(id), Overrides: overrides})
		if err != nil {
			return err
		}
		for _, f := range warnings.Findings {
			if f.Support == config.Unknown {
				return fmt.Errorf("invalid --override %s: %s", f.Name, f.Reason)
			}
		}
		level := new(slog.LevelVar) // Each node's log level can be changed separately.
		nodeLog, err := s.newLogger(level)
		if err != nil {
			return err
		}
		registry, err := consoleRegistry(values)
		if err != nil {
			return err
		}
		o := broker.Options{
			Config: values, Logger: nodeLog.With("node", id), LogLevel: level,
			HTTP:            consoleHandler(values, log, registry),
			LogOutputStatus: s.output.stderr.Status, Fatal: s.output.exit,
		}
		if o.Tasks, err = brokertasks.New(ctx, values); err != nil {
			return err
		}
		if config.Get(values, config.HTTPTestAPIEnable) {
			o.Faults = faults
		}
		if s.httpPort != 0 {
			o.HTTPDefault = localhostAddress(s.httpPort + (id-1)*httpPortStep)
		}
		if s.registryPort != 0 {
			o.SchemaRegistryDefault = localhostAddress(s.registryPort + (id-1)*httpPortStep)
		}
		c = append(c, &devNode{id: id, options: o})
	}
	controlCtx, stopControl := context.WithCancel(ctx)
	defer stopControl()
	signals := notifyStopSignals()
	serveErr := serveUntilSignal(ctx, c, signals, log, s.output.exit, func() {
		s.output.stderr.Flush(fatalFlushTimeout) // A terminal shows the banner last.
		s.printClusterBanner(s.output.stdout, c, s.serveControl(controlCtx, c, log))
	})
	return withErrorHint([]string{s.dataDir}, s.suggestPorts, serveErr)
}

// suggestPorts returns a command line that starts the cluster on free broker and controller ports.
func (s *devFlags) suggestPorts(occupied int) string {
	var offsets []int
	for i := range s.nodes {
		offsets = append(offsets, i, controllerPortOffset+i)
	}
	return fmt.Sprintf("minikafka dev --port %d --nodes %d\nA second cluster also needs its own --data-dir.",
		findFreePort(9192, 100, occupied, offsets...), s.nodes)
}

// checkNodeCount rejects a node count that changes the controller quorum of an existing cluster.
func (s *devFlags) checkNodeCount() error {
	if s.nodes < 1 {
		return fmt.Errorf("invalid --nodes %d: must be at least 1", s.nodes)
	}
	exists := func(id int) bool { _, err := os.Stat(s.nodeDir(id)); return err == nil }
	if exists(1) && exists(3) != (s.nodes >= 3) {
		return fmt.Errorf("--nodes %d would change the number of controllers of the cluster in %s; "+
			"use the previous --nodes, select another --data-dir, or delete the directory", s.nodes, s.dataDir)
	}
	return nil
}

// serveControl serves the node control API until ctx is done, and returns its URL or "".
func (s *devFlags) serveControl(ctx context.Context, c devCluster, log *slog.Logger) string {
	if s.controlPort == 0 {
		return ""
	}
	sockets, err := loopback.Listen(net.Listen, localhostAddress(s.controlPort))
	if err != nil {
		log.Warn("failed to open the control port; nodes cannot be stopped over HTTP; set --control-port", "error", err)
		return ""
	}
	server := &http.Server{Handler: c.controlHandler(ctx, log), ReadHeaderTimeout: 10 * time.Second}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	for _, socket := range sockets {
		go server.Serve(socket) //nolint:errcheck // It returns ErrServerClosed.
	}
	return "http://" + sockets[0].Addr().String()
}

func (s *devFlags) nodeProperties(id int) map[string]string {
	controllerAddress := func(id int) string { return loopbackAddress(s.port + controllerPortOffset + id - 1) }
	p := config.DevDefaults(s.nodeDir(id))
	maps.Copy(p, config.DevReplication(s.nodes))
	var voters []string
	for voter := 1; voter <= devVoterCount(s.nodes); voter++ {
		voters = append(voters, fmt.Sprintf("%d@%s", voter, controllerAddress(voter)))
	}
	p["node.id"] = strconv.Itoa(id)
	p["process.roles"] = "broker"
	p["listeners"] = "PLAINTEXT://" + localhostAddress(s.port+id-1)
	p["advertised.listeners"] = "PLAINTEXT://" + loopbackAddress(s.port+id-1)
	p["controller.listener.names"] = "CONTROLLER"
	p["controller.quorum.voters"] = strings.Join(voters, ",")
	if id <= len(voters) {
		p["process.roles"] = "broker,controller"
		p["listeners"] += ",CONTROLLER://" + controllerAddress(id)
	}
	return p
}

func (s *devFlags) printClusterBanner(out io.Writer, c devCluster, controlURL string) {
	var all []string
	for _, n := range c {
		address := n.broker.Endpoints()[0].Address()
		all = append(all, address)
		_, _ = fmt.Fprintf(out, "node %d is listening on %s, data in %s%s\n",
			n.id, address, s.nodeDir(n.id), consoleBannerSuffix(n.broker))
	}
	control := ""
	if controlURL != "" {
		control = fmt.Sprintf("  curl -X POST %s/nodes/1/stop\n  curl -X POST %[1]s/nodes/1/start\n", controlURL)
	}
	_, _ = fmt.Fprintf(out, `
Started a %d-node cluster. New topics get up to 3 replicas. Try in another terminal:

  echo hello | %[2]s produce greetings -b %[3]s
  %[2]s topic show greetings -b %[3]s
%[4]s
Press Ctrl-C to stop.
`, len(c), os.Args[0], strings.Join(all, ","), control)
}
