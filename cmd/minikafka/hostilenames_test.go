package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/broker/brokerregistry"
	"minikafka/broker/brokertasks"
	"minikafka/brokertest"
	"minikafka/cli"
	"minikafka/internal/kclient"
	"minikafka/internal/testutil/testtier"
	"minikafka/lock"
)

// hostileMarker starts each hostile name, and each line that such a name tries to forge.
const hostileMarker = "FORGED"

// hostileNames builds the names that the clients of a test choose. The value follows the kind of name.
type hostileNames string

const (
	// The name needs escaping.
	withControls hostileNames = " $(id) 订单\nFORGED\r  FORGED\x1b[2J\u009b\u202e\u200b\u2028FORGED\t"
	// The name has only visible characters, so only quotes show where it ends.
	withShellSyntax hostileNames = ": run $(id) `id`; 订单"
)

func (h hostileNames) name(kind string) string {
	name := hostileMarker + "-" + kind + string(h)
	if kind == "subject" || kind == "referrer" { // The registry rejects only control characters.
		return strings.Join(strings.FieldsFunc(name, unicode.IsControl), "")
	}
	return name
}

// hostileArguments maps a placeholder in a command's usage line to the kinds of names that replace it. The
// test runs every command that has --bootstrap-server with these, so a new command needs no entry.
func hostileArguments() map[string][]string {
	return map[string][]string{
		"GROUP":            {"classic", "gone", "consumer", "share", "streams", "empty", "absent"},
		"TRANSACTIONAL-ID": {"transaction", "absent"},
		"SUBJECT":          {"subject", "absent"},
		"USER":             {"user"},
		"TOPIC":            {"orders", "topic"},
	}
}

// hostileCommandLines returns the commands that need more arguments to print a name, or that must print
// certain kinds of names. A word with a dollar sign is a hostile name of that kind.
func hostileCommandLines() [][2]string {
	return [][2]string{
		{"group list", "classic gone consumer share streams empty"},
		{"group show $classic", "classic client assigned"},
		{"group show $gone", "gone client"},
		{"group show $streams", "streams process"},
		{"group show $share", "share"},
		{"group delete $classic", "classic"},
		{"group remove-member $gone --disconnected --dry-run", "client"},
		{"group remove-member $consumer $absent", "member client"},
		{"group remove-member $classic $instance --dry-run", "instance"},
		{"group reset $classic --to earliest --topic orders", "classic"},
		{"group reset $share --to earliest --topic orders", "share"},
		{"group delete-offsets $empty --topic orders --partition 7", ""},
		{"consume orders --group $classic", "classic"},
		{"consume orders --group $share", "share"},
		{"consume orders --share-group $consumer", "consumer"},
		{"topic show orders", "client classic"},
		{"trace", "client"},
		{"transaction list", "transaction"},
		{"acl list", "user resource"},
		{"user list", "user"},
		{"quota list", "user client"},
		{"quota unset consumer_byte_rate --user $user --dry-run", "user"},
		{"lock list", "client value"},
		{"lock show nightly", "client value"},
		{"lock break nightly --dry-run", "client"},
		{"schema list", "subject"},
		{"schema show --id 1", "subject"},
		{"schema show $referrer", "reference subject"},
		{"schema delete $subject", "referrer"},
		{"export", "user subject"},
		{"diff -f - --prune", "resource"},
		{"backup create --url DIR", "user"},
		{"backup show latest --url DIR", "empty"},
		{"backup restore latest --url DIR --topic orders --as copy --dry-run", ""},
		{"backup restore latest --url DIR --dry-run", ""},

		{"kafka-groups --list", "classic protocolType"},
		{"kafka-consumer-groups --list --state --type", "classic consumer"},
		{"kafka-consumer-groups --describe --group $consumer --group $empty", "client member empty"},
		{"kafka-consumer-groups --describe --all-groups --members --verbose", "instance assigned"},
		{"kafka-consumer-groups --describe --all-groups --state", "protocol"},
		{"kafka-consumer-groups --reset-offsets --all-groups --all-topics --to-earliest --dry-run", "empty"},
		{"kafka-consumer-groups --delete --group $classic", "classic"},
		{"kafka-consumer-groups --describe --group $absent", "absent"},
		{"kafka-share-groups --describe --all-groups --members", "member client"},
		{"kafka-share-groups --describe --all-groups --state", "share"},
		{"kafka-share-groups --delete --group $share", "share"},
		{"kafka-share-groups --reset-offsets --group $share --topic orders --to-earliest --dry-run", "share"},
		{"kafka-streams-groups --describe --all-groups --members --verbose", "process"},
		{"kafka-streams-groups --delete --all-groups", "streams"},
		{"kafka-streams-groups --reset-offsets --all-groups --all-input-topics --to-earliest --dry-run", ""},
		{"kafka-transactions list", "transaction"},
		{"kafka-transactions describe --transactional-id $transaction", "transaction"},
		{"kafka-acls --list", "user resource"},
		{"kafka-configs --describe --entity-type users", "user"},
		{"kafka-configs --describe --entity-type groups --entity-name $empty", "empty"},
	}
}

