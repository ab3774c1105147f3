package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// MigrateCheck looks for what would stop a cluster's way from Apache Kafka to Mini Kafka or back, or make it lose something. supports says
// whether this version knows a feature at a level.
func MigrateCheck(supports func(feature string, level int16) error) *cobra.Command {
	return command("check", "Say what of a running cluster would stop its migration, and what to do about it. Nothing is changed.", connection,
		asks(func(l *line, a *admin) error { return checkMigration(l, a, supports) }, "bootstrap-server"))
}

// MigratePlan is a reassignment that puts one broker's replicas on another.
func MigratePlan() *cobra.Command {
	return command("plan", "Print a file for kafka-reassign-partitions that has new brokers take over the replicas of old ones.", func(f *pflag.FlagSet) {
		connection(f)
		f.String("move", "", "from which broker to which: 1:4,2:5,3:6")
		f.String("topic", "", "only topics that this regular expression matches")
		f.Bool("other-settings", false, "the new brokers are meant to keep records, or to let clients in, by other settings than the old ones")
	}, asks(planMigration, "move", "bootstrap-server"))
}

// findings are what a check has to say, line by line.
type findings struct {
	*line
	stops int
	alone bool // the only broker is the only voter, too
}

func (f *findings) good(format string, args ...any) { f.printf("ok    "+format+"\n", args...) }

// stop is something that has to change first.
func (f *findings) stop(format string, args ...any) {
	f.stops++
	f.printf("STOP  "+format+"\n", args...)
}

func checkMigration(l *line, a *admin, supports func(string, int16) error) error {
	cluster, err := a.cluster(false)
	if err != nil {
		return err
	}
	brokers := make([]int32, len(cluster.Brokers))
	for i, b := range cluster.Brokers {
		brokers[i] = b.NodeID
	}
	f := &findings{line: l}
	f.good("cluster %s with the brokers %s", cluster.ClusterID, ids(brokers, ", "))
	for _, check := range []func() error{
		func() error { return f.features(a, supports) },
		func() error { return f.controllers(a, brokers) },
		func() error { return f.settings(a, brokers) },
		func() error { return f.topics(a) },
		func() error { return f.groups(a) },
		func() error { return f.moves(a) },
	} {
		if err := check(); err != nil {
			return err
		}
	}
	if f.stops > 0 {
		l.printf("%d of these must change before the cluster can move.\n", f.stops)
		return errSaid
	}
	l.printf("Nothing stops a migration.\n")
	return nil
}

func (f *findings) features(a *admin, supports func(string, int16) error) error {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "minikafka-tools", KafkaVersion
	resp, err := ask[*kmsg.ApiVersionsResponse](a, req)
	if err != nil {
		return err
	}
	var known []string
	release := ""
	slices.SortFunc(resp.FinalizedFeatures, func(a, b kmsg.ApiVersionsResponseFinalizedFeature) int { return cmp.Compare(a.Name, b.Name) })
	for _, one := range resp.FinalizedFeatures {
		if err := supports(one.Name, one.MaxVersionLevel); err != nil {
			f.stop("%v", err)
			continue
		}
		known = append(known, fmt.Sprintf("%s %d", one.Name, one.MaxVersionLevel))
		if name, ok := metadataName(one.MaxVersionLevel); ok && one.Name == metadataVersion {
			release, _, _ = strings.Cut(name, "-")
		}
	}
	f.good("known features: %s", strings.Join(known, ", "))
	if release != "" {
		f.good("its nodes may be Mini Kafka, and Apache Kafka %s or later", release)
	}
	return nil
}

