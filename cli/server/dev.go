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
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"minikafka/broker"
	"minikafka/config"
)

// quorumPortOffset is how far the controller's port is from the first broker's.
const quorumPortOffset = 1000

func devCommand() *cobra.Command {
	var s serverFlags
	var nodes, port, httpPort int
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a cluster of several brokers in this process, for development",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return s.runNodes(cmd.Context(), cmd.OutOrStdout(), nodes, port, httpPort)
		},
	}
	cmd.Flags().IntVar(&nodes, "nodes", 3, "how many brokers")
	cmd.Flags().IntVar(&port, "port", 9092, "of the first broker on 127.0.0.1; the others follow it")
	cmd.Flags().IntVar(&httpPort, "http-port", 8080, "of the first broker's console, health and metrics on 127.0.0.1, if it is free; the others follow it; 0 for none")
	cmd.Flags().StringArrayVar(&s.overrides, "override", nil, "a property of every broker, name=value")
	cmd.Flags().StringVar(&s.dataDir, "data-dir", "minikafka-cluster", "where the data are kept, a directory for each broker")
	cmd.Flags().StringVar(&s.logLevel, "log-level", "warn", "debug, info, warn or error")
	cmd.Flags().StringVar(&s.logFormat, "log-format", "text", "text or json")
	return cmd
}

// cluster is the brokers of one process. They are as real as any: they replicate and elect leaders over their ports.
type cluster []*broker.Broker

// Start starts the first, which is their controller, then the others. At its end each knows all.
func (c cluster) Start(ctx context.Context) error {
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

// Stop stops them in reverse.
func (c cluster) Stop(ctx context.Context) error {
	var errs []error
	for i := len(c) - 1; i >= 0; i-- {
		errs = append(errs, c[i].Stop(ctx))
	}
	return errors.Join(errs...)
}

func (s *serverFlags) runNodes(ctx context.Context, out io.Writer, nodes, port, httpPort int) error {
	if nodes < 1 {
		return fmt.Errorf("--nodes %d: there has to be one at least", nodes)
	}
	level := new(slog.LevelVar)
	log, err := s.logger(level)
	if err != nil {
		return err
	}
	var c cluster
	for id := 1; id <= nodes; id++ {
		values, _, err := config.Load(config.Sources{Defaults: s.nodeProperties(id, nodes, port), Overrides: s.overrides})
		if err != nil {
			return err
		}
		o := broker.Options{Config: values, Logger: log.With("node", id), LogLevel: level, HTTP: console(values, log), Fatal: func(error) { os.Exit(1) }}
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
	return withHint([]string{s.dataDir}, serveUntil(ctx, c, signals, log, func() { s.greetNodes(out, c) }))
}

func (s *serverFlags) nodeProperties(id, nodes, port int) map[string]string {
	address := func(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }
	p := config.Dev(filepath.Join(s.dataDir, "node"+strconv.Itoa(id)))
	delete(p, "advertised.listeners")
	replicas := strconv.Itoa(min(nodes, 3))
	for name, value := range map[string]string{
		"node.id": strconv.Itoa(id), "process.roles": "broker", "listeners": "PLAINTEXT://" + address(port+id-1),
		"controller.listener.names": "CONTROLLER", "controller.quorum.bootstrap.servers": address(port + quorumPortOffset),
		"default.replication.factor": replicas, "offsets.topic.replication.factor": replicas,
		"transaction.state.log.replication.factor": replicas, "transaction.state.log.min.isr": strconv.Itoa(min(nodes, 2)),
	} {
		p[name] = value
	}
	if id == 1 {
		p["process.roles"] = "broker,controller"
		p["listeners"] += ",CONTROLLER://" + address(port+quorumPortOffset)
	}
	return p
}

func (s *serverFlags) greetNodes(out io.Writer, c cluster) {
	var all []string
	for i, b := range c {
		address := b.Endpoints()[0].Address()
		all = append(all, address)
		_, _ = fmt.Fprintf(out, "node %d serves on %s, data in %s%s\n", i+1, address, filepath.Join(s.dataDir, "node"+strconv.Itoa(i+1)), consoleAt(b))
	}
	_, _ = fmt.Fprintf(out, `
A cluster of %d. New topics have a replica on up to three of them. Try in another terminal:

  echo hello | %[2]s produce greetings -b %[3]s
  %[2]s topic show greetings -b %[3]s

Ctrl-C stops it.
`, len(c), os.Args[0], strings.Join(all, ","))
}
