package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"minikafka/broker"
	"minikafka/config"
)

// controllerPortOffset is added to the first broker's port to get the controller port.
const controllerPortOffset = 1000

func devCommand() *cobra.Command {
	var s serverFlags
	var nodes, port, httpPort int
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a multi-broker development cluster in one process",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return s.runDevCluster(cmd.Context(), cmd.OutOrStdout(), nodes, port, httpPort)
		},
	}
	cmd.Flags().IntVar(&nodes, "nodes", 3, "number of brokers")
	cmd.Flags().IntVar(&port, "port", 9092, "port of the first broker on 127.0.0.1; further brokers use consecutive ports")
	cmd.Flags().IntVar(&httpPort, "http-port", 8080, "HTTP port (console, health, metrics) of the first broker on 127.0.0.1, if free; further brokers use consecutive ports; 0 disables HTTP")
	cmd.Flags().StringArrayVar(&s.overrides, "override", nil, "set a config on every broker, as name=value")
	cmd.Flags().StringVar(&s.dataDir, "data-dir", "minikafka-cluster", "data directory; each broker uses a subdirectory")
	cmd.Flags().StringVar(&s.logLevel, "log-level", "warn", "log level: debug, info, warn or error")
	cmd.Flags().StringVar(&s.logFormat, "log-format", "text", "log format: text or json")
	return cmd
}

// devCluster is a set of brokers in one process. They replicate and elect leaders over TCP like
// separate processes.
type devCluster []*broker.Broker

// Start starts the controller node and then the other brokers. It returns once every broker's
// metadata lists all brokers.
func (c devCluster) Start(ctx context.Context) error {
	for i, b := range c {
		if err := b.Start(ctx); err != nil {
			return errors.Join(fmt.Errorf("node %d: %w", i+1, err), c[:i].Stop(context.WithoutCancel(ctx)))
		}
	}
	for _, b := range c {
		if err := b.AwaitBrokers(ctx, len(c)); err != nil {
			return errors.Join(err, c.Stop(context.WithoutCancel(ctx)))
		}
	}
	return nil
}

// Stop stops the brokers in reverse order, so the controller stops last.
func (c devCluster) Stop(ctx context.Context) error {
	var errs []error
	for i := len(c) - 1; i >= 0; i-- {
		errs = append(errs, c[i].Stop(ctx))
	}
	return errors.Join(errs...)
}

func (s *serverFlags) runDevCluster(ctx context.Context, out io.Writer, nodes, port, httpPort int) error {
	if nodes < 1 {
		return fmt.Errorf("invalid --nodes %d: must be at least 1", nodes)
	}
	level := new(slog.LevelVar)
	log, err := s.newLogger(level)
	if err != nil {
		return err
	}
	var c devCluster
	for id := 1; id <= nodes; id++ {
		overrides := s.overrides
		if id < nodes { // The nodes start in order, and a state file may need all of them.
			overrides = append(slices.Clone(overrides), config.ApplySource.Name()+"=")
		}
		values, _, err := config.Load(config.Sources{Defaults: s.nodeProperties(id, nodes, port), Overrides: overrides})
		if err != nil {
			return err
		}
		o := broker.Options{Config: values, Logger: log.With("node", id), LogLevel: level, HTTP: consoleHandler(values, log), Fatal: func(error) { os.Exit(1) }}
		if o.Tasks, err = brokerTasks(ctx, values); err != nil {
			return err
		}
		o.DynamicTasks = dynamicTasks
		if httpPort != 0 {
			o.HTTPDefault = "127.0.0.1:" + strconv.Itoa(httpPort+id-1)
		}
		b, err := broker.New(o)
		if err != nil {
			return err
		}
		c = append(c, b)
	}
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	return withErrorHint([]string{s.dataDir}, serveUntilSignal(ctx, c, signals, log, func() { s.printClusterBanner(out, c) }))
}

func (s *serverFlags) nodeProperties(id, nodes, port int) map[string]string {
	address := func(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }
	p := config.DevDefaults(filepath.Join(s.dataDir, "node"+strconv.Itoa(id)))
	delete(p, "advertised.listeners")
	replicas := strconv.Itoa(min(nodes, 3))
	for name, value := range map[string]string{
		"node.id": strconv.Itoa(id), "process.roles": "broker", "listeners": "PLAINTEXT://" + address(port+id-1),
		"controller.listener.names": "CONTROLLER", "controller.quorum.bootstrap.servers": address(port + controllerPortOffset),
		"default.replication.factor": replicas, "offsets.topic.replication.factor": replicas,
		"transaction.state.log.replication.factor": replicas, "transaction.state.log.min.isr": strconv.Itoa(min(nodes, 2)),
	} {
		p[name] = value
	}
	if id == 1 {
		p["process.roles"] = "broker,controller"
		p["listeners"] += ",CONTROLLER://" + address(port+controllerPortOffset)
	}
	return p
}

func (s *serverFlags) printClusterBanner(out io.Writer, c devCluster) {
	var all []string
	for i, b := range c {
		address := b.Endpoints()[0].Address()
		all = append(all, address)
		_, _ = fmt.Fprintf(out, "node %d is listening on %s, data in %s%s\n", i+1, address, filepath.Join(s.dataDir, "node"+strconv.Itoa(i+1)), consoleBannerSuffix(b))
	}
	_, _ = fmt.Fprintf(out, `
Started a %d-node cluster. New topics get up to 3 replicas. Try in another terminal:

  echo hello | %[2]s produce greetings -b %[3]s
  %[2]s topic show greetings -b %[3]s

Press Ctrl-C to stop.
`, len(c), os.Args[0], strings.Join(all, ","))
}
