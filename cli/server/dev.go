package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/broker"
	"minikafka/broker/brokerconsole"
	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/kafkauuid"
	"minikafka/internal/lib/nosync"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/userspec"
	"minikafka/protocol"
)

// maxDevNodes keeps a mistyped --nodes from exhausting the host.
const maxDevNodes = 50

// defaultDevListeners applies outside a container, unless the broker is a fixture.
const defaultDevListeners = "PLAINTEXT://localhost:9092"

// devFlags holds the flags of the development mode.
type devFlags struct {
	serverFlags
	nodes, registryPort, controlPort int
	registry, expireMembers, fixture bool
	topics, logins                   []string
	flags                            *pflag.FlagSet
	// detach is true in the command that starts a broker in the background, and isDetached in that broker.
	detach, isDetached bool

	claim       *projectClaim // Nil unless this is the broker of a directory.
	hasNodeDirs bool          // Each node has a subdirectory of dataDir. Set by chooseLayout.
	notes       []string      // Additional lines of the banner.
	// initialTopics are those of KAFKA_CREATE_TOPICS and --topic. Set by parseTopics.
	initialTopics []broker.Topic
}

// withDevMode makes cmd run the development mode.
func withDevMode(cmd *cobra.Command, version string) *cobra.Command {
	s := devFlags{serverFlags: serverFlags{version: version}, flags: cmd.Flags()}
	s.register(cmd)
	s.flags.Lookup("log-level").DefValue, s.logLevel = "warn", "warn"
	s.flags.Lookup("config").Usage = "path to a server.properties file; runs the broker like minikafka server"
	s.flags.Lookup("listen").Usage = "host:port to serve clients on (default localhost:9092); further nodes add 1"
	s.flags.Lookup("http").Usage = "host:port of the console, health and metrics, or none (default " +
		defaultConsoleAddress + ", or another port if that is busy); further nodes add 100"
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	own.IntVar(&s.nodes, "nodes", 0, "number of nodes; three survive the loss of one (default: as in --data-dir, or 1)")
	own.StringArrayVar(&s.topics, "topic", nil, "create a missing topic, as NAME or NAME:PARTITIONS (repeatable)")
	own.StringArrayVar(&s.logins, "user", nil, "add a user, as NAME:PASSWORD, and make all clients log in; "+
		"unless you configure the authorizer, the first is a super user, further ones get ACLs for all topics, "+
		"groups and transactional IDs, and all else is denied; the controller port, the control port, "+
		"health probes and local scrapes of /metrics need no login (repeatable)")
	own.BoolVar(&s.useTLS, "tls", false, "make all clients use TLS, with a CA that is generated in the data directory")
	own.BoolVar(&s.registry, "schema-registry", false, "serve the schema registry on the host of --listen")
	own.IntVar(&s.registryPort, "schema-registry-port", defaultRegistryPort,
		"port of the schema registry; implies --schema-registry; further nodes add 100")
	own.IntVar(&s.controlPort, "control-port", defaultControlPort,
		"port on localhost of the HTTP API for minikafka inject and for tests")
	own.BoolVar(&s.expireMembers, "expire-disconnected-members", false,
		"remove a group member one second after its connection closes, so that a restarted consumer resumes at once")
	own.BoolVar(&s.fixture, "fixture", false,
		"run for a test: use free ports and a temporary directory, print the addresses as JSON, exit with the parent")
	own.BoolVarP(&s.detach, detachFlag, "d", false,
		"run in the background as this directory's broker, on free ports; return when it is ready")
	own.BoolVar(&s.isDetached, launchedFlag, false, "")
	own.Lookup(launchedFlag).Hidden = true
	s.flags.AddFlagSet(own)
	for removed, replacement := range map[string]string{"port": "listen", "http-port": "http"} {
		s.flags.Func(removed, "", func(port string) error {
			return fmt.Errorf("the flag was replaced by --%s localhost:%s", replacement, port)
		})
		s.flags.Lookup(removed).Hidden = true
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return s.runCommand(cmd, own) }
	return cmd
}

