package apply

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/admin/balance"
	placement "minikafka/admin/balance/planner"
	"minikafka/config"
)

func loadText(t testing.TB, text string) (*Spec, error) {
	return (&Sources{Names: []string{"-"}, Stdin: strings.NewReader(text)}).Load(t.Context())
}

func mustLoad(t testing.TB, text string) *Spec {
	t.Helper()
	spec, err := loadText(t, text)
	require.NoError(t, err)
	return spec
}

// snapshotOf returns a cluster of three brokers with default configs that matches spec.
func snapshotOf(spec *Spec) *snapshot {
	s := newSnapshot()
	s.clusterID, s.mayAlterCluster, s.acls = "test", true, map[admin.ACL]bool{}
	for id := range int32(3) {
		s.brokers = append(s.brokers, kadm.BrokerDetail{NodeID: id + 1})
		s.placement.Brokers = append(s.placement.Brokers, placement.Broker{ID: id + 1})
		s.settings[brokerResource(id+1)] = map[string]string{}
	}
	for r, want := range spec.resources {
		s.settings[r] = map[string]string{}
		for key, setting := range want.settings {
			s.settings[r][key] = setting.value
		}
		if r.kind != Topics {
			continue
		}
		s.topics[r.name] = &topicState{partitions: kadm.PartitionDetails{}}
		for p := range int32(max(1, want.partitions.value)) {
			replicas := []int32{1, 2, 3}[:max(1, want.replicationFactor.value)]
			s.topics[r.name].partitions[p] = kadm.PartitionDetail{Partition: p, Replicas: replicas, ISR: replicas}
			s.placement.Partitions = append(s.placement.Partitions, placement.Partition{
				Topic:     r.name,
				Partition: p,
				Leader:    1,
				Replicas:  replicas,
				ISR:       replicas,
			})
		}
	}
	for acl := range spec.acls {
		s.acls[acl] = true
	}
	for name := range spec.users {
		s.users[name] = []int8{1, 2}
	}
	return s
}

// TestPlanScripts runs testdata/*.txt. The commands are:
//
//	cluster [reassigning=TOPIC] [allow-everyone] [no-authorizer] [read-only] [scram]: the input describes the cluster
//	set: each input line, KIND NAME KEY VALUE, sets a config that a file cannot contain
//	pending topic=TOPIC factor=N [paused]: the balancer has a request, at 5000 bytes/s
//	plan [throttle=N] [prune] [data-loss] [lockout] [caller=PRINCIPAL] [password=TEXT] [broker=SUPERUSER]
//		[wider-access]: the input is the state file
//	export
func TestPlanScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		state := snapshotOf(newSpec())
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "cluster":
				state = snapshotOf(mustLoad(t, "version: 1\n"+d.Input))
				state.mayAllowEveryone, state.mayAlterCluster = d.HasArg("allow-everyone"), !d.HasArg("read-only")
				if topic := ""; d.MaybeScanArgs(t, "reassigning", &topic) {
					state.topics[topic].reassigning = true
				}
				state.brokersMayUseSCRAM = d.HasArg("scram")
				if d.HasArg("no-authorizer") {
					state.acls = nil
				}
			case "set":
				for line := range strings.Lines(d.Input) {
					f := strings.Fields(line)
					state.settings[resource{kind: Kind(f[0]), name: f[1]}][f[2]] = f[3]
				}
			case "pending":
				var request balance.FactorRequest
				d.ScanArgs(t, "topic", &request.Topic)
				d.ScanArgs(t, "factor", &request.Factor)
				request.Settings.Rate = 5000
				state.factorChanges = map[string]balance.FactorRequest{request.Topic: request}
				if d.HasArg("paused") {
					state.balancerObstacle = "balancing is paused"
				}
			case "export":
				text, err := state.encode(Kinds(), "")
				require.NoError(t, err)
				p, err := buildPlan(mustLoad(t, string(text)), state, &Options{})
				require.NoError(t, err)
				require.Empty(t, p.changes, "an export must match its cluster")
				return string(text)
			default:
				return runPlanCommand(t, d, state)
			}
			return ""
		})
	})
}

