package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/kafkaversion"
	"minikafka/internal/spec/mirrorspec"
)

// Connector adds minikafka's connection flags to cmd, and makes it call run with a connected client.
type Connector func(cmd *cobra.Command, run func(*kgo.Client, properties.Properties) error) *cobra.Command

// MigrateCheck returns `minikafka migrate check`, which reports conditions that would block a
// migration or lose data. supports returns an error for a feature level that Mini Kafka lacks.
func MigrateCheck(connect Connector, supports func(feature string, level int16) error) *cobra.Command {
	return withMigrationClient(connect, &cobra.Command{
		Use:   "check",
		Short: "Report the problems that block migrating a running cluster, and how to fix them. Makes no changes.",
	}, func(l *commandLine, a *adminClient) error { return checkMigration(l, a, supports) })
}

// MigratePlan returns `minikafka migrate plan`, which prints a reassignment that moves all replicas
// of each old broker to its replacement.
func MigratePlan(connect Connector) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plan --broker-map OLD:NEW[,OLD:NEW…]",
		Short: "Print a kafka-reassign-partitions plan that moves replicas from old brokers to new ones.",
		Args:  cobra.NoArgs,
	}
	f := cmd.Flags()
	f.String("broker-map", "", "comma-separated old:new broker ID pairs, such as 1:4,2:5,3:6")
	f.String("topic", "", "only topics that this regular expression matches")
	f.Bool("allow-config-mismatch", false,
		"allow the new brokers' retention and security configs to differ from the old brokers'")
	_ = cmd.MarkFlagRequired("broker-map") // The flag exists.
	return withMigrationClient(connect, cmd, planMigration)
}

// withMigrationClient makes cmd run an action. Kafka has no such tool, so it takes the flags of minikafka's commands.
func withMigrationClient(connect Connector, cmd *cobra.Command, action toolAction) *cobra.Command {
	printsVersion := cmd.Flags().Bool("version", false, "print the Apache Kafka version that this tool matches")
	run := connect(cmd, func(client *kgo.Client, props properties.Properties) error {
		l := newCommandLine(cmd, nil)
		ctx, cancel := context.WithTimeout(l.ctx, props.Millis("default.api.timeout.ms", time.Minute))
		defer cancel()
		a := &adminClient{Client: client, ctx: ctx, cancel: cancel, bootstrapServers: props["bootstrap.servers"]}
		return errors.Join(action(l, a), l.out.Flush())
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*printsVersion {
			return run(cmd, args)
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), kafkaversion.Full)
		return err
	}
	return cmd
}

// migrationChecker prints the results of `migrate check` and counts the blocking problems.
type migrationChecker struct {
	*commandLine
	blockers   int
	singleNode bool // true if the only broker is also the only voter
}

func (f *migrationChecker) reportOK(format string, args ...any) {
	f.printf("ok    "+format+"\n", args...)
}

// reportBlocker prints and counts a problem that must be fixed before migrating.
func (f *migrationChecker) reportBlocker(format string, args ...any) {
	f.blockers++
	f.printf("STOP  "+format+"\n", args...)
}

func checkMigration(l *commandLine, a *adminClient, supports func(string, int16) error) error {
	cluster, err := a.describeCluster(false)
	if err != nil {
		return err
	}
	brokers := make([]int32, len(cluster.Brokers))
	for i, b := range cluster.Brokers {
		brokers[i] = b.NodeID
	}
	f := &migrationChecker{commandLine: l}
	f.reportOK("cluster %s with brokers %s", cluster.ClusterID, humanize.IDs(brokers, ", "))
	for _, check := range []func() error{
		func() error { return f.checkFeatures(a, supports) },
		func() error { return f.checkControllers(a, brokers) },
		func() error { return f.checkBrokerConfigs(a, brokers) },
		func() error { return f.checkTopics(a) },
		func() error { return f.checkGroups(a) },
		func() error { return f.checkReassignments(a) },
	} {
		if err := check(); err != nil {
			return err
		}
	}
	if f.blockers > 0 {
		l.printf("%d of these must change before the cluster can be migrated.\n", f.blockers)
		return errAlreadyReported
	}
	l.printf("Nothing stops a migration.\n")
	return nil
}

