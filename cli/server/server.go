package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/broker"
	"minikafka/config"
)

// stopTimeout is how long a clean stop may take.
const stopTimeout = 30 * time.Second

// featuresEnv has the levels of --feature, with spaces between, where no flag can be given.
const featuresEnv = "MINIKAFKA_FEATURES"

// defaultHTTP is where a broker without a configuration file has its HTTP port, unless somebody else is there.
const defaultHTTP = "127.0.0.1:8080"

// serverFlags are the flags of everything that runs a broker.
type serverFlags struct {
	config    string
	listen    string
	overrides []string
	features  []string
	users     []string
	dataDir   string
	logFormat string
	logLevel  string
	http      string

	version  string            // build version, logged at startup
	defaults map[string]string // over those of a broker for development
	environ  []string          // as os.Environ has it
	// defaultClusterID is that of a new cluster; "": a random one.
	defaultClusterID string
	defaultHTTP      string // "": none
	// dataOfOthers: dataDir is where another image has its data.
	dataOfOthers bool
}

func (s *serverFlags) register(cmd *cobra.Command) {
	s.environ = os.Environ()
	f := cmd.Flags()
	f.StringVar(&s.config, "config", "", "a server.properties file")
	f.StringVar(&s.listen, "listen", "", "host:port to serve clients on; short for --override listeners=PLAINTEXT://host:port")
	f.StringArrayVar(&s.overrides, "override", nil, "a property, name=value; stronger than file and environment")
	f.StringArrayVar(&s.features, "feature", strings.Fields(os.Getenv(featuresEnv)),
		"a feature's level, name=level, for a new cluster, as kafka-storage format has it; also "+featuresEnv)
	f.StringArrayVar(&s.users, "add-scram", nil,
		"a user that a new cluster begins with, SCRAM-SHA-256=[name=alice,password=...], as kafka-storage format has it, or @FILE with one a line")
	f.StringVar(&s.dataDir, "data-dir", "minikafka-data", "where the data are kept when log.dirs is not set")
	f.StringVar(&s.logFormat, "log-format", "text", "text or json")
	f.StringVar(&s.http, "http", "",
		"host:port of the console, health, metrics and profiles, or none; short for --override minikafka.http.listeners=host:port (without --config: "+defaultHTTP+" if that is free)")
	f.StringVar(&s.logLevel, "log-level", "info", "debug, info, warn or error")
}

// run serves until a signal. dev: tell a newcomer what to do next.
func (s *serverFlags) run(ctx context.Context, out io.Writer, dev bool) error {
	level := new(slog.LevelVar)
	log, err := s.logger(level)
	if err != nil {
		return err
	}
	values, err := s.load(log)
	if err != nil {
		return err
	}
	if s.dataOfOthers && slices.Equal(config.Get(values, config.LogDirs), []string{s.dataDir}) {
		log.Info("the data are where another image keeps them, as "+containerData+" is empty; KAFKA_LOG_DIRS names another directory", "dir", s.dataDir)
	}
	features, err := s.featureLevels()
	if err != nil {
		return err
	}
	topics, err := firstTopics(variable(s.environ, "KAFKA_CREATE_TOPICS"))
	if err != nil {
		return err
	}
	users, err := s.firstUsers()
	if err != nil {
		return err
	}
	initial, alone, err := s.formatArguments()
	if err != nil {
		return err
	}
	limitMemory(log)
	if s.config == "" && s.defaultHTTP == "" {
		s.defaultHTTP = defaultHTTP
	}
	b, err := broker.New(broker.Options{
		Config: values, ClusterID: s.clusterID(values), InitialControllers: initial, Standalone: alone, Features: features, Topics: topics, Users: users,
		Logger: log, LogLevel: level, Announce: out, HTTPDefault: s.defaultHTTP, HTTP: console(values, log),
		Fatal: func(error) { os.Exit(1) }, // it is logged; a flush or an answer now could be a lie
	})
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	return withHint(config.Get(values, config.LogDirs), serveUntil(ctx, b, signals, log, func() {
		log.Info("serving", "cluster", b.ClusterID(), "endpoints", addresses(b), "version", s.version)
		if dev {
			greet(out, b, config.Get(values, config.LogDirs))
		}
	}))
}