func (f *findings) controllers(a *admin, brokers []int32) error {
	quorum, _, err := a.quorum()
	if err != nil {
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
	if f.alone = len(brokers) == 1 && slices.Equal(voters, brokers); f.alone { // static or not: either program starts on its directories
		f.stop("this node is a cluster by itself: stop it, and start the other program with its server.properties (docs/reference/compatibility.md)")
		return nil
	}
	slices.Sort(voters)
	if static {
		f.stop("the controllers %s are a static quorum (kraft.version 0): raise it with `kafka-features upgrade --feature kraft.version=1`, and give "+
			"all nodes controller.quorum.bootstrap.servers instead of controller.quorum.voters", ids(voters, ", "))
	}
	if len(combined) > 0 {
		f.stop("the nodes %s are brokers, too, which end with their controllers: move their replicas to others first (`minikafka migrate plan`), "+
			"and start them as controllers alone", ids(combined, ", "))
	}
	if !static && len(combined) == 0 {
		f.good("the controllers %s can be replaced. Their own settings are not seen from here: docs/operations/migration.md says which count", ids(voters, ", "))
	}
	return nil
}

// ourSettings are what Mini Kafka has instead of Java classes of one's own, and for what it has nothing.
func ourSettings() map[string][]string {
	const tokens = "org.apache.kafka.common.security.oauthbearer."
	return map[string][]string{
		"sasl.server.callback.handler.class": {
			"", tokens + "OAuthBearerValidatorCallbackHandler", tokens + "internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
		},
		"authorizer.class.name":            {"", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"},
		principalBuilder:                   {"", "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"},
		"ssl.engine.factory.class":         {"", "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"},
		"sasl.login.class":                 {""},
		"create.topic.policy.class.name":   {""},
		"alter.config.policy.class.name":   {""},
		"remote.log.storage.system.enable": {"", "false"},
		"client.quota.callback.class":      {""},
		"replica.selector.class":           {"", "org.apache.kafka.common.replica.RackAwareReplicaSelector"},
	}
}

func (f *findings) settings(a *admin, brokers []int32) error {
	var places [][]string
	for _, id := range brokers {
		s, err := a.settingsOf(id)
		if err != nil {
			return err
		}
		for _, what := range s.unserved() {
			f.stop("broker %d has %s, for which there is nothing in Mini Kafka", id, what)
		}
		for _, doubt := range s.doubts() {
			f.stop("%s", doubt)
		}
		places = append(places, s.controllers())
	}
	f.meetingPlace(places)
	return nil
}

// meetingPlace wants an address at which all brokers look: a broker that finds no new controller is fenced.
func (f *findings) meetingPlace(places [][]string) {
	if f.alone { // no new controller comes
		if len(places[0]) == 0 {
			f.stop("Apache Kafka does not start without the address of a controller: before it takes over, give this node a controller's listener " +
				"(listeners, controller.listener.names), and name its address in controller.quorum.bootstrap.servers")
		}
		return
	}
	common := places[0]
	for _, others := range places[1:] {
		common = slices.DeleteFunc(slices.Clone(common), func(server string) bool { return !slices.Contains(others, server) })
	}
	if len(common) == 0 {
		f.stop("the brokers look for controllers at different addresses, %v: give all of them the same controller.quorum.bootstrap.servers, and start them again", places)
		return
	}
	f.good("the brokers look for controllers at %s: the new ones have to listen there", strings.Join(common, ","))
}

func (f *findings) topics(a *admin) error {
	topics, err := a.topics()
	if err != nil {
		return err
	}
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = *t.Topic
	}
	resources, err := a.configsOf(kmsg.ConfigResourceTypeTopic, []string{"remote.storage.enable"}, names...)
	if err != nil {
		return err
	}
	f.tiered(resources)
	return nil
}

func (f *findings) tiered(topics []kmsg.DescribeConfigsResponseResource) {
	tiered := false
	for _, r := range topics {
		for _, c := range r.Configs {
			if c.Value != nil && *c.Value == "true" {
				tiered = true
				f.stop("topic %s has records in tiered storage, which is not served here: copy them to a topic without it. "+
					"To set remote.storage.enable=false DELETES them", r.ResourceName)
			}
		}
	}
	if !tiered {
		f.good("%d topics, none in tiered storage", len(topics))
	}
}

func (f *findings) groups(a *admin) error {
	resp, err := ask[*kmsg.ListGroupsResponse](a, kmsg.NewPtrListGroupsRequest())
	if err == nil {
		err = refusal(resp.ErrorCode, nil)
	}
	if err != nil {
		return fmt.Errorf("listing the groups: %w", err)
	}
	f.kinds(resp.Groups)
	return nil
}

// kinds looks for groups whose members would find nobody to speak to.
func (f *findings) kinds(groups []kmsg.ListGroupsResponseGroup) {
	served := 0
	for _, g := range groups {
		if kind := strings.ToLower(g.GroupType); kind == "share" || kind == "streams" {
			f.stop("%s is a %s group, which is not served here: have its members read as consumers, and delete it", g.Group, kind)
			continue
		}
		served++
	}
	f.good("%d groups of consumers", served)
}

func (f *findings) moves(a *admin) error {
	moving, err := a.moving(nil)
	if err == nil && len(moving) > 0 {
		f.good("%d partitions are moving: that goes on under the new controllers", len(moving))
	}
	return err
}

// configsOf are the configurations of topics or of a broker; only nil: all of them.
func (a *admin) configsOf(kind kmsg.ConfigResourceType, only []string, names ...string) ([]kmsg.DescribeConfigsResponseResource, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		resource := kmsg.NewDescribeConfigsRequestResource()
		resource.ResourceType, resource.ResourceName, resource.ConfigNames = kind, name, only
		req.Resources = append(req.Resources, resource)
	}
	if len(names) == 0 {
		return nil, nil
	}
	resp, err := ask[*kmsg.DescribeConfigsResponse](a, req)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources { // a topic may be gone, or too new for the broker that answers
		if err := refusal(r.ErrorCode, r.ErrorMessage); err != nil && r.ErrorCode != kerr.UnknownTopicOrPartition.Code {
			return nil, fmt.Errorf("configurations of %s: %w", r.ResourceName, err)
		}
	}
	return resp.Resources, nil
}