func (f *migrationChecker) checkFeatures(a *adminClient, supports func(string, int16) error) error {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = "minikafka-tools"
	req.ClientSoftwareVersion = kafkaversion.Full
	resp, err := sendRequest(a, req)
	if err != nil {
		return err
	}
	var known []string
	release := ""
	slices.SortFunc(resp.FinalizedFeatures, func(a, b kmsg.ApiVersionsResponseFinalizedFeature) int {
		return cmp.Compare(a.Name, b.Name)
	})
	for _, feature := range resp.FinalizedFeatures {
		if err := supports(feature.Name, feature.MaxVersionLevel); err != nil {
			f.reportBlocker("%v", err)
			continue
		}
		known = append(known, fmt.Sprintf("%s %d", feature.Name, feature.MaxVersionLevel))
		if name, ok := metadataVersionName(feature.MaxVersionLevel); ok && feature.Name == metadataVersion {
			release, _, _ = strings.Cut(name, "-")
		}
	}
	f.reportOK("supported features: %s", strings.Join(known, ", "))
	if release != "" {
		f.reportOK("nodes can run Mini Kafka, or Apache Kafka %s or later", release)
	}
	return nil
}

func (f *migrationChecker) checkControllers(a *adminClient, brokers []int32) error {
	quorum, _, err := a.describeQuorum()
	if kclient.IsUnsupported(err) {
		return errors.New("the cluster does not support DescribeQuorum; " +
			"if it uses ZooKeeper, migrate it to KRaft first")
	} else if err != nil {
		return err
	}
	var voters, combined []int32
	static := false
	for _, v := range quorum.CurrentVoters {
		voters = append(voters, v.ReplicaID)
		static = static || v.ReplicaDirectoryID == [16]byte{}
		if slices.Contains(brokers, v.ReplicaID) {
			combined = append(combined, v.ReplicaID)
		}
	}
	// Either implementation can start on a single node's log directories, even with a static
	// quorum.
	f.singleNode = len(brokers) == 1 && slices.Equal(voters, brokers)
	if f.singleNode {
		f.reportBlocker("this is a single-node cluster: stop the node and start the other implementation with the same server.properties (docs/reference/compatibility.md)")
		return nil
	}
	slices.Sort(voters)
	if static {
		f.reportBlocker("the controllers %s are a static quorum (kraft.version 0): run `kafka-features upgrade --feature kraft.version=1`, and configure "+
			"all nodes with controller.quorum.bootstrap.servers instead of controller.quorum.voters",
			humanize.IDs(voters, ", "))
	}
	if len(combined) > 0 {
		f.reportBlocker("the nodes %s are brokers, too, and would go offline with their controllers: move their replicas to other brokers first (`minikafka migrate plan`), "+
			"then restart them as dedicated controllers", humanize.IDs(combined, ", "))
	}
	if !static && len(combined) == 0 {
		f.reportOK(
			"the controllers %s can be replaced. Their configs were not checked; see docs/operations/migration.md for the ones to copy",
			humanize.IDs(voters, ", "))
	}
	return nil
}

func (f *migrationChecker) checkBrokerConfigs(a *adminClient, brokers []int32) error {
	var addresses [][]string
	var balancer error
	for _, id := range brokers {
		s, err := a.fetchBrokerConfigs(id)
		if err != nil {
			return err
		}
		for _, unsupported := range s.unsupportedConfigs() {
			reason := ""
			if name, value, ok := strings.Cut(unsupported, "="); ok {
				reason = ": " + config.Classify(config.BrokerScope, name, value).Reason
			}
			f.reportBlocker("broker %d has %s, which Mini Kafka does not support%s", id, unsupported, reason)
		}
		for _, warning := range s.authWarnings() {
			f.reportBlocker("%s", warning)
		}
		addresses = append(addresses, s.controllerAddresses())
		balancer = cmp.Or(balancer, s.balancerConflict())
	}
	if balancer != nil {
		f.reportBlocker("%v", balancer)
	}
	f.checkControllerAddresses(addresses)
	return nil
}