func TestHostileNamesForgeNoLineOrCommand(t *testing.T) {
	testtier.Require(t, testtier.Release)
	for title, h := range map[string]hostileNames{"controls": withControls, "shell": withShellSyntax} {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			log := &logRecorder{TB: t}
			b := brokertest.Options{SchemaRegistry: brokerregistry.New, Tasks: brokertasks.New}.Start(log,
				"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
				"super.users=User:ANONYMOUS", "group.consumer.session.timeout.ms=600000",
				"group.consumer.max.session.timeout.ms=600000", "group.share.session.timeout.ms=600000",
				"group.share.max.session.timeout.ms=600000", "group.streams.session.timeout.ms=600000",
				"group.streams.max.session.timeout.ms=600000", "minikafka.group.disconnect.timeout.ms=600000")
			h.joinGroups(t, b.Addr)
			h.createResources(t, b.Addr)

			dir := t.TempDir()
			for _, c := range hostileCommandLines() {
				args := strings.Fields(c[0])
				for i, arg := range args {
					if kind, isName := strings.CutPrefix(arg, "$"); isName {
						args[i] = h.name(kind)
					} else if arg == "DIR" {
						args[i] = dir
					}
				}
				output := h.runAndCheck(t, b.Addr, args)
				for kind := range strings.FieldsSeq(c[1]) {
					assert.Contains(t, output, hostileMarker+"-"+kind, "%s does not print this name", c[0])
				}
			}
			for _, args := range h.allCommandLines() {
				h.runAndCheck(t, b.Addr, args)
			}

			assert.Contains(t, h.runAndCheck(t, b.Addr, []string{"group", "list"}), "订单")
			var groups []admin.Group
			require.NoError(t, json.Unmarshal([]byte(runProgram(t, b.Addr, "group", "list", "-o", "json")), &groups))
			assert.True(t, slices.ContainsFunc(groups, func(g admin.Group) bool { return g.Name == h.name("empty") }))
			completions := runProgram(t, b.Addr, cobra.ShellCompRequestCmd, "group", "show")
			assert.Contains(t, completions, "billing\n")
			assert.NotContains(t, completions, hostileMarker)

			for source, text := range map[string]string{"the test report": b.Findings(), "the log": log.text()} {
				assert.Contains(t, text, hostileMarker, source)
				checkNothingIsForged(t, source, text, true)
			}
		})
	}
}