func runPlanCommand(t *testing.T, d *datadriven.TestData, state *snapshot) string {
	opts := &Options{Prune: d.HasArg("prune"), AllowDataLoss: d.HasArg("data-loss"), AllowLockout: d.HasArg("lockout")}
	opts.AllowWiderAccess = d.HasArg("wider-access")
	d.MaybeScanArgs(t, "throttle", &opts.Throttle)
	var password string
	d.MaybeScanArgs(t, "caller", &opts.Caller.Principal)
	d.MaybeScanArgs(t, "password", &password)
	opts.Caller.SCRAMPassword = config.Password(password)
	opts.Caller.IsBroker = d.MaybeScanArgs(t, "broker", &opts.Caller.SuperUsers)
	var p *plan
	spec, err := loadText(t, d.Input)
	if err == nil {
		p, err = buildPlan(spec, state, opts)
	}
	if err == nil {
		err = checkPermitted(spec, p, state, opts)
	}
	if err != nil {
		require.ErrorIs(t, err, ErrInvalid)
		return err.Error()
	}
	var out strings.Builder
	for _, c := range p.changes {
		out.WriteString(c.String())
		if c.Deferred != "" {
			fmt.Fprint(&out, " deferred: ", c.Deferred)
		}
		out.WriteString("\n")
	}
	for _, c := range p.rewrites {
		fmt.Fprintln(&out, "rewrite the password of", c.Name)
	}
	if len(p.awaited) > 0 {
		out.WriteString("await the reassignment\n")
	}
	return out.String()
}

func TestErrorsNeverContainPasswords(t *testing.T) {
	for _, users := range []string{
		"hunter2", "[hunter2]", "{a: hunter2}", "{a:hunter2}", "{a: {password hunter2}}", "{a: {password: x,hunter2}}",
		"{a: {password: *hunter2}}",
		"{a: {password: !hunter2 x}}", "{a: {password: &hunter2 x}}", "{a: {password: [hunter2]}}",
		"{a: {password: {hunter2: 1}}}", "{a: {password: 'hunter2}}",
		"{a: {password: '${A:-hunter2}'}}", "{a: {password: 'hunter2${'}}",
		"{a: {password: hunter2, password: hunter2}}", "{a: {password: @hunter2}}",
	} {
		_, err := loadText(t, "version: 1\nusers: "+users)
		require.ErrorIs(t, err, ErrInvalid, users)
		require.NotContains(t, err.Error(), "hunter2", users)
	}
}

func TestEveryTruncationOfExportIsRejected(t *testing.T) {
	state := snapshotOf(mustLoad(t, "version: 1\ntopics: {a: {}}\nacls:\n"+
		"  - {principal: 'User:a', allow: read, topic: '*'}\n  - {principal: 'User:a', deny: read, topic: b}"))
	data, err := state.encode(Kinds(), "")
	require.NoError(t, err)
	export := strings.TrimSuffix(string(data), "\n")
	for n := range len(export) {
		_, err := loadText(t, export[:n])
		require.ErrorIs(t, err, ErrInvalid, export[:n])
	}
	for _, text := range []string{
		export, export + " # End.\n\n# Comment.\n", strings.ReplaceAll(string(data), "\n", "\r\n"),
		"scope: {prefixes: [a]}\n" + export, export + "\n---\nversion: 1\ntopics: {b: {}}\n",
	} {
		require.Len(t, mustLoad(t, text).acls, 2, text)
	}

	// Neither an added scope nor a complete successor hides the cut.
	truncated := strings.TrimSuffix(export, endMarker)
	for _, text := range []string{
		"scope: {prefixes: [a]}\n" + truncated, "\n" + truncated + "---\n" + exportHeader + "version: 1\n...\n",
	} {
		_, err := loadText(t, text)
		require.ErrorContains(t, err, ":2: this export is truncated", text)
	}
}

// The exports of earlier releases look like typed files.
func TestTypedFileNeedsNoEndMarker(t *testing.T) {
	const typed = "version: 1\nscope: {prefixes: [s.]}\ntopics: {s.a: {}}\n" +
		"acls: [{principal: 'User:a', allow: read, topic: s.a}]\n"
	state := snapshotOf(mustLoad(t, "version: 1\ntopics: {s.a: {}, s.old: {}}"))
	for _, text := range []string{typed, typed + "...\n"} {
		spec, opts := mustLoad(t, text), &Options{Prune: true}
		p, err := buildPlan(spec, state, opts)
		require.NoError(t, err)
		require.Len(t, p.changes, 2)
		require.ErrorContains(t, checkPermitted(spec, p, state, opts), "topic s.old: deleting topic")
		opts.AllowDataLoss = true
		require.NoError(t, checkPermitted(spec, p, state, opts))
	}
}