// runCommand runs the development mode, or the configured server. own holds the flags that only the former accepts.
func (s *devFlags) runCommand(cmd *cobra.Command, own *pflag.FlagSet) (err error) {
	ctx := cmd.Context()
	if err := s.prepareDetach(cmd.InOrStdin()); err != nil {
		return err
	}
	if s.fixture {
		var finish func()
		ctx, finish, err = s.startFixture(ctx, cmd.InOrStdin())
		if err != nil {
			return err
		}
		defer finish()
	} else {
		s.inContainer = runsInImage()
		if s.inContainer && !s.flags.Changed("data-dir") {
			s.dataDir = containerDataDir
		}
	}
	if s.inContainer {
		if err := s.readTLSVariable(); err != nil {
			return err
		}
	}
	base, err := s.readBaseConfig()
	if err != nil {
		return err
	}
	if base != nil && s.detach {
		return s.launch(cmd)
	}
	if base != nil {
		s.hasQuietLogLevel = !s.fixture && !s.flags.Changed("log-level")
		return s.withProjectHint(s.runCluster(ctx, cmd.OutOrStdout(), base))
	}
	own.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			err = fmt.Errorf("--%s cannot be combined with --config or a configured quorum; "+
				"remove --%[1]s, or remove the file and the quorum and set configs with --override NAME=VALUE",
				f.Name)
		}
	})
	if err != nil {
		return err
	}
	if s.useTLS {
		return errTLSOfConfiguredServer
	}
	if !s.flags.Changed("log-level") {
		s.logLevel = "info"
	}
	return s.run(ctx, cmd.OutOrStdout(), true)
}

// perNodeConfigs returns the configs that the development mode chooses for each of several nodes.
func perNodeConfigs() []string {
	return []string{
		"node.id", "broker.id", "process.roles", "controller.listener.names", "log.dirs", "log.dir", "metadata.log.dir",
	}
}

// readBaseConfig returns the configs from which those of the nodes are derived. It returns nil if a file or
// a quorum describes a configured server instead.
func (s *devFlags) readBaseConfig() (*config.Values, error) {
	if s.config != "" {
		return nil, nil //nolint:nilnil // See above.
	}
	if strings.TrimSpace(s.dataDir) == "" {
		return nil, fmt.Errorf("invalid --data-dir %q: must be the path of a directory", s.dataDir)
	}
	base := s.serverFlags
	base.defaults = map[string]string{"listeners": defaultDevListeners} // Leaves advertised.listeners unset.
	if s.inContainer {
		// A published port does not reach the container's loopback interface.
		base.defaults = map[string]string{
			"listeners": "PLAINTEXT://:9092", config.HTTPListeners.Name(): ":" + strconv.Itoa(containerConsolePort),
		}
	} else if s.fixture {
		// These addresses need no name resolution, which is slow or wrong on some CI hosts.
		base.defaults["listeners"] = "PLAINTEXT://127.0.0.1:0"
		base.defaults[config.HTTPListeners.Name()] = "127.0.0.1:0"
	}
	v, warnings, err := base.readConfig(nil, append(perNodeConfigs(),
		"listeners", "advertised.listeners", protocolMapConfig, "controller.quorum.voters", "zookeeper.connect",
		"controller.quorum.bootstrap.servers", config.HTTPListeners.Name(), config.SchemaRegistryListeners.Name())...)
	if err != nil || len(config.QuorumServers(v)) > 0 || !config.IsBroker(v) || v.IsSet("zookeeper.connect") {
		return nil, err
	}
	for _, f := range warnings.Findings {
		isOverride := func(override string) bool { return strings.HasPrefix(override, f.Name+"=") }
		if f.Support == config.Unknown && slices.ContainsFunc(s.overrides, isOverride) {
			return nil, fmt.Errorf("invalid --override %s: %s", f.Name, f.Reason)
		}
	}
	return v, nil
}