// startStopper is a broker.
type startStopper interface {
	Start(ctx context.Context) error
	Stop(ctx context.Context) error
}

// serveUntil runs a broker until the first signal, which ends a start, too. A second Ctrl-C ends the process at once.
func serveUntil(ctx context.Context, b startStopper, signals <-chan os.Signal, log *slog.Logger, started func()) error {
	starting, interrupt := context.WithCancel(ctx)
	defer interrupt()
	go func() {
		first := <-signals
		log.Info("stopping", "signal", first.String())
		interrupt()
		awaitSecondInterrupt(first, signals)
		log.Warn("stopping at once, after a second interrupt")
		os.Exit(1)
	}()
	if err := b.Start(starting); err != nil {
		if starting.Err() == nil {
			return err
		}
		log.Info("stopped during the start", "reason", err)
		return nil
	}
	started()
	<-starting.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if err := b.Stop(ctx); err != nil {
		return fmt.Errorf("stopping: %w", err)
	}
	log.Info("stopped")
	return nil
}

// awaitSecondInterrupt passes over every SIGTERM: the first process of a container sends one to all, and a script's trap sends it again.
func awaitSecondInterrupt(first os.Signal, signals <-chan os.Signal) {
	for interrupted := first == os.Interrupt; ; {
		if s := <-signals; s == os.Interrupt {
			if interrupted {
				return
			}
			interrupted = true
		}
	}
}

// withHint says what to do about an error that a newcomer meets.
func withHint(logDirs []string, err error) error {
	var denied *fs.PathError
	if errors.As(err, &denied) && errors.Is(denied, fs.ErrPermission) {
		for _, dir := range logDirs {
			if strings.HasPrefix(denied.Path, dir) || strings.HasPrefix(dir, denied.Path) {
				return fmt.Errorf(`%w
This program runs as user %[2]d, which may not write there. As root, give it the directory:
  mkdir -p %[3]s && chown -R %[2]d %[3]s`, err, os.Getuid(), dir)
			}
		}
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf(`%w
Another program has this address, perhaps a Kafka or another minikafka. Stop it, or choose another address:
  minikafka --listen 127.0.0.1:9093 --http 127.0.0.1:8081 --data-dir minikafka-data-2`, err)
	}
	return err
}

// clusterID is what the environment wants of a fresh directory. As in Kafka's image, one that is formatted keeps its own.
func (s *serverFlags) clusterID(v *config.Values) string {
	for _, dir := range config.Get(v, config.LogDirs) {
		if isFormatted(dir) {
			return ""
		}
	}
	id := cmp.Or(variable(s.environ, "CLUSTER_ID"), variable(s.environ, "KAFKA_KRAFT_CLUSTER_ID"))
	if id == "" && config.IsController(v) {
		return s.defaultClusterID
	}
	return id
}

// formatArguments are those of kafka-storage format that say who votes in a new cluster, in the variable that KAFKA-21277 proposes for Apache
// Kafka's image.
func (s *serverFlags) formatArguments() (initial string, alone bool, err error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.StringVarP(&initial, "initial-controllers", "I", "", "")
	flags.BoolVarP(&alone, "standalone", "s", false, "")
	if err = flags.Parse(strings.Fields(variable(s.environ, "STORAGE_FORMAT_ARGS"))); err != nil {
		err = fmt.Errorf("STORAGE_FORMAT_ARGS: %w", err)
	}
	return initial, alone, err
}

func (s *serverFlags) featureLevels() (map[string]int16, error) {
	levels := map[string]int16{}
	for _, f := range s.features {
		name, text, found := strings.Cut(f, "=")
		level, err := strconv.ParseInt(text, 10, 16)
		if !found || err != nil {
			return nil, fmt.Errorf("--feature: %q is not name=level", f)
		}
		levels[name] = int16(level)
	}
	return levels, nil
}