// balancerConflict returns an error if the broker balances continuously.
func (s brokerConfigs) balancerConflict() error {
	name := config.BalanceMode.Name()
	if mode := s.values[name]; mode != "" && mode != "off" {
		return fmt.Errorf("broker %d has %s=%s, so the balancer can move replicas back to the old brokers: "+
			"run `minikafka config set %[2]s=off` for the migration", s.id, name, mode)
	}
	return nil
}

// checkBalancerIsOff returns the first balancerConflict of the running brokers whose configs can be read.
func (a *adminClient) checkBalancerIsOff() error {
	cluster, err := a.describeCluster(false)
	if err != nil {
		return err
	}
	for _, b := range cluster.Brokers {
		if s, err := a.fetchBrokerConfigs(b.NodeID); err == nil && s.balancerConflict() != nil {
			return s.balancerConflict()
		}
	}
	return nil
}

// checkControllerAddresses requires a controller address that all brokers have configured. A broker
// that cannot reach a new controller is fenced.
func (f *migrationChecker) checkControllerAddresses(addresses [][]string) {
	if f.singleNode { // A single node keeps its own controller.
		if len(addresses[0]) == 0 {
			f.reportBlocker("Apache Kafka does not start without a controller address: before switching, add a controller listener to this node " +
				"(listeners, controller.listener.names) and set controller.quorum.bootstrap.servers to its address")
		}
		return
	}
	common := addresses[0]
	for _, others := range addresses[1:] {
		common = slices.DeleteFunc(slices.Clone(common), func(server string) bool {
			return !slices.Contains(others, server)
		})
	}
	if len(common) == 0 {
		f.reportBlocker("the brokers look for controllers at different addresses, %v: set the same controller.quorum.bootstrap.servers on all brokers and restart them", addresses)
		return
	}
	f.reportOK("the brokers look for controllers at %s: the new controllers must listen on these addresses",
		strings.Join(common, ","))
}

func (f *migrationChecker) checkTopics(a *adminClient) error {
	topics, err := a.topicMetadata()
	if err != nil {
		return err
	}
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = *t.Topic
	}
	resources, err := a.describeConfigs(
		kmsg.ConfigResourceTypeTopic, []string{"remote.storage.enable", mirrorspec.TopicKey}, names...,
	)
	if err != nil {
		return err
	}
	f.checkTieredStorage(resources)
	f.checkMirrorStates(resources)
	return nil
}

// checkMirrorStates reports read-only topics. Apache Kafka ignores the state and accepts writes.
func (f *migrationChecker) checkMirrorStates(topics []kclient.Configs) {
	for _, r := range topics {
		switch t, err := mirrorspec.ParseTopic(r.Values()); {
		case err != nil:
			f.reportBlocker("topic %s has an unknown mirror state: %v", r.Name, err)
		case t.State == mirrorspec.Restoring:
			f.reportBlocker("topic %s is being restored; %s", r.Name, t.Restore.Remedy(r.Name))
		case t.State.ReadOnly():
			f.reportBlocker("topic %s is read-only (mirror state %s), which Apache Kafka does not enforce: "+
				"make it writable with `minikafka mirror promote` or `failover`, or delete it", r.Name, t.State)
		}
	}
}

func (f *migrationChecker) checkTieredStorage(topics []kclient.Configs) {
	tiered := false
	for _, r := range topics {
		for _, c := range r.Entries {
			if c.Value != nil && *c.Value == "true" {
				tiered = true
				f.reportBlocker("topic %s has records in tiered storage, which Mini Kafka does not support: copy them to a non-tiered topic. "+
					"Setting remote.storage.enable=false DELETES them", r.Name)
			}
		}
	}
	if !tiered {
		f.reportOK("%s, none in tiered storage", humanize.Count(len(topics), "topic"))
	}
}

func (f *migrationChecker) checkGroups(a *adminClient) error {
	resp, err := sendChecked(a, kmsg.NewPtrListGroupsRequest())
	if err != nil {
		return fmt.Errorf("failed to list groups: %w", err)
	}
	f.checkGroupTypes(resp.Groups)
	return nil
}

