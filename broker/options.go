package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"

	"minikafka/broker/internal/network"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/clock"
	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/security"
)

// Options say what a broker stands on. Only Config is needed.
type Options struct {
	// Config is the node's static configuration, as config.Load returns it.
	Config *config.Values
	// ClusterID is wanted of a fresh data directory; "" takes what the directories say, or makes one.
	ClusterID string
	// Standalone: a new node begins a cluster as its only controller, whatever others controller.quorum.bootstrap.servers names.
	Standalone bool
	// InitialControllers are those that vote in a new cluster, as kafka-storage's --initial-controllers has them: id@host:port:directory.id,
	// with commas between. Where there is a cluster already they say nothing.
	InitialControllers string
	// Predecessors are log directories of controllers whose place a new node takes, with their metadata log.
	Predecessors []string
	// Features are levels, by name, that a new cluster begins with instead of Kafka's defaults
	// (transaction.version=1). Where there is a cluster already they say nothing.
	Features map[string]int16
	// Topics are made at the start, unless they exist, before Announce.
	Topics []Topic
	// Users are those that a new cluster begins with, each as kafka-storage's --add-scram has it:
	// SCRAM-SHA-256=[name=alice,password=pw]. Where there is a cluster already they say nothing.
	Users    []string
	FS       vfs.FS                                              // nil: the operating system's
	Clock    clock.Clock                                         // nil: real
	Logger   *slog.Logger                                        // nil: nothing is logged
	LogLevel *slog.LevelVar                                      // of Logger; nil: cannot be changed while the broker runs
	Listen   func(network, address string) (net.Listener, error) // nil: net.Listen
	// Dial connects to other nodes; nil: by TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Announce gets the lines by which Kafka's users know that a broker serves; nil: none.
	Announce io.Writer
	// HTTPDefault is host:port of the HTTP port where minikafka.http.listeners is not set; "" for none. If it is taken, the broker
	// warns and goes without.
	HTTPDefault string
	// HTTP makes the handler of what the HTTP port does not serve itself (/livez, /readyz, /startupz, /metrics, /debug/pprof/).
	// It is called at the first such request. That may come before the logs are read: of the Broker only its health is valid then.
	// At a stop the contexts of its requests end first. nil: nothing else is served.
	HTTP func(*Broker) http.Handler
	// Fatal is called, at most once, when the broker cannot go on (an fsync of the metadata log failed, no
	// log directory is left): the process must end. nil: the broker only logs it and serves no more.
	Fatal func(error)

	credentials []*metadata.UserScramCredentialRecord // of Users
	formats     bool                                  // Format asks, and no start
	initial     []metadata.KRaftVoter                 // of InitialControllers
}

func (o Options) validate() (Options, error) {
	if o.Config == nil {
		return o, errors.New("broker: Options.Config is missing")
	}
	if err := o.Config.CheckResolved(); err != nil {
		return o, fmt.Errorf("broker: %w", err)
	}
	for _, user := range o.Users {
		credential, err := security.NewUser(user)
		if err != nil {
			return o, fmt.Errorf("broker: %w", err)
		}
		o.credentials = append(o.credentials, credential)
	}
	if (o.Standalone || o.InitialControllers != "") && config.HasStaticVoters(o.Config) { // each of them would begin a cluster of its own
		return o, errors.New("broker: controller.quorum.voters says who votes, and --standalone or --initial-controllers does, too: " +
			"remove controller.quorum.voters, and name the controllers in controller.quorum.bootstrap.servers")
	}
	var err error
	if o.initial, err = controller.InitialVoters(o.InitialControllers, o.Config); err != nil {
		return o, fmt.Errorf("broker: %w", err)
	}
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	if o.Clock == nil {
		o.Clock = clock.Real()
		if config.Get(o.Config, config.HTTPFaults) {
			o.Clock = clock.NewMovable()
		}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.LogLevel == nil {
		o.LogLevel = new(slog.LevelVar)
	}
	if o.Listen == nil {
		o.Listen = net.Listen
	}
	if o.Dial == nil {
		o.Dial = network.DialTCP
	}
	if o.Announce == nil {
		o.Announce = io.Discard
	}
	return o, nil
}