// firstUsers reads the files of --add-scram, too: everybody on a machine sees its command lines.
func (s *serverFlags) firstUsers() (users []string, err error) {
	for _, user := range s.users {
		file, ok := strings.CutPrefix(user, "@")
		if !ok {
			users = append(users, user)
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("--add-scram: %w", err)
		}
		users = append(users, strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })...)
	}
	return users, nil
}

func (s *serverFlags) logger(level *slog.LevelVar) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(s.logLevel)); err != nil {
		return nil, fmt.Errorf("--log-level: %w", err)
	}
	level.Set(l)
	o := &slog.HandlerOptions{Level: level}
	switch s.logFormat {
	case "text":
		return slog.New(slog.NewTextHandler(os.Stderr, o)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(os.Stderr, o)), nil
	}
	return nil, fmt.Errorf("--log-format: %q is neither text nor json", s.logFormat)
}

func (s *serverFlags) load(log *slog.Logger) (*config.Values, error) {
	sources := config.Sources{Defaults: config.Dev(s.dataDir), Environ: s.environ, Overrides: s.overrides}
	if _, ok := s.defaults["listeners"]; ok {
		delete(sources.Defaults, "advertised.listeners")
	}
	maps.Copy(sources.Defaults, s.defaults)
	if s.listen != "" {
		if _, _, err := net.SplitHostPort(s.listen); err != nil {
			return nil, fmt.Errorf("--listen: %w", err)
		}
		sources.Overrides = append(slices.Clone(s.overrides), "listeners=PLAINTEXT://"+s.listen)
	}
	if s.http != "" {
		sources.Overrides = append(slices.Clone(sources.Overrides), config.HTTPListeners.Name()+"="+strings.TrimPrefix(s.http, "none"))
	}
	if s.config != "" {
		file, err := os.ReadFile(s.config)
		if err != nil {
			return nil, err
		}
		sources.File = file
	}
	values, warnings, err := config.Load(sources)
	if err != nil {
		return nil, err
	}
	if users, err := jaasProperties(variable(s.environ, "KAFKA_OPTS"), values); err != nil {
		return nil, err
	} else if len(users) > 0 {
		maps.Copy(sources.Defaults, users)
		if values, warnings, err = config.Load(sources); err != nil {
			return nil, err
		}
	}
	for _, name := range warnings.Unknown {
		if name == "zookeeper.connect" && config.IsController(values) && config.IsBroker(values) {
			log.Warn("there is no ZooKeeper any more, as in Apache Kafka 4: this broker is a cluster of its own. "+
				"Several brokers are one cluster by controller.quorum.voters: `minikafka generate compose --nodes 3` shows how", "name", name)
			continue
		}
		log.Warn("unknown configuration, ignored", "name", name)
	}
	for _, name := range warnings.NoEffect {
		log.Warn("configuration has no effect here", "name", name)
	}
	return values, nil
}

func addresses(b *broker.Broker) []string {
	var list []string
	for _, e := range append(b.Endpoints(), b.ControllerEndpoints()...) {
		list = append(list, e.Listener+"://"+e.Address())
	}
	return list
}

func greet(out io.Writer, b *broker.Broker, dirs []string) {
	addr := "localhost:9092"
	if e := b.Endpoints(); len(e) > 0 {
		addr = e[0].Address()
	}
	where := "" // else the commands find it by themselves
	if _, port, _ := net.SplitHostPort(addr); port != "9092" {
		where = " -b " + addr
	}
	_, _ = fmt.Fprintf(out, `
Mini Kafka serves on %[1]s, data in %[2]s%[3]s. Try in another terminal:

  echo hello | %[4]s produce greetings%[5]s
  %[4]s consume greetings%[5]s

Ctrl-C stops it.
`, addr, strings.Join(dirs, ", "), consoleAt(b), os.Args[0], where)
}

func consoleAt(b *broker.Broker) string {
	if a := b.HTTPAddress(); a != "" {
		return ", console on http://" + a
	}
	return ""
}