// allCommandLines returns a command line for each client command and each value of hostileArguments, and
// the --list and --describe actions of each Kafka tool.
func (h hostileNames) allCommandLines() (lines [][]string) {
	runUntilInterrupted := []string{"perf produce", "perf consume", "cluster autoscale", "lock run"}
	for _, c := range actions() {
		if c.Flag("bootstrap-server") == nil || slices.Contains(runUntilInterrupted, commandName(c)) {
			continue
		}
		command := strings.Fields(commandName(c))
		if c.Flag("dry-run") != nil {
			command = append(command, "--dry-run")
		}
		if commandName(c) == "group wait" {
			command = append(command, "--timeout=0")
		}
		lines = append(lines, command)
		placeholder := regexp.MustCompile(`[A-Z][A-Z-]+`).FindString(c.Use)
		kinds := hostileArguments()[placeholder]
		if kinds == nil && placeholder != "" {
			kinds = []string{"absent"}
		}
		for _, kind := range kinds {
			argument := h.name(kind)
			if kind == "orders" {
				argument = kind
			}
			lines = append(lines, append(slices.Clone(command), argument))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(kafkaTools())) {
		tool := kafkaTools()[name]()
		for _, action := range []string{"list", "describe"} {
			if tool.Flag(action) != nil {
				lines = append(lines, []string{name, "--" + action})
			}
		}
	}
	return lines
}

func (h hostileNames) runAndCheck(t *testing.T, addr string, args []string) string {
	output := runProgram(t, addr, args...)
	if args[0] == "export" { // Like JSON, the state file has the exact names. Only a terminal gets them escaped.
		output = strings.NewReplacer("\u202e", "", "\u200b", "", "\u2028", "").Replace(output)
	}
	// Scripts parse the lists of the Kafka tools, so those print a name of visible characters as it is.
	mustQuote := h == withControls || kafkaTools()[args[0]] == nil
	checkNothingIsForged(t, fmt.Sprintf("%q", args), output, mustQuote)
	return output
}

// runProgram runs a command or a Kafka tool, and returns its output followed by its error.
func runProgram(t *testing.T, addr string, args ...string) string {
	cmd := rootCommand()
	execute := func() error { return cli.Execute(cmd, append(slices.Clone(args), "-b", addr)) }
	if kafkaTools()[args[0]] != nil {
		cmd, _ = commandForProgram(args[0], nil)
		cmd.SetArgs(slices.Concat([]string{"--bootstrap-server", addr}, args[1:]))
		execute = cmd.Execute
	} else if args[0] == cobra.ShellCompRequestCmd { // The last argument is the word to complete.
		execute = func() error { return cli.Execute(cmd, append(slices.Clone(args), "-b", addr, "")) }
	}
	output := &lockedWriter{buffer: new(bytes.Buffer)}
	const stateFile = "version: 1\nscope: {prefixes: [FORGED]}\ntopics: {FORGED.a: {partitions: 1}}\nacls: []\n"
	cmd.SetIn(strings.NewReader(stateFile))
	cmd.SetOut(output)
	cmd.SetErr(output)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd.SetContext(ctx)
	if err := execute(); err != nil {
		_, _ = fmt.Fprintln(output, err)
	}
	return slowNotice.ReplaceAllString(output.buffer.String(), "")
}

var (
	slowNotice = regexp.MustCompile(`(?m)^waiting for a response from \S+\n`)
	// A suggested command ends with the punctuation of its sentence.
	commandWithName = regexp.MustCompile(`(\b(minikafka|kafka-[a-z-]+)( [\w./=-]*[\w=])+|--[a-z-]+)[ =]+(-- )?["']?FORGED`)
	forgedLine      = regexp.MustCompile(`^[\s*-]*FORGED`)
	rawControl      = regexp.MustCompile("[\r\x1b\u009b\u202e\u200b\u2028]")
)

func checkNothingIsForged(t *testing.T, source, output string, mustQuote bool) {
	for line := range strings.Lines(output) {
		var problem string
		switch {
		case rawControl.MatchString(line):
			problem = "has a name's control character"
		case mustQuote && forgedLine.MatchString(line):
			problem = "starts with a name"
		case commandWithName.MatchString(line):
			problem = "suggests a command with a name"
		default:
			continue
		}
		t.Errorf("a line of %s %s: %q", source, problem, line)
		return
	}
}

// logRecorder collects the broker's log, which brokertest writes to its test.
type logRecorder struct {
	testing.TB
	mu    sync.Mutex
	lines strings.Builder
}

func (r *logRecorder) Log(args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintln(&r.lines, args...)
}

func (r *logRecorder) text() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lines.String()
}

