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
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/broker"
	"minikafka/broker/brokerconsole"
	"minikafka/broker/brokermetrics"
	"minikafka/broker/brokerregistry"
	"minikafka/broker/brokertasks"
	"minikafka/cli/redpanda"
	"minikafka/config"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/neterr"
	"minikafka/internal/lib/textfile"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/security"
)

// shutdownTimeout is the time limit for a graceful shutdown.
const shutdownTimeout = 30 * time.Second

// featuresEnv names the environment variable that holds space-separated --feature values, for
// deployments that cannot pass flags.
const featuresEnv = "MINIKAFKA_FEATURES"

// applyEnv is a short name for the variable that sets minikafka.apply.source.
const applyEnv = "MINIKAFKA_APPLY"

// createTopicsEnv names the variable that lists the initial topics.
const createTopicsEnv = "KAFKA_CREATE_TOPICS"

// serverFlags holds the flags and defaults shared by all commands that run a broker.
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
	defaults map[string]string // config defaults, applied on top of config.DevDefaults
	environ  []string          // environment in os.Environ format
	// defaultClusterID is the ID of a new cluster. If empty, a random ID is generated.
	defaultClusterID string
	defaultHTTP      string // HTTP address to use if none is configured; may be empty
	defaultRegistry  string // likewise for the schema registry
	// usesFallbackDataDir is true if dataDir is the data directory of another Kafka image.
	usesFallbackDataDir bool
	// hasQuietLogLevel is true if logLevel is the development mode's default, and not the user's choice.
	hasQuietLogLevel bool
	inContainer      bool    // whether the variables of other Kafka images apply
	mounts           []mount // the container's mounts; nil outside a container
	// redpanda is nil unless the container's deployment was written for Redpanda's image.
	redpanda  *redpanda.Node
	passwords map[string]string                  // See broker.Options.Logins.
	published map[string]broker.PublishedAddress // See broker.Options.Published.
	// describesDevMode is true if inheritContainerConfig has copied the flags of the development mode.
	describesDevMode bool
	// usesImageDefaults is true if the image runs a node without a config file or a quorum. Set by readConfig.
	usesImageDefaults bool
	// isDevNode is true for a node of the development mode, including that of a fixture.
	isDevNode   bool
	isTemporary bool // See config.Sources.IsTemporary.

	useTLS          bool          // Set by --tls or MINIKAFKA_TLS.
	authority       *devAuthority // The CA for useTLS; nil until the node is about to start.
	loginName       string        // The first --user, or "".
	loginMechanisms string        // Names the SASL mechanisms for the banner.
	grantedLogins   []string      // See broker.Options.GrantedLogins.
	// hasDefaultACLRules is true if --user has chosen all configs of the authorizer.
	hasDefaultACLRules bool

	output serverOutput // Set by startOutput.
}

func (s *serverFlags) register(cmd *cobra.Command) {
	s.environ = os.Environ()
	f := cmd.Flags()
	f.StringVar(&s.config, "config", "", "path to a server.properties file")
	f.StringVar(&s.listen, "listen", "",
		"host:port to serve clients on; short for --override listeners=PLAINTEXT://host:port")
	f.StringArrayVar(&s.overrides, "override", nil,
		"set a config, as name=value; takes precedence over the file and the environment")
	f.StringArrayVar(&s.features, "feature", strings.Fields(os.Getenv(featuresEnv)),
		"feature level of a new cluster, as name=level (like kafka-storage format); also read from "+featuresEnv)
	f.StringArrayVar(&s.users, "add-scram", nil,
		"SCRAM user, created or changed when its entry changes, "+
			"as SCRAM-SHA-256=[name=alice,password=...], or @FILE with one user per line")
	f.StringVar(&s.dataDir, "data-dir", defaultDataDir, "data directory to use if log.dirs is not set")
	f.StringVar(&s.logFormat, "log-format", "text", "log format: text or json")
	f.StringVar(&s.http, "http", "",
		"host:port of the console, health, metrics and profiles, or none; short for --override minikafka.http.listeners=host:port (without --config: "+
			defaultConsoleAddress+" if that is free)")
	f.StringVar(&s.logLevel, "log-level", "info", "log level: debug, info, warn or error")
}