func TestExportOmitsRedundancyOfSingleBroker(t *testing.T) {
	state := snapshotOf(mustLoad(t, "version: 1\ntopics: {a: {}}\nbrokers: {default: {min.insync.replicas: 1}}"))
	export := func() string {
		text, err := state.encode(Kinds(), "")
		require.NoError(t, err)
		return strings.TrimPrefix(string(text), exportHeader)
	}
	require.Equal(t, "version: 1\ntopics:\n  a:\n    partitions: 1\n    replicationFactor: 1\n...\n", export())
	state.brokers = state.brokers[:1]
	require.Equal(t, "version: 1\ntopics:\n  a:\n    partitions: 1\n...\n", export())
	state.settings[resource{kind: Brokers, name: defaultBroker}]["min.insync.replicas"] = "2"
	require.Contains(t, export(), "min.insync.replicas: 2")
}

func TestTruncationNeverShortensPassword(t *testing.T) {
	for _, password := range []string{"hunter2", `"hunter2"`} {
		text := "version: 1\nusers:\n  a:\n    password: " + password + "\n"
		for n := range len(text) {
			if spec, err := loadText(t, text[:n]); err == nil {
				require.Contains(t, []config.Password{"", "hunter2"}, spec.users["a"].value, text[:n])
			}
		}
		require.EqualValues(t, "hunter2", mustLoad(t, text).users["a"].value)
	}
}

func TestAliasExpansionIsBounded(t *testing.T) {
	text := "version: 1\nscope: {prefixes: &p [" + strings.Repeat("a,", 20_000) + "]}\n"
	_, err := loadText(t, text+strings.Repeat("---\nversion: 1\nscope: {users: *p}\n", 60))
	require.ErrorContains(t, err, "use fewer aliases")

	long := "version: 1\ncluster: &s " + strings.Repeat("a", 100_000)
	_, err = loadText(t, long+"\nscope: {users: ["+strings.Repeat("*s,", 1000)+"]}")
	require.ErrorContains(t, err, "use fewer aliases")
}

// referencePath changes to dir and returns it without a drive letter, whose colon would end the path in a reference.
func referencePath(t *testing.T, dir string) string {
	t.Chdir(dir)
	return strings.TrimPrefix(dir, filepath.VolumeName(dir))
}

func TestRemoteDocumentCannotUseUnrestrictedLocalProvider(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "passwords"), []byte("alice=hunter2"), 0o600))
	t.Setenv("ALICE", "hunter2")
	// The server returns a document whose password is the request's path.
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, "version: 1\nusers: {alice: {password: '${%s}'}}", r.URL.Path[1:])
	}))
	defer server.Close()
	const prefix = "org.apache.kafka.common.config.provider."
	for _, tc := range []struct{ class, reference, param, value string }{
		{"FileConfigProvider", "local:" + referencePath(t, dir) + "/passwords:alice", "allowed.paths", dir},
		{"DirectoryConfigProvider", "local:" + referencePath(t, dir) + ":passwords", "allowed.paths", dir},
		{"EnvVarConfigProvider", "local:ALICE", "allowlist.pattern", "ALICE"},
	} {
		props := map[string]string{
			"config.providers": "remote,local", "config.providers.local.class": prefix + tc.class,
			"config.providers.remote.class": "http", "config.providers.remote.param.url": server.URL,
		}
		load := func() error {
			providers, err := config.NewProviders(props)
			require.NoError(t, err)
			_, err = (&Sources{Names: []string{"remote:/" + tc.reference}, Providers: providers}).Load(t.Context())
			return err
		}
		err := load()
		require.ErrorIs(t, err, ErrInvalid, tc.class)
		require.ErrorContains(t, err,
			":2: a remote document may use provider local only if config.providers.local.param."+tc.param+" is set")
		props["config.providers.local.param."+tc.param] = tc.value
		require.NoError(t, load(), tc.class)
	}
}