func (h hostileNames) newClient(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr), kgo.ClientID(h.name("client")),
		kgo.MetadataMinAge(10*time.Millisecond))...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// joinClassicGroup makes client the only member of a stable group.
func (h hostileNames) joinClassicGroup(t *testing.T, client *kgo.Client, group, protocolType string) {
	subscription := kmsg.ConsumerMemberMetadata{
		Version: 3, Topics: []string{"orders", h.name("topic")}, Rack: new(h.name("rack")),
	}
	join := &kmsg.JoinGroupRequest{
		Group: group, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		InstanceID: new(h.name("instance")), ProtocolType: protocolType, Reason: new(h.name("reason")),
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: h.name("protocol"), Metadata: subscription.AppendTo(nil)}},
	}
	var joined *kmsg.JoinGroupResponse
	require.Eventually(t, func() bool {
		var err error
		joined, err = join.RequestWith(t.Context(), client)
		return err == nil && joined.ErrorCode == 0
	}, time.Minute, 10*time.Millisecond)
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{
		{Topic: "orders", Partitions: []int32{0}}, {Topic: h.name("assigned"), Partitions: []int32{0}},
	}}
	synced, err := (&kmsg.SyncGroupRequest{
		Group: group, Generation: joined.Generation, MemberID: joined.MemberID, InstanceID: join.InstanceID,
		ProtocolType: &protocolType, Protocol: joined.Protocol,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)},
		},
	}).RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(synced.ErrorCode))
}