// run starts a configured broker and serves until SIGINT, SIGTERM or SIGHUP.
func (s *serverFlags) run(ctx context.Context, out io.Writer, withBanner bool) error {
	s.startOutput(out)
	defer s.output.flush(exitFlushTimeout)
	level := new(slog.LevelVar)
	log, err := s.newLogger(level)
	if err != nil {
		return err
	}
	if s.useTLS {
		if err := s.startContainerTLS(log); err != nil {
			return err
		}
	}
	values, err := s.loadConfig(log)
	if err != nil {
		return err
	}
	s.logContainerMounts(log, values)
	if err := checkDataVolumes(s.mounts, storageDirs(values), log); err != nil {
		return err
	}
	applyCgroupMemoryLimit(ctx, log)
	if s.config == "" && s.defaultHTTP == "" {
		s.defaultHTTP = defaultConsoleAddress
	}
	options, err := s.brokerOptions(ctx, values, log, level)
	if err != nil {
		return err
	}
	options.Announce = s.output.stdout
	if config.Get(values, config.HTTPTestAPIEnable) {
		options.TestKit = s.newTestKit()
	}
	records := s.formatRecords(values)
	lost, err := records.check(options.ClusterID)
	if err != nil {
		return err
	}
	if len(lost) > 0 {
		options.FormerClusterID = lost[0].clusterID
	}
	releaseZooKeeper, err := guardZooKeeper(ctx, values, log, s.output.exitWithMessage)
	if err != nil {
		return err
	}
	defer releaseZooKeeper()
	dirs := config.Get(values, config.LogDirs)
	if filepath.Clean(dirs[0]) == defaultDataDir {
		ignoreInGit(dirs[0])
	}
	err = runBroker(ctx, options, func(b *broker.Broker) {
		records.save(b.ClusterID(), log)
		log.Info("serving", "cluster", b.ClusterID(), "endpoints", listenerAddresses(b), "version", s.version)
		if s.redpanda != nil {
			_, _ = fmt.Fprintln(options.Announce, redpanda.StartupLine)
		}
		brokerconsole.WarnIfExposed(log, &options, b)
		// The banner cannot give the client settings for security that the user has configured.
		isOpenContainer := s.usesImageDefaults && !b.IsSecured() && s.logFormat == "text"
		if withBanner || isOpenContainer || s.useTLS {
			s.printBanner([]*broker.Broker{b}, values, dirs, nil)
		}
	})
	if errors.Is(err, broker.ErrFormerClusterNotFound) {
		return fmt.Errorf("%w; if this node has a new disk, start the other controllers first.\nOtherwise %w",
			err, lostVolumeError(lost))
	}
	return s.withErrorHint(dirs, err)
}

// brokerOptions returns the options of a node with the given configs. log is controlled by level.
func (s *serverFlags) brokerOptions(
	ctx context.Context, values *config.Values, log *slog.Logger, level *slog.LevelVar,
) (o broker.Options, err error) {
	if err := cmp.Or(s.checkOwnVariablesApply(), s.checkNoRedpandaData(values)); err != nil {
		return o, err
	}
	for _, dir := range config.Get(values, config.LogDirs) {
		if !isFormatted(dir) && isFormatted(nodeSubdir(dir, 1)) {
			return o, fmt.Errorf("%s has the data of a development cluster; run: minikafka dev --data-dir %[1]q", dir)
		}
	}
	o = broker.Options{
		Config:            values,
		Version:           s.version,
		ClusterID:         s.clusterID(values),
		Logins:            s.passwords,
		GrantedLogins:     s.grantedLogins,
		Published:         s.published,
		IsOpenByChoice:    strings.EqualFold(lookupEnv(s.environ, consoleWriteEnv), "true"),
		InContainer:       s.inContainer,
		Logger:            log,
		LogLevel:          level,
		LogsAllRejections: s.hasQuietLogLevel,
		LogOutputStatus:   s.output.stderr.Status,
		HTTPDefault:       s.defaultHTTP,

		SchemaRegistryDefault: s.defaultRegistry,
		// The error is already logged. Exit now: a later flush or response could falsely report
		// success.
		Fatal: s.output.exit,
	}
	if values.IsDevelopmentBroker() && s.logFormat == "text" && (s.hasQuietLogLevel || s.inContainer) {
		o.PrintNotice = func(line string) {
			_, _ = fmt.Fprintln(s.output.stderr, time.Now().Format(time.TimeOnly), line)
		}
	}
	var errs [5]error
	errs[0] = s.addComponents(ctx, &o)
	o.Features, errs[1] = s.featureLevels()
	o.Topics, errs[2] = parseInitialTopics(createTopicsEnv, lookupEnv(s.environ, createTopicsEnv))
	o.Users, errs[3] = s.initialSCRAMUsers()
	o.InitialControllers, o.Standalone, errs[4] = s.parseStorageFormatArgs()
	return o, cmp.Or(errs[:]...)
}