// runCluster starts the nodes, prints the banner, and serves until a signal arrives or ctx is done.
func (s *devFlags) runCluster(ctx context.Context, out io.Writer, base *config.Values) error {
	s.startOutput(out)
	flushTimeout := exitFlushTimeout
	if s.fixture { // A launcher that does not read the log must not delay the cleanup.
		flushTimeout = fatalFlushTimeout
	}
	defer s.output.flush(flushTimeout)
	log, err := s.newLogger(new(slog.LevelVar))
	if err != nil {
		return err
	}
	if err := s.chooseLayout(base); err != nil {
		return err
	}
	if err := s.parseTopics(); err != nil {
		return err
	}
	// Another directory that exists may hold the user's own files.
	isOurs := filepath.Clean(s.dataDir) == defaultDataDir || !fileExists(s.dataDir)
	ports := portReservations{isFixture: s.fixture}
	defer s.releaseProject()
	defer ports.close()
	if err := s.claimDetached(&ports); err != nil {
		return err
	}
	addresses, err := s.reserveAddresses(&ports, base)
	if err != nil {
		return err
	}
	if s.useTLS {
		if err := s.checkTLSConflicts(base); err != nil {
			return err
		}
		if err := s.openAuthority(s.dataDir, base, log); err != nil {
			return err
		}
	}
	applyCgroupMemoryLimit(ctx, log)
	c, err := s.newCluster(ctx, base, addresses, &ports, log)
	// Invalid flags create no directory, but --tls has already written its keys.
	if isOurs && (err == nil || s.useTLS) {
		ignoreInGit(s.dataDir)
	}
	if err != nil {
		return err
	}
	if err := s.claimInForeground(log); err != nil {
		return err
	}
	return s.serveCluster(ctx, c, &ports, addresses.control, log)
}

// serveCluster is the part of runCluster that runs the nodes. control is the address of the control API.
func (s *devFlags) serveCluster(
	ctx context.Context, c *devCluster, ports *portReservations, control string, log *slog.Logger,
) error {
	c.setClaim(s.claim)
	ctx, stopWatching := s.watchProject(ctx)
	defer stopWatching()
	controlCtx, stopControl := context.WithCancel(ctx)
	defer stopControl()
	if c.kit != nil {
		c.kit.StartStoppedNodes = func(ctx context.Context) error { return c.startStoppedNodes(controlCtx, ctx) }
	}
	isReady := false
	var publishErr error
	err := s.createNodeDirs()
	if err == nil {
		err = serveUntilSignal(ctx, c, notifyStopSignals(), log, s.output.exit, func() {
			brokers := c.runningBrokers()
			brokerconsole.WarnIfExposed(log, &c.nodes[0].options, brokers[0])
			c.serveControl(controlCtx, ports, control, log)
			isReady = true
			switch publishErr = s.publish(c, control, ports, log); {
			case publishErr != nil:
				stopWatching()
			case s.fixture:
				s.printReadyLine(c.nodes[0].options.TestKit, control)
			default:
				s.printDevBanner(brokers, c.nodes[0].options.Config, control)
			}
		})
		err = cmp.Or(publishErr, err)
	}
	if err == nil && !s.fixture {
		_, _ = fmt.Fprintln(s.output.stdout, "Mini Kafka has stopped.")
	} else if err == nil && !isReady {
		<-ctx.Done() // After a signal, startFixture may not have recorded the cause yet.
		err = fmt.Errorf("stopped before the broker was ready: %w", context.Cause(ctx))
	}
	return s.withErrorHint([]string{s.dataDir}, err)
}