func TestLoadMergesDirectoryAndResolvesPasswords(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	providers, err := config.NewProviders(map[string]string{
		"config.providers": "file", "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
	})
	require.NoError(t, err)
	sources := &Sources{Names: []string{dir}, Providers: providers}
	_, err = sources.Load(t.Context())
	require.ErrorContains(t, err, "directory contains no .yaml")

	write("passwords", "alice=hunter2")
	write(".hidden.yaml", "invalid")
	passwords := referencePath(t, dir) + "/passwords"
	write("a.yaml", "version: 1\ntopics: {a: {}}\nusers: {alice: {password: '${file:"+passwords+":alice}'}}")
	write("b.JSON", `{"version": 1, "topics": {"b": {}}}`)
	spec, err := sources.Load(t.Context())
	require.NoError(t, err)
	require.Equal(t, []resource{{kind: Topics, name: "a"}, {kind: Topics, name: "b"}},
		slices.SortedFunc(maps.Keys(spec.resources), compareResources))
	require.Equal(t, config.Password("hunter2"), spec.users["alice"].value)
	_, err = (&Sources{Names: []string{"file:" + dir + "/b.JSON"}, Providers: providers}).Load(t.Context())
	require.NoError(t, err)

	write("c.yml", "version: 1\ntopics:\n  a: {}")
	write("d.yml", "")
	sources.Names = append(sources.Names, filepath.Join(dir, "missing"))
	_, err = sources.Load(t.Context())
	require.EqualError(t, err, strings.ReplaceAll("D/c.yml:3: topic a is already defined at D/a.yaml:2\n"+
		"D/d.yml: source is empty; a state file starts with version: 1\n"+
		"D/missing: failed to open the state file: "+syscall.ENOENT.Error(), "D/", dir+string(filepath.Separator)))
}

func TestChangeHistoryDetectsRevertedChange(t *testing.T) {
	var h changeHistory
	reverted := []*Change{{Action: Create, Kind: Topics, Name: "a", step: stepCreateTopics}}
	for _, round := range [][]*Change{reverted, nil, nil, slices.Concat(reverted, reverted), nil} {
		require.NoError(t, h.addRound(round))
	}
	require.ErrorContains(t, h.addRound(reverted), `change "create topic a" keeps being reverted`)
	for range historyRounds - 6 {
		require.Error(t, h.addRound(nil))
	}
	require.NoError(t, h.addRound(nil))
}

func FuzzLoad(f *testing.F) {
	f.Add("version: 1\ntopics: {a: &x {partitions: 2, config: {retention.ms: 1d}}, b: *x}\nacls: [{principal: 'User:a', allow: read, topic: a}]")
	f.Add("version: 1\nscope: {prefixes: a}\nquotas: [{ip: '<default>', connection_creation_rate: 1}]\nusers: {a: {}}\nbrokers: {1: {}}\n---\n")
	f.Fuzz(func(t *testing.T, text string) {
		if spec, err := loadText(t, text); err == nil {
			_, _ = buildPlan(spec, snapshotOf(newSpec()), &Options{Prune: true})
		}
	})
}

func TestHiddenConfigIsNeitherExportedNorPruned(t *testing.T) {
	state := snapshotOf(newSpec())
	state.addConfigs(resource{kind: Brokers, name: defaultBroker}, []kmsg.DescribeConfigsResponseResourceConfig{
		{Name: "minikafka.balance.mode", IsSensitive: true, Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig},
		{Name: "log.cleaner.threads", Value: new("2"), Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig},
	})
	text, err := state.encode([]Kind{Brokers}, "")
	require.NoError(t, err)
	require.Equal(t,
		exportHeader+
			`# Incomplete: "failed to export minikafka.balance.mode of broker default: the broker hides its value"
version: 1
brokers:
  default:
    log.cleaner.threads: 2
...
`, string(text))
	p, err := buildPlan(mustLoad(t, "scope: {brokers: [default]}\n\n"+string(text)), state, &Options{Prune: true})
	require.NoError(t, err)
	require.Empty(t, p.changes)
}

func TestPlanWarnsIfFactorChangeSkipsRack(t *testing.T) {
	state := snapshotOf(mustLoad(t, "version: 1\ntopics: {orders: {replicationFactor: 1}}"))
	for i, rack := range []string{"a", "a", "b"} {
		state.placement.Brokers[i].Rack = rack
		state.placement.Brokers[i].Dirs = []placement.LogDir{{Path: "/d", TotalBytes: 1e9, UsableBytes: 1e9}}
	}
	planned := func() string {
		p, err := buildPlan(mustLoad(t, "version: 1\ntopics: {orders: {replicationFactor: 2}}"), state, &Options{})
		require.NoError(t, err)
		text, err := json.Marshal(p.changes)
		require.NoError(t, err)
		return string(text)
	}
	require.NotContains(t, planned(), "warning")
	state.placement.Brokers[2].Dirs[0].Cordoned = true
	require.Contains(t, planned(), `"warning":"1 partition of topic orders will span fewer racks than possible.`)
}