// successors are the brokers that take the place of others.
func successors(text string) (map[int32]int32, error) {
	to := map[int32]int32{}
	for _, pair := range strings.Split(text, ",") {
		before, after, _ := strings.Cut(strings.TrimSpace(pair), ":")
		from, err1 := strconv.ParseInt(before, 10, 32)
		next, err2 := strconv.ParseInt(after, 10, 32)
		if err := errors.Join(err1, err2); err != nil {
			return nil, fmt.Errorf("--move is old:new[,old:new…], and not %q: %w", text, err)
		}
		if _, twice := to[int32(from)]; twice {
			return nil, fmt.Errorf("--move names broker %d twice", from)
		}
		to[int32(from)] = int32(next)
	}
	return to, nil
}

func planMigration(l *line, a *admin) error {
	to, err := successors(l.value("move"))
	if err != nil {
		return err
	}
	pattern, err := topicPattern(cmp.Or(l.value("topic"), ".*"))
	if err != nil {
		return err
	}
	stored, err := a.storedOn(to) // asked before the topics: one that is made meanwhile is no hidden one
	if err != nil {
		return err
	}
	moving, err := a.moving(nil) // asked before the topics: else a move that ends between the two questions is seen half done
	if err != nil {
		return err
	}
	topics, err := a.topics()
	if err != nil {
		return err
	}
	plan, giving := &reassignment{Version: 1, Partitions: []assigned{}}, map[int32]int32{}
	for _, t := range topics {
		delete(stored, *t.Topic)
		for _, p := range t.Partitions {
			next := replaced(p.Replicas, to, giving)
			if slices.Equal(next, p.Replicas) || !pattern.MatchString(*t.Topic) {
				continue
			}
			if at, on := moving[partition{*t.Topic, p.Partition}]; on {
				return fmt.Errorf("%s-%d is moving, with the replicas %s: ask again when `kafka-reassign-partitions --list` has no more of them, and stop no broker before",
					*t.Topic, p.Partition, ids(at.Replicas, ","))
			}
			if sorted := slices.Sorted(slices.Values(next)); len(slices.Compact(sorted)) < len(next) {
				return fmt.Errorf("%s-%d has the replicas %s, and would have %s: --move puts two of them on one broker", *t.Topic, p.Partition, ids(p.Replicas, ","), ids(next, ","))
			}
			plan.Partitions = append(plan.Partitions, assigned{Topic: *t.Topic, Partition: p.Partition, Replicas: next, LogDirs: slices.Repeat([]string{anyDir}, len(next))})
		}
	}
	if len(stored) > 0 {
		return fmt.Errorf("the old brokers have %d topics that this user may not describe, or that are being deleted, such as %s: "+
			"ask again as a user who sees all, and stop no broker before", len(stored), slices.Min(slices.Collect(maps.Keys(stored))))
	}
	if _, err := a.placed(plan); err != nil { // all brokers are there
		return err
	}
	if err := a.noDoubts(giving); err != nil {
		return err
	}
	if l.value("other-settings") != "true" {
		if err := a.sameSettings(giving); err != nil {
			return err
		}
	}
	text, err := plan.json()
	l.printf("%s\n", text)
	return err
}

// replaced has the successors in the places of old replicas, and notes these pairs in used.
func replaced(replicas []int32, to, used map[int32]int32) []int32 {
	next := slices.Clone(replicas)
	for i, id := range replicas {
		if other, ok := to[id]; ok {
			next[i], used[id] = other, other
		}
	}
	return next
}

// storedOn are the topics of which those old brokers that run have logs. Metadata leaves out what its asker may not describe.
func (a *admin) storedOn(old map[int32]int32) (map[string]bool, error) {
	cluster, err := a.cluster(false)
	if err != nil {
		return nil, err
	}
	stored := map[string]bool{}
	for _, b := range cluster.Brokers {
		if _, leaves := old[b.NodeID]; !leaves {
			continue
		}
		answer, err := a.Broker(int(b.NodeID)).Request(a.ctx, kmsg.NewPtrDescribeLogDirsRequest())
		if err == nil {
			err = refusal(answer.(*kmsg.DescribeLogDirsResponse).ErrorCode, nil)
		}
		if err != nil {
			return nil, fmt.Errorf("broker %d does not say which logs it has: %w", b.NodeID, err)
		}
		for _, dir := range answer.(*kmsg.DescribeLogDirsResponse).Dirs {
			for _, t := range dir.Topics {
				if len(t.Partitions) > 0 {
					stored[t.Topic] = true
				}
			}
		}
	}
	return stored, nil
}