// checkGroupTypes reports the number of groups of each type.
func (f *migrationChecker) checkGroupTypes(groups []kmsg.ListGroupsResponseGroup) {
	consumer := 0
	share := 0
	streams := 0
	for _, g := range groups {
		switch strings.ToLower(g.GroupType) {
		case "streams":
			streams++
		case "share":
			share++
		default:
			consumer++
		}
	}
	f.reportOK("%s", humanize.Count(consumer, "consumer group"))
	if share > 0 {
		f.reportOK("%s", humanize.Count(share, "share group"))
	}
	if streams > 0 {
		f.reportOK("%s", humanize.Count(streams, "streams group"))
	}
}

func (f *migrationChecker) checkReassignments(a *adminClient) error {
	ongoing, err := a.ongoingReassignments(nil)
	if err == nil && len(ongoing) > 0 {
		f.reportOK("the new controllers will continue the reassignment of %s",
			humanize.Count(len(ongoing), "partition"))
	}
	return err
}

// describeConfigs returns the configs of the named topics or broker. If configNames is nil, it
// returns all configs.
func (a *adminClient) describeConfigs(
	kind kmsg.ConfigResourceType, configNames []string, names ...string,
) ([]kclient.Configs, error) {
	results, err := kclient.DescribeConfigs(a.ctx, a.cluster(), configQueries(kind, configNames, names)...)
	// Ignore topics that were just deleted or that the responding broker does not know yet.
	for _, r := range results {
		if r.Err != nil && !errors.Is(r.Err, kerr.UnknownTopicOrPartition) {
			return nil, fmt.Errorf("failed to describe configs of %s: %w", r.Name, toolError(r.Err))
		}
	}
	return results, err
}

// parseBrokerMap parses --broker-map into a map from old to new broker ID.
func parseBrokerMap(text string) (map[int32]int32, error) {
	brokerMap := map[int32]int32{}
	for _, pair := range strings.Split(text, ",") {
		before, after, _ := strings.Cut(strings.TrimSpace(pair), ":")
		from, err1 := strconv.ParseInt(before, 10, 32)
		next, err2 := strconv.ParseInt(after, 10, 32)
		if err := errors.Join(err1, err2); err != nil {
			return nil, fmt.Errorf("--broker-map must be old:new[,old:new…], got %q: %w", text, err)
		}
		if _, duplicate := brokerMap[int32(from)]; duplicate {
			return nil, fmt.Errorf("--broker-map lists broker %d twice", from)
		}
		brokerMap[int32(from)] = int32(next)
	}
	return brokerMap, nil
}