// newCluster returns the nodes, which are not started. It logs the config warnings that they share.
func (s *devFlags) newCluster(
	ctx context.Context, base *config.Values, addresses *devAddresses, ports *portReservations, log *slog.Logger,
) (*devCluster, error) {
	c := &devCluster{isTemporary: slices.Equal(config.Get(base, config.LogDirs), []string{s.output.tempDir})}
	if err := s.requireLogin(base); err != nil {
		return nil, err
	}
	kit, testClock := s.newTestKit(), clock.NewOffsetClock()
	clusterID := protocol.NewUUID()
	for id := 1; id <= s.nodes; id++ {
		node := s.nodeFlags(id, addresses)
		node.isTemporary = c.isTemporary
		values, err := node.loadConfig(log)
		if err != nil {
			return nil, err
		}
		log = slog.New(slog.DiscardHandler) // The other nodes have the same warnings.
		level := new(slog.LevelVar)         // Each node's log level can be changed separately.
		nodeLog, err := s.newLogger(level)
		if err != nil {
			return nil, err
		}
		o, err := node.brokerOptions(ctx, values, nodeLog, level)
		if err != nil {
			return nil, err
		}
		o.Topics = s.initialTopics
		o.DeferTopics = s.nodes > 1
		o.SilenceTopicErrors = true // devCluster.Start returns them.
		o.Listen = ports.listen
		if s.nodes > 1 {
			o.Logger = o.Logger.With("node", id)
			o.Colocated = c.runningBrokers
		}
		if config.Get(values, config.HTTPTestAPIEnable) {
			c.kit = kit
			o.TestKit, o.Clock, o.IsTestFixture = kit, testClock, s.fixture
		} else if addresses.control != "" && s.servesTestAPIByDefault(values) {
			// The node keeps the system clock, because one that can be advanced takes a lock for each read.
			o.TestKit = kit
			c.kit = kit
			c.hasDefaultTestAPI = true
		}
		o.IsKillable = addresses.control != ""
		if s.fixture { // The ready line needs the kit, even if the test API is disabled.
			o.TestKit, o.Clock = kit, testClock
		}
		if c.isTemporary {
			disk := nosync.OS()
			o.FS, o.OnFlushConfig = disk, disk.EnableSyncs
			// Without an ID, the voters first search for an existing cluster until a timeout.
			o.ClusterID = kafkauuid.Format(clusterID)
		}
		c.nodes = append(c.nodes, &devNode{id: id, options: o})
	}
	return c, nil
}

// servesTestAPIByDefault reports whether the control port serves the test API although no config says so.
// Any local program can already delete the topics of a node that is not secured.
func (s *devFlags) servesTestAPIByDefault(v *config.Values) bool {
	return !v.IsSet(config.HTTPTestAPIEnable.Name()) && !s.inContainer && !config.IsSecured(v)
}

// nodeFlags returns the flags with which `minikafka server` would run a node.
func (s *devFlags) nodeFlags(id int, addresses *devAddresses) *serverFlags {
	node := s.serverFlags
	node.listen, node.http, node.dataDir = "", "", s.nodeDir(id)
	node.overrides = slices.Concat(s.overrides, addresses.overrides[id-1])
	if s.expireMembers {
		node.overrides = slices.Insert(node.overrides, 0, config.GroupDisconnectTimeoutMs.Name()+"=1000")
		node.defaults = expireMembersDefaults()
		maps.Copy(node.defaults, s.defaults)
	}
	node.isDevNode = true
	defaults := map[string]string{}
	if s.fixture {
		maps.Copy(defaults, config.FixtureDefaults())
	}
	maps.Copy(defaults, node.defaults)
	node.defaults = defaults
	if id < s.nodes { // One node is enough to apply a state file.
		node.overrides = append(node.overrides, config.ApplySource.Name()+"=")
	}
	if !s.hasNodeDirs {
		return &node
	}
	defaults = config.DevReplication(s.nodes)
	maps.Copy(defaults, node.defaults)
	node.defaults = defaults
	node.defaults["node.id"] = strconv.Itoa(id)
	node.defaults["controller.listener.names"] = "CONTROLLER"
	node.defaults["controller.quorum.voters"] = strings.Join(addresses.voters, ",")
	if id > len(addresses.voters) {
		node.defaults["process.roles"] = "broker"
	}
	if s.nodes >= 3 && !isFormatted(s.nodeDir(1)) { // A new cluster stores the value in its metadata.
		node.defaults["min.insync.replicas"] = "2"
	}
	return &node
}

const (
	protocolMapConfig = "listener.security.protocol.map"
	plainLoginModule  = "org.apache.kafka.common.security.plain.PlainLoginModule"
)