// addComponents adds all optional components to o, whose Config and Logger must be set.
func (s *serverFlags) addComponents(ctx context.Context, o *broker.Options) error {
	newConsole := brokerconsole.New
	if s.inContainer {
		newConsole = brokerconsole.NewInContainer
	}
	console, err := newConsole(o.Config, o.Logger)
	if err != nil {
		return err
	}
	o.HTTP = s.withRedpandaAdminAPI(console)
	o.SchemaRegistry = brokerregistry.New
	o.Metrics = brokermetrics.New
	o.Tasks, err = brokertasks.New(ctx, o.Config)
	return err
}

// runBroker runs a node until a signal arrives. It starts the node again if it had to guess the
// cluster ID and then found the actual one.
func runBroker(ctx context.Context, o broker.Options, started func(*broker.Broker)) error {
	b, err := broker.New(o)
	if err != nil {
		return err
	}
	signals := notifyStopSignals()
	err = serveUntilSignal(ctx, b, signals, o.Logger, o.Fatal, func() { started(b) })
	var wrongID *broker.WrongClusterIDError
	if !errors.As(err, &wrongID) {
		return err
	}
	signal.Stop(signals)
	o.Logger.Info("the configured controllers already form a cluster; joining it", "cluster", wrongID.ClusterID)
	o.ClusterID = wrongID.ClusterID
	return runBroker(ctx, o, started)
}

// startStopper is implemented by broker.Broker and devCluster.
type startStopper interface {
	Start(ctx context.Context) error
	Stop(ctx context.Context) error
}

// serveUntilSignal starts b and shuts it down on the first signal, which also cancels a startup in
// progress. A second SIGINT calls exit.
func serveUntilSignal(
	ctx context.Context, b startStopper, signals <-chan os.Signal, log *slog.Logger, exit func(error), started func(),
) error {
	runCtx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	go func() {
		first := <-signals
		log.Info("stopping", "signal", first.String())
		interrupt()
		awaitSecondInterrupt(first, signals)
		log.Warn("received second interrupt; exiting immediately")
		exit(context.Canceled)
	}()
	if err := b.Start(runCtx); err != nil {
		if runCtx.Err() == nil {
			return err
		}
		log.Info("startup canceled", "reason", err)
		return nil
	}
	started()
	<-runCtx.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if err := b.Stop(ctx); err != nil {
		return fmt.Errorf("shutdown failed: %w", err)
	}
	log.Info("stopped")
	return nil
}

// awaitSecondInterrupt blocks until the second SIGINT. It ignores other repeated signals, because a
// container's init process and a wrapper script's trap may each send one.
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

// withErrorHint appends a suggested fix to permission, lock and address-in-use errors. The trailing slash makes
// chown follow a log directory that is a symbolic link.
//
//nolint:lll // multi-line string literal
func (s *serverFlags) withErrorHint(logDirs []string, err error) error {
	var denied *fs.PathError
	if errors.As(err, &denied) && errors.Is(denied, fs.ErrPermission) {
		for _, dir := range logDirs {
			if strings.HasPrefix(denied.Path, dir) || strings.HasPrefix(dir, denied.Path) {
				return fmt.Errorf(`%w
The broker runs as user %[2]d, which lacks write permission. To fix this, run as root:
  mkdir -p %[3]s && chown -R %[2]d %[3]s/
Alternatively, run the broker as the directory's owner (--user 1001 for a volume of Bitnami's image, 101 for Redpanda's)`, err, os.Getuid(), dir)
			}
		}
	}
	dataDir, address := "--data-dir", "--listen localhost:9192, or --listen localhost:0 for any free port"
	if s.inContainer {
		dataDir = "KAFKA_LOG_DIRS"
		if s.listen == "" { // The variable has no effect beside the flag.
			address = "KAFKA_LISTENERS=PLAINTEXT://:9192"
		}
	}
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%w\nAnother broker uses this directory. Stop it, or choose another %s", err, dataDir)
	}
	if neterr.IsAddrInUse(err) {
		return fmt.Errorf(`%w
Another process, possibly Kafka or minikafka, is listening on this address. Stop it, or choose another address,
such as %s. A second broker needs its own %s`, err, address, dataDir)
	}
	return err
}