func planMigration(l *commandLine, a *adminClient) error {
	brokerMap, err := parseBrokerMap(l.stringFlag("broker-map"))
	if err != nil {
		return err
	}
	pattern, err := compileTopicPattern(cmp.Or(l.stringFlag("topic"), ".*"))
	if err != nil {
		return err
	}
	if err := a.checkBalancerIsOff(); err != nil {
		return err
	}
	// Query before listing topics, so that a topic created in between is not mistaken for an
	// unauthorized one.
	stored, err := a.topicsOnBrokers(brokerMap)
	if err != nil {
		return err
	}
	// Query before listing topics; otherwise a reassignment that completes in between would leave
	// its intermediate replica set undetected.
	ongoing, err := a.ongoingReassignments(nil)
	if err != nil {
		return err
	}
	topics, err := a.topicMetadata()
	if err != nil {
		return err
	}
	plan := &reassignmentPlan{Version: 1, Partitions: []partitionAssignment{}}
	usedPairs := map[int32]int32{}
	for _, t := range topics {
		delete(stored, *t.Topic)
		for _, p := range t.Partitions {
			next := remapReplicas(p.Replicas, brokerMap, usedPairs)
			if slices.Equal(next, p.Replicas) || !pattern.MatchString(*t.Topic) {
				continue
			}
			if state, ok := ongoing[topicPartition{Topic: *t.Topic, Partition: p.Partition}]; ok {
				return fmt.Errorf("%s-%d is being reassigned (replicas %s): retry when `kafka-reassign-partitions --list` no longer shows it, and do not stop any broker until then",
					*t.Topic, p.Partition, humanize.IDs(state.Replicas, ","))
			}
			if sorted := slices.Sorted(slices.Values(next)); len(slices.Compact(sorted)) < len(next) {
				return fmt.Errorf(
					"%s-%d has replicas %s and would have %s: --broker-map puts two replicas on one broker",
					*t.Topic, p.Partition, humanize.IDs(p.Replicas, ","), humanize.IDs(next, ","))
			}
			plan.Partitions = append(plan.Partitions, partitionAssignment{
				Topic:     *t.Topic,
				Partition: p.Partition,
				Replicas:  next,
				LogDirs:   slices.Repeat([]string{anyLogDir}, len(next)),
			})
		}
	}
	if len(stored) > 0 {
		return fmt.Errorf("the old brokers have %s that this user is not authorized to describe "+
			"or whose deletion is pending, such as %s: "+
			"retry as a user with Describe permission on all topics, and do not stop any broker until then",
			humanize.Count(len(stored), "topic"), slices.Min(slices.Collect(maps.Keys(stored))))
	}
	_, missingTarget := a.currentAssignment(plan) // This verifies that all target brokers exist.
	if err := cmp.Or(a.checkOldBrokersExist(brokerMap, topics), missingTarget); err != nil {
		return err
	}
	if err := a.checkOAuthBearer(usedPairs); err != nil {
		return err
	}
	if l.stringFlag("allow-config-mismatch") != "true" {
		if err := a.checkConfigsMatch(usedPairs); err != nil {
			return err
		}
	}
	text, err := plan.toJSON()
	l.printf("%s\n", text)
	return err
}

// checkOldBrokersExist returns an error for a mistyped ID. Its empty plan would say that a broker
// can be stopped.
func (a *adminClient) checkOldBrokersExist(brokerMap map[int32]int32, topics []kmsg.MetadataResponseTopic) error {
	cluster, err := a.describeCluster(true)
	if err != nil {
		return err
	}
	unknown := maps.Clone(brokerMap)
	for _, b := range cluster.Brokers {
		delete(unknown, b.NodeID)
	}
	for _, t := range topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				delete(unknown, id)
			}
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	return fmt.Errorf("--broker-map names broker %d, which is not registered and has no replicas: "+
		"correct the ID, or remove its pair", slices.Min(slices.Collect(maps.Keys(unknown))))
}

// remapReplicas returns replicas with each old broker ID replaced according to brokerMap, and
// records the applied pairs in used.
func remapReplicas(replicas []int32, brokerMap, used map[int32]int32) []int32 {
	next := slices.Clone(replicas)
	for i, id := range replicas {
		if other, ok := brokerMap[id]; ok {
			next[i], used[id] = other, other
		}
	}
	return next
}

// topicsOnBrokers returns the topics that have logs on the live old brokers. It uses
// DescribeLogDirs because Metadata omits topics that the principal may not describe.
func (a *adminClient) topicsOnBrokers(old map[int32]int32) (map[string]bool, error) {
	cluster, err := a.describeCluster(false)
	if err != nil {
		return nil, err
	}
	stored := map[string]bool{}
	for _, b := range cluster.Brokers {
		if _, isOld := old[b.NodeID]; !isOld {
			continue
		}
		rawResp, err := a.Broker(int(b.NodeID)).Request(a.ctx, kmsg.NewPtrDescribeLogDirsRequest())
		if err == nil {
			err = errorForCode(rawResp.(*kmsg.DescribeLogDirsResponse).ErrorCode, nil)
		}
		if err != nil {
			return nil, fmt.Errorf("failed to describe log directories of broker %d: %w", b.NodeID, err)
		}
		for _, dir := range rawResp.(*kmsg.DescribeLogDirsResponse).Dirs {
			for _, t := range dir.Topics {
				if len(t.Partitions) > 0 {
					stored[t.Topic] = true
				}
			}
		}
	}
	return stored, nil
}