// joinGroups creates a group of each type, with a hostile name in each string of the requests.
func (h hostileNames) joinGroups(t *testing.T, addr string) {
	ctx := t.Context()
	client := h.newClient(t, addr)
	_, err := kadm.NewClient(client).CreateTopic(ctx, 1, 1, nil, "orders")
	require.NoError(t, err)
	require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: "orders"}, &kgo.Record{Topic: "orders"}).FirstErr())
	h.joinClassicGroup(t, client, h.name("classic"), "consumer")
	h.joinClassicGroup(t, client, h.name("other"), h.name("protocolType"))
	h.joinClassicGroup(t, client, lock.GroupPrefix+h.name("lock"), "consumer") // lock.Acquire rejects the name.
	departed := h.newClient(t, addr)
	h.joinClassicGroup(t, departed, h.name("gone"), "consumer")
	departed.Close()
	require.Eventually(t, func() bool {
		return strings.Contains(runProgram(t, addr, "group", "show", h.name("gone")), "(disconnected)")
	}, time.Minute, 10*time.Millisecond)

	member, rack, subscribed := h.name("member"), new(h.name("rack")), []string{"orders", h.name("topic")}
	coordinator := kclient.RetryingBroker(client, 1)
	consumer, err := kclient.Send(ctx, coordinator, &kmsg.ConsumerGroupHeartbeatRequest{
		Group: h.name("consumer"), MemberID: member, InstanceID: new(h.name("instance")), RackID: rack,
		RebalanceTimeoutMillis: 600_000, SubscribedTopicNames: subscribed,
		SubscribedTopicRegex: new(strings.ReplaceAll(h.name("regex"), "[", "")),
		Topics:               []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	})
	require.NoError(t, err)
	require.NoError(t, kclient.ResponseError(consumer.ErrorCode, consumer.ErrorMessage))
	share, err := kclient.Send(ctx, coordinator, &kmsg.ShareGroupHeartbeatRequest{
		GroupID: h.name("share"), RackID: rack, SubscribedTopicNames: subscribed[1:],
		MemberID: strings.ToValidUTF8(member[:34], ""), // Its length is limited.
	})
	require.NoError(t, err)
	require.NoError(t, kclient.ResponseError(share.ErrorCode, share.ErrorMessage))
	streams, err := kclient.Send(ctx, coordinator, &kmsg.StreamsGroupHeartbeatRequest{
		Group: h.name("streams"), MemberID: member, RackID: rack, RebalanceTimeoutMillis: 600_000,
		ProcessID: new(h.name("process")),
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
				{SubtopologyID: h.name("subtopology"), SourceTopics: subscribed[:1]},
			},
		},
		ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{},
	})
	require.NoError(t, err)
	require.NoError(t, kclient.ResponseError(streams.ErrorCode, streams.ErrorMessage))

	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "orders", At: 1, LeaderEpoch: -1, Metadata: h.name("metadata")})
	require.NoError(t, kadm.NewClient(client).CommitAllOffsets(ctx, h.name("empty"), offsets))
	require.NoError(t, kadm.NewClient(client).CommitAllOffsets(ctx, "billing", offsets))

	// The broker rejects these, and reports the rejections.
	for _, req := range []kmsg.Request{
		&kmsg.MetadataRequest{
			Topics: []kmsg.MetadataRequestTopic{{Topic: &subscribed[1]}}, AllowAutoTopicCreation: true,
		},
		&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: subscribed[1], NumPartitions: 1}}},
		&kmsg.ApiVersionsRequest{ClientSoftwareName: h.name("software"), ClientSoftwareVersion: h.name("version")},
		&kmsg.JoinGroupRequest{
			Group: h.name("classic"), SessionTimeoutMillis: 600_000, ProtocolType: h.name("protocolType"),
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: h.name("protocol")}},
		},
		&kmsg.ConsumerGroupHeartbeatRequest{
			Group: h.name("consumer"), MemberID: member, MemberEpoch: 1, ServerAssignor: new(h.name("assignor")),
		},
	} {
		_, err := coordinator.Request(ctx, req)
		require.NoError(t, err)
	}
}

// createResources creates a transaction, a lock, a user, an ACL, quotas and subjects with hostile names.
func (h hostileNames) createResources(t *testing.T, addr string) {
	ctx := t.Context()
	producer := h.newClient(t, addr, kgo.TransactionalID(h.name("transaction")), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr())

	held, err := lock.Acquire(ctx, lock.Options{
		Name: "nightly", Value: h.name("value"), TTL: 2 * time.Minute,
		ClientOptions: []kgo.Opt{kgo.SeedBrokers(addr), kgo.ClientID(h.name("client"))},
	})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, held.Release()) })

	client := h.newClient(t, addr)
	_, err = admin.NewCluster(client).SetPassword(ctx, h.name("user"), "secret")
	require.NoError(t, err)
	_, err = kadm.NewClient(client).CreateACLs(ctx, kadm.NewACLs().Allow("User:"+h.name("user")).AllowHosts().
		Groups(h.name("resource")).Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral))
	require.NoError(t, err)
	h.runAndCheck(t, addr,
		[]string{"quota", "set", "producer_byte_rate=1MB", "--user", h.name("user"), "--client-id", h.name("client")})
	registry := schema.BuiltIn(client)
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		_, err := registry.Register(ctx, h.name("subject"),
			&schema.Definition{Text: `{"type":"fixed","name":"Id","size":4}`}, false)
		_, referrerErr := registry.Register(ctx, h.name("referrer"), &schema.Definition{
			Text:       `{"type":"array","items":"Id"}`,
			References: []schema.Reference{{Name: h.name("reference"), Subject: h.name("subject"), Version: 1}},
		}, false)
		assert.NoError(collect, cmp.Or(err, referrerErr))
	}, time.Minute, 100*time.Millisecond)
}