// clusterID returns the cluster ID from the environment for formatting new log directories. It
// returns "" if a directory is already formatted: as in the apache/kafka image, the stored ID wins.
func (s *serverFlags) clusterID(v *config.Values) string {
	for _, dir := range config.Get(v, config.LogDirs) {
		if isFormatted(dir) {
			return ""
		}
	}
	id := cmp.Or(lookupEnv(s.environ, "CLUSTER_ID"), lookupEnv(s.environ, "KAFKA_KRAFT_CLUSTER_ID"))
	if id == "" && config.IsController(v) {
		return s.defaultClusterID
	}
	return id
}

// parseStorageFormatArgs reads the initial quorum options of kafka-storage format from
// STORAGE_FORMAT_ARGS, the variable that KAFKA-21277 proposes for the apache/kafka image.
func (s *serverFlags) parseStorageFormatArgs() (initial string, standalone bool, err error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.StringVarP(&initial, "initial-controllers", "I", "", "")
	flags.BoolVarP(&standalone, "standalone", "s", false, "")
	err = flags.Parse(strings.Fields(lookupEnv(s.environ, "STORAGE_FORMAT_ARGS")))
	if err != nil {
		err = fmt.Errorf("STORAGE_FORMAT_ARGS: %w", err)
	}
	return initial, standalone, err
}

func (s *serverFlags) featureLevels() (map[string]int16, error) {
	levels := map[string]int16{}
	for _, f := range s.features {
		name, text, found := strings.Cut(f, "=")
		level, err := strconv.ParseInt(text, 10, 16)
		if !found || err != nil {
			return nil, fmt.Errorf("invalid --feature %q: expected name=level", f)
		}
		levels[name] = int16(level)
	}
	return levels, nil
}

// initialSCRAMUsers returns the --add-scram values with @FILE arguments expanded. Files keep
// passwords out of the command line, which all local users can read.
func (s *serverFlags) initialSCRAMUsers() (users []string, err error) {
	for _, user := range s.users {
		file, ok := strings.CutPrefix(user, "@")
		if !ok {
			users = append(users, user)
			continue
		}
		text, err := textfile.ReadFile(file, textfile.MaxConfigBytes)
		if err != nil {
			return nil, fmt.Errorf("--add-scram: %w", err)
		}
		listed, err := security.SplitScramUsers(string(text))
		if err != nil {
			return nil, fmt.Errorf("--add-scram: %s: %w", file, err)
		}
		users = append(users, listed...)
	}
	return users, nil
}

func (s *serverFlags) newLogger(level *slog.LevelVar) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(s.logLevel)); err != nil {
		return nil, fmt.Errorf("--log-level: %w", err)
	}
	level.Set(l)
	o := &slog.HandlerOptions{Level: level}
	switch s.logFormat {
	case "text":
		if s.hasQuietLogLevel { // The lines then stand between the sentences about the applications.
			return slog.New(loggers.NewTerminalHandler(s.output.stderr, level)), nil
		}
		return slog.New(slog.NewTextHandler(s.output.stderr, o)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(s.output.stderr, o)), nil
	}
	return nil, fmt.Errorf("--log-format: %q is neither text nor json", s.logFormat)
}