// devNodeUser is the user as which the nodes of the development mode authenticate to each other. It is in no
// way tied to --user, so that deleting a user or changing its ACLs cannot stop replication.
const devNodeUser = "minikafka-node"

// requireLogin applies --user: the listener requires SASL, and ACLs are enforced.
func (s *devFlags) requireLogin(base *config.Values) error {
	if len(s.logins) == 0 {
		return nil
	}
	if base.IsSet(protocolMapConfig) {
		return fmt.Errorf("--user cannot be combined with %s; use --add-scram instead", protocolMapConfig)
	}
	s.loginName, _, _ = strings.Cut(s.logins[0], ":")
	s.loginMechanisms = "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"
	if base.IsSet("sasl.enabled.mechanisms") || base.IsSet("listener.name.plaintext.sasl.enabled.mechanisms") {
		s.loginMechanisms = "one of the configured sasl.enabled.mechanisms"
	}
	s.passwords = map[string]string{}
	for _, login := range slices.Backward(s.logins) {
		name, password, _ := strings.Cut(login, ":")
		if name == "" || password == "" || strings.Contains(login, `"`) || config.HasPlaceholder(login) {
			return fmt.Errorf("invalid --user %q: expected NAME:PASSWORD, without double quotes or ${...}", name)
		}
		// The ACLs of * and ANONYMOUS apply to other clients too, and super.users has no escape for its separator.
		if slices.Contains([]string{devNodeUser, "*", "ANONYMOUS"}, name) || strings.Contains(name, ";") {
			return fmt.Errorf("invalid --user %q: the name must not be %s, * or ANONYMOUS, or contain a semicolon",
				name, devNodeUser)
		}
		s.passwords[name] = password
	}
	nodePassword := rand.Text()
	plain := security.JAASEntry{Module: userspec.StoredUsersModule, Options: map[string]string{
		"username": devNodeUser, "password": nodePassword, "user_" + devNodeUser: nodePassword,
	}}
	defaults := map[string]string{
		// The listener keeps its name, so that --listen and advertised.listeners still apply.
		protocolMapConfig:                                "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name":                     "PLAINTEXT",
		"sasl.enabled.mechanisms":                        "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
		"sasl.mechanism.inter.broker.protocol":           "PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config": plain.String(),
	}
	s.enableACLs(base, defaults)
	maps.Copy(defaults, s.defaults)
	s.defaults = defaults
	return nil
}

// enableACLs adds an authorizer, which denies by default. The first user is a super user, so that no ACL can lock
// everyone out, and the others get the ACLs of applications. Authorizer configs that are set in base keep their
// meaning, so with another authorizer or default, the ACLs are left to the administrator.
func (s *devFlags) enableACLs(base *config.Values, defaults map[string]string) {
	authorizer := config.AuthorizerClassName.Name()
	hasOwnRules := base.IsSet(config.SuperUsers) || base.IsSet(config.AllowEveryoneIfNoACLFound)
	if !base.IsSet(authorizer) {
		defaults[authorizer] = security.StandardAuthorizer
		s.hasDefaultACLRules = !hasOwnRules
	}
	superUsers := []string{"User:" + devNodeUser}
	if s.hasNodeDirs { // Only the controller listener has anonymous clients.
		superUsers = append(superUsers, security.Anonymous)
	}
	if configured, _ := base.Static(config.SuperUsers); hasOwnRules {
		for principal := range strings.SplitSeq(configured, ";") {
			superUsers = append(superUsers, strings.TrimSpace(principal))
		}
	} else {
		superUsers = append(superUsers, "User:"+s.loginName)
	}
	s.overrides = append(slices.Clone(s.overrides), config.SuperUsers+"="+strings.Join(superUsers, ";"))
	if !base.IsSet(authorizer) && !base.IsSet(config.AllowEveryoneIfNoACLFound) {
		isSuperUser := func(name string) bool { return slices.Contains(superUsers, "User:"+name) }
		s.grantedLogins = slices.DeleteFunc(slices.Sorted(maps.Keys(s.passwords)), isSuperUser)
	}
}