// loadConfig reads the configuration of a starting node. It retries remote config providers, so
// other commands use readConfig.
func (s *serverFlags) loadConfig(log *slog.Logger) (*config.Values, error) {
	if s.redpanda != nil {
		s.redpanda.Log(log)
	}
	if names := jmxVariables(s.environ); s.inContainer && len(names) > 0 {
		log.Warn("ignoring JMX variables, because there is no JMX; Prometheus can read /metrics on the HTTP port",
			"variables", strings.Join(names, ","))
	}
	values, warnings, err := s.readConfig(func(err error, remaining time.Duration) {
		log.Warn("failed to read a config provider; retrying", "error", err, "remaining", remaining.Round(time.Second))
	})
	if err != nil {
		return nil, err
	}
	if slices.Contains(warnings.Unknown, "zookeeper.connect") &&
		config.IsController(values) &&
		config.IsBroker(values) {
		log.Warn("ZooKeeper is not supported, as in Apache Kafka 4; running as a single-node cluster. "+
			"To form a multi-broker cluster, set controller.quorum.voters (see `minikafka generate compose --nodes 3`)",
			"name", "zookeeper.connect")
	}
	logConfigWarnings(log, warnings)
	return values, nil
}

// readConfig merges the defaults, the file, the environment and the flags. For onRetry and needed,
// see config.Sources.
func (s *serverFlags) readConfig(
	onRetry func(error, time.Duration), needed ...string,
) (*config.Values, config.Warnings, error) {
	sources := config.Sources{
		Defaults:  config.DevDefaults(s.dataDir),
		Environ:   s.environ,
		Overrides: s.overrides,
		OnRetry:   onRetry,
		Needed:    needed,
		InImage:   s.inContainer,

		IsDevelopment: s.isDevNode,
		IsTemporary:   s.isTemporary,
	}
	if _, ok := s.defaults["listeners"]; ok {
		delete(sources.Defaults, "advertised.listeners")
	}
	maps.Copy(sources.Defaults, s.defaults)
	if source := lookupEnv(s.environ, applyEnv); source != "" {
		sources.Overrides = slices.Concat([]string{config.ApplySource.Name() + "=" + source}, s.overrides)
	}
	if s.listen != "" {
		address, err := normalizeListenAddress(s.listen)
		if err != nil {
			return nil, config.Warnings{}, fmt.Errorf("--listen: %w; use host:port, as in localhost:9092", err)
		}
		sources.Overrides = append(slices.Clone(sources.Overrides), "listeners=PLAINTEXT://"+address)
	}
	if s.http != "" {
		sources.Overrides = append(slices.Clone(sources.Overrides),
			config.HTTPListeners.Name()+"="+strings.TrimPrefix(s.http, "none"))
	}
	if s.config != "" {
		file, err := textfile.ReadProperties(s.config)
		if err != nil {
			return nil, config.Warnings{}, err
		}
		sources.File = file
	}
	if err := s.translateImageEnv(&sources); err != nil {
		return nil, config.Warnings{}, err
	}
	values, warnings, err := config.Load(sources)
	if err != nil {
		return nil, warnings, err
	}
	if needed != nil {
		return values, warnings, nil
	}
	if err := checkJAASCharacters(values); err != nil {
		return nil, warnings, err
	}
	users, skipped, err := jaasProperties(lookupEnv(s.environ, "KAFKA_OPTS"), values)
	if err != nil {
		return nil, warnings, err
	}
	if s.authority != nil {
		overrides, err := s.tlsOverrides(values)
		if err != nil {
			return nil, warnings, err
		}
		sources.Overrides = slices.Concat(sources.Overrides, overrides)
	}
	if len(users) > 0 || s.authority != nil {
		maps.Copy(sources.Defaults, users)
		values, warnings, err = config.Load(sources)
		if err != nil {
			return nil, warnings, err
		}
	}
	warnings.Findings = slices.Concat(warnings.Findings, skipped, jaasConfigFindings(values))
	return values, warnings, nil
}

// normalizeListenAddress omits a host that means all interfaces, such as 0.0.0.0. As in Apache Kafka, a
// listener with that host would also be advertised with it, which is invalid.
func normalizeListenAddress(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if net.ParseIP(host).IsUnspecified() {
		return ":" + port, nil
	}
	return address, err
}

func listenerAddresses(b *broker.Broker) []string {
	var list []string
	for _, e := range append(b.Endpoints(), b.ControllerEndpoints()...) {
		list = append(list, e.Listener+"://"+e.Address())
	}
	return list
}
