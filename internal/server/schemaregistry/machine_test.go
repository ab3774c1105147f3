package schemaregistry

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/devtools/memlog"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testtier"
)

// memoryLog is a log with the state that its records produce.
type memoryLog struct {
	*Machine
	records map[int64]coordinator.Record // By offset.
	end     int64
}

func newMemoryLog(origin logOrigin) *memoryLog {
	return &memoryLog{Machine: newMachine(origin), records: map[int64]coordinator.Record{}}
}

func (l *memoryLog) append(records []coordinator.Record) {
	for _, r := range append(l.claimRecords(), records...) {
		l.records[l.end] = r
		_ = l.Replay(l.end, -1, r) // The tests check the state.
		l.end++
	}
}

// load returns the log after a reload of the records below end.
func (l *memoryLog) load(origin logOrigin, end int64) *memoryLog {
	loaded := newMemoryLog(origin)
	for loaded.end = 0; loaded.end < end; loaded.end++ {
		if r, ok := l.records[loaded.end]; ok {
			loaded.records[loaded.end] = r
			_ = loaded.Replay(loaded.end, -1, r)
		}
	}
	return loaded
}

// compact removes superseded records and tombstones.
func (l *memoryLog) compact() {
	seen := map[string]bool{}
	for offset := l.end - 1; offset >= 0; offset-- {
		if r, ok := l.records[offset]; ok {
			if seen[string(r.Key)] || r.Value == nil {
				delete(l.records, offset)
			}
			seen[string(r.Key)] = true
		}
	}
}

func (l *memoryLog) add(t testing.TB, subject, text string) *version {
	v, records, err := l.register(&registration{
		subject: subject, schema: newSchema(schemaBody{Text: text}), basis: l.basisOf(subject, nil), id: -1,
	})
	require.NoError(t, err)
	l.append(records)
	return v
}

// TestRandomHistoriesNeverReuseAnID mixes changes with compaction, the loss of any records, and copies.
func TestRandomHistoriesNeverReuseAnID(t *testing.T) {
	subjects := []string{"a", "b", ":.x:a", ":.y:a"}
	seeds := testtier.Sized[uint64]{Quick: 30, CI: 150}.Get(t)
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 0))
		origin := logOrigin{topicID: "0"}
		l := newMemoryLog(origin)
		issued := map[string]string{} // Schemas by context and ID.
		for step := 1; step <= 60; step++ {
			subject, permanent := subjects[rng.IntN(len(subjects))], rng.IntN(2) == 0
			switch rng.IntN(12) {
			case 0, 1:
				if _, records, err := l.deleteSubject(subject, permanent); err == nil {
					l.append(records)
				}
			case 2, 3:
				if _, records, err := l.deleteVersion(versionKey{subject, 1 + rng.Int32N(3)}, permanent); err == nil {
					l.append(records)
				}
			case 4:
				want, size := l.exportRecords(), l.versionCount
				l.compact()
				l = l.load(origin, l.end)
				require.Equal(t, want, l.exportRecords(), "seed %d: compaction has changed the state", seed)
				require.Equal(t, size, l.versionCount)
			case 5:
				delete(l.records, rng.Int64N(l.end+1))
				l = l.load(origin, l.end)
			case 6:
				l = l.load(origin, rng.Int64N(l.end+1))
			case 7: // A failover to another cluster, which has no record of the issued IDs.
				origin = logOrigin{topicID: fmt.Sprint(step), stoppedMs: int64(step)}
				l = l.load(origin, rng.Int64N(l.end+1))
			default:
				v := l.add(t, subject, fmt.Sprint(rng.IntN(20)))
				origin.issued = l.issuedIDs()
				key := fmt.Sprint(contextOf(subject), ":", v.id)
				require.Contains(t, []string{"", v.schema.Text}, issued[key], "seed %d: ID %s was reused", seed, key)
				issued[key] = v.schema.Text
			}
		}
	}
}

func TestGapsNeverOverflow(t *testing.T) {
	l := newMemoryLog(logOrigin{topicID: "t",
		issued: metadata.IssuedSchemaIDs{TopicID: "t", HighestID: math.MaxInt32 - 9}})
	for last, copies := int32(0), int64(1); last < math.MaxInt32; copies++ {
		id := l.add(t, "s", fmt.Sprint(copies)).id
		require.Greater(t, id, last)
		last, l = id, l.load(logOrigin{topicID: "t", stoppedMs: copies}, l.end)
	}
	_, err := l.nextID("")
	require.True(t, hasCode(err, codeNotPermitted))
}

func TestClaimOfAnotherTopicRevealsACopy(t *testing.T) {
	l := newMemoryLog(logOrigin{topicID: "source"})
	l.add(t, "s", "1")
	first, second := l.load(logOrigin{topicID: "first"}, l.end), l.load(logOrigin{topicID: "second"}, l.end)
	a, b := first.add(t, "s", "2").id, second.add(t, "s", "3").id
	require.Greater(t, min(a, b), int32(minGap))
	require.NotEqual(t, a, b)
}

func TestOnlyAnIncompleteLogHasLostSchemas(t *testing.T) {
	l := newMemoryLog(logOrigin{topicID: "deleted", stoppedMs: 1}) // Its IDs have a gap.
	l.add(t, "s", "1")
	l.add(t, "s", "2")
	restored := logOrigin{topicID: "restored", stoppedMs: 2, issued: l.issuedIDs()}
	require.False(t, l.load(restored, l.end).hasLostSchemas())
	older := l.load(restored, l.end-1)
	older.add(t, "s", "3")
	require.True(t, older.hasLostSchemas())
	older.append(older.acceptLossRecords())
	require.False(t, older.hasLostSchemas())

	older.add(t, "s", "4")
	restored.issued = older.issuedIDs()
	require.False(t, older.load(restored, older.end).hasLostSchemas())
	require.True(t, older.load(restored, older.end-1).hasLostSchemas(), "an acknowledgment covers only one loss")
}

// sampleRecord returns a version of about 1 KB.
func sampleRecord(i int) coordinator.Record {
	text := fmt.Sprintf(`{"type":"record","name":"R%d","fields":[%s]}`, i,
		strings.Repeat(`{"name":"field","type":["null","string"],"default":null},`, 16))
	v := &version{versionKey: versionKey{fmt.Sprint("topic-", i/5, "-value"), int32(i%5 + 1)}, id: int32(i + 1)}
	v.schema = newSchema(schemaBody{Text: text})
	return v.record()
}

func TestMemoryEstimateCoversTheHeap(t *testing.T) {
	records := testtier.Size{Quick: 1000, CI: 4000}.Get(t)
	liveBytes := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	for name, record := range map[string]func(int) coordinator.Record{
		"versions": sampleRecord,
		"tiny versions in their own contexts": func(i int) coordinator.Record {
			s := newSchema(schemaBody{Text: `"int"`, References: []reference{{"r", "s", 1}}})
			return (&version{versionKey: versionKey{fmt.Sprintf(":.c%d:s", i), 2}, id: 1, schema: s}).record()
		},
		"tiny versions": func(i int) coordinator.Record {
			s := newSchema(schemaBody{Text: fmt.Sprint(i)})
			return (&version{versionKey: versionKey{fmt.Sprint(i), 1}, id: int32(i), schema: s}).record()
		},
		"configs": func(i int) coordinator.Record {
			return recordKey{Type: keyConfig,
				Subject: fmt.Sprint(i)}.record(map[string]string{"compatibilityLevel": "FULL"})
		},
	} {
		before, m := liveBytes(), newMachine(logOrigin{})
		for i := range records {
			require.NoError(t, m.Replay(int64(i), -1, record(i)))
		}
		live := liveBytes() - before
		require.LessOrEqual(t, live, m.memBytes*11/10, name)
		require.LessOrEqual(t, m.memBytes, 3*live, name)
		for i := range records {
			require.NoError(t, m.Replay(0, -1, coordinator.Record{Key: record(i).Key}))
		}
		require.Less(t, m.memBytes, (len(m.contexts)+1)*2*contextOverhead, "%s: deletion must free the memory", name)
	}
}

// startService returns the service of a single broker whose log is in memory.
func startService(t testing.TB, log *memlog.Log[coordinator.ProducerRules], budget membudget.Budget) *Service {
	values, _, err := config.Load(config.Sources{Defaults: config.DevDefaults("/d")})
	require.NoError(t, err)
	id := metadata.UUID{1}
	image, _, err := metadata.Apply(metadata.Empty("cluster"), []metadata.Record{
		&metadata.RegisterBrokerRecord{BrokerID: 1, Features: []metadata.BrokerFeature{
			{Name: metadata.SchemaRegistryFeature}, {Name: metadata.SchemaRegistryListenerFeature},
		}},
		&metadata.TopicRecord{Name: topics.Schemas, TopicID: id},
		&metadata.PartitionRecord{TopicID: id, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1},
		&metadata.ConfigRecord{
			ResourceType: metadata.ResourceTopic, ResourceName: topics.Schemas, Name: "cleanup.policy",
			Value: new("compact"),
		},
	}, metadata.Position{})
	require.NoError(t, err)
	logger := slog.New(slog.DiscardHandler)
	s := NewService(registryapi.Options{
		NodeID: 1, Clock: clock.Real(), Logger: logger, Memory: membudget.NewPool(budget, logger),
		Config: func() *config.Values { return values }, Image: func() *metadata.Image { return image },
		ConfirmMetadata: func() bool { return true }, OpenLog: func(int32) coordinator.Log { return log },
		Controller: func(context.Context, kmsg.Request) (kmsg.Response, error) {
			return &kmsg.IncrementalAlterConfigsResponse{
				Resources: []kmsg.IncrementalAlterConfigsResponseResource{{}},
			}, nil
		},
	})
	s.Apply(image, nil)
	s.Start()
	t.Cleanup(s.Close)
	return s
}

func send(s *Service, method, uri, body string) *registryspec.Response {
	return s.ServeCall(context.Background(),
		&registryspec.Request{Method: method, URI: uri, Principal: "User:test", Host: "127.0.0.1", Body: []byte(body)})
}

func TestMemoryLimitRejectsGrowthButNotReadsOrDeletions(t *testing.T) {
	testtier.Require(t, testtier.CI)
	s := startService(t, new(memlog.Log[coordinator.ProducerRules]), 16<<20)
	account := s.o.Memory.Account(membudget.Schemas)
	register := func(i int) *registryspec.Response {
		schema := fmt.Sprintf(`{"type":"fixed","name":"F%d","size":1,"doc":%q}`, i, strings.Repeat("x", 8<<10))
		return send(s, http.MethodPost, fmt.Sprint("/subjects/s", i, "/versions"), fmt.Sprintf(`{"schema":%q}`, schema))
	}
	count := 0
	for ; register(count).Status == http.StatusOK; count++ {
		require.LessOrEqual(t, account.Used(), account.Limit())
	}
	require.Greater(t, count, 100)
	require.Contains(t, string(register(count).Body), "no memory left")
	require.Positive(t, account.Usage().Rejected)
	require.Equal(t, http.StatusOK, register(0).Status)
	require.Equal(t, http.StatusOK, send(s, http.MethodGet, "/schemas/ids/1", "").Status)
	require.True(t, hasCode(responseError(send(s, http.MethodGet, "/schemas", "")), codeTooLarge))
	require.Equal(t, http.StatusOK, send(s, http.MethodGet, "/schemas?offset=10&limit=10", "").Status)
	tooLarge := responseError(send(s, http.MethodPost, "/subjects/s", strings.Repeat(" ", 2<<20)))
	require.True(t, hasCode(tooLarge, codeTooLarge))
	require.ErrorContains(t, tooLarge, "GOMEMLIMIT")
	for i := range count / 2 {
		for _, query := range []string{"", "?permanent=true"} {
			require.Equal(t, http.StatusOK, send(s, http.MethodDelete, fmt.Sprint("/subjects/s", i, query), "").Status)
		}
	}
	require.Equal(t, http.StatusOK, register(count).Status)
	s.Close()
	s.ids.clear()
	require.Zero(t, account.Used())
}

func TestStateAboveTheMemoryLimitIsStillServed(t *testing.T) {
	log := new(memlog.Log[coordinator.ProducerRules])
	const spaced = `{"schema":"{ \"type\": \"fixed\", \"name\": \"F\", \"size\": 1 }"}`
	require.Equal(t, http.StatusOK,
		send(startService(t, log, 0), http.MethodPost, "/subjects/s/versions", spaced).Status)
	s := startService(t, log, 128<<20)
	s.o.Memory.Account(membudget.Schemas).Add(128 << 20)
	require.Equal(t, http.StatusOK, send(s, http.MethodPost, "/subjects/s/versions", spaced).Status)
	require.Equal(t, http.StatusInternalServerError, send(s, http.MethodPost, "/subjects/t/versions", spaced).Status)
}

func TestListsWaitForMemoryBeforeTheyAreCollected(t *testing.T) {
	s := startService(t, new(memlog.Log[coordinator.ProducerRules]), 0)
	send(s, http.MethodPost, "/subjects/s/versions", `{"schema":"\"int\""}`)
	require.NoError(t, s.lists.acquireNow(s.lists.limit))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	resp := s.Serve(ctx, &registryspec.Request{Method: http.MethodGet, URI: "/subjects", Principal: "User:test"})
	require.Contains(t, string(resp.Body), "busy")
	require.Equal(t, http.StatusOK, send(s, http.MethodGet, "/schemas/ids/1", "").Status)
}

func TestConversionForOldClientNeedsResponseMemory(t *testing.T) {
	s := startService(t, new(memlog.Log[coordinator.ProducerRules]), 0)
	handler := s.Handler(func(*http.Request) (security.Client, error) {
		return security.Client{Principal: "User:test"}, nil
	})
	schema := fmt.Sprintf(`{"type":"fixed","name":"F","size":1,"doc":%q}`, strings.Repeat("x", smallBodyBytes))
	register := func() string {
		w, body := httptest.NewRecorder(), strings.NewReader(fmt.Sprintf(`{"schema":%q}`, schema))
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/subjects/s/versions", body))
		return w.Body.String()
	}
	require.JSONEq(t, `{"id":1}`, register())
	require.NoError(t, s.responses.acquireNow(s.responses.limit))
	require.Contains(t, register(), "busy", "the response is large only before its conversion")
}

func TestCopyReportsAbsenceOnlyOnceItHasCaughtUp(t *testing.T) {
	s := startService(t, new(memlog.Log[coordinator.ProducerRules]), 0)
	current, _ := s.shards.ForPartition(0)
	copied := &Service{o: s.o}
	l := &leadership{service: copied, topicID: current.topicID, mirror: mirrorspec.Topic{State: mirrorspec.Mirroring}}
	for sourceEnd, want := range map[int64][2]int{-1: {500, 200}, 5: {404, 200}, 6: {500, 500}} {
		copied.o.MirrorStatus = func() mirrorspec.Status {
			partitions := []mirrorspec.PartitionStatus{{SourceHighWatermark: sourceEnd, CopiedOffset: 5}}
			return mirrorspec.Status{Topics: []mirrorspec.TopicStatus{{Topic: topics.Schemas, Partitions: partitions}}}
		}
		require.Equal(t, want, [2]int{
			l.confirmAbsence(&route{}, &registryspec.Response{Status: http.StatusNotFound}).Status,
			l.confirmAbsence(&route{isList: true}, &registryspec.Response{Status: http.StatusOK}).Status,
		})
	}
}

func TestMemoryGateWaitsForOtherHolders(t *testing.T) {
	g := &memoryGate{limit: 10}
	require.NoError(t, g.acquire(t.Context(), 20), "a single holder may exceed the limit")
	require.True(t, hasCode(g.acquireNow(1), codeTimeout))
	time.AfterFunc(time.Millisecond, func() { g.release(20) })
	require.NoError(t, g.acquire(t.Context(), 6))
	require.NoError(t, g.acquireNow(4))
}

func FuzzRequests(f *testing.F) {
	for _, seed := range [][3]string{
		{"POST", "/subjects/s/versions?normalize=true",
			`{"schema":"\"int\"","metadata":{"a":[null]},"id":3,"version":2}`},
		{"POST", "/subjects/t/versions", `{"schema":"\"R\"","references":[{"name":"R","subject":"s","version":-1}]}`},
		{"POST", "/contexts/.x/subjects/s/versions", `{"schemaType":"PROTOBUF","schema":"message M {}"}`},
		{"POST", "/compatibility/subjects/s/versions/1?verbose=true", `{"schemaType":"JSON","schema":"{}"}`},
		{"PUT", "/config/:.x:s", `{"alias":":.:s"}`}, {"PUT", "/mode/s?force=true", `{"mode":"IMPORT"}`},
		{"GET", "/schemas?offset=-1&limit=99999999999&format=resolved", ""},
		{"DELETE", "/subjects/s/versions/latest", ""},
	} {
		f.Add(seed[0], seed[1], seed[2])
	}
	f.Fuzz(func(t *testing.T, method, uri, body string) {
		log := new(memlog.Log[coordinator.ProducerRules])
		s := startService(t, log, 0)
		send(s, http.MethodPost, "/subjects/s/versions",
			`{"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[]}"}`)
		for range 2 {
			resp := send(s, method, uri, body)
			require.Less(t, resp.Status, http.StatusInternalServerError, "%s", resp.Body)
		}
		const list = "/schemas?deleted=true"
		require.Equal(t, send(s, http.MethodGet, list, ""), send(startService(t, log, 0), http.MethodGet, list, ""))
	})
}

func FuzzReplay(f *testing.F) {
	r := sampleRecord(1)
	f.Add(r.Key, r.Value)
	f.Add([]byte(`{"keytype":"SCHEMA","subject":"s","version":1,"seq":5}`),
		[]byte(`{"id":1,"schema":"x","references":[{"subject":"s","version":1},{"subject":"s","version":1}],"x":1}`))
	f.Add([]byte(`{"keytype":"CONFIG"}`), []byte(`null`))
	f.Add([]byte(`{"keytype":"CLEAR_SUBJECT"}`), []byte(`{}`))
	f.Add([]byte(`{"keytype":"NOOP","subject":"minikafka.highest.id:"}`), []byte(`{"highestId":-1}`))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		l := newMemoryLog(logOrigin{topicID: "t"})
		l.add(t, "s", "x")
		l.append(slices.Repeat([]coordinator.Record{{Key: key, Value: value}}, 2))
		for _, v := range l.subjects["s"] {
			_, _ = l.resolveSource("s", &v.schema.schemaBody)
		}
		for _, subject := range slices.Sorted(maps.Keys(l.subjects)) {
			l.append(l.purgeRecords(l.subjects[subject]))
		}
		require.Zero(t, l.versionCount)
		require.Empty(t, l.referrers)
	})
}

func TestLeaderThatCannotRunTheRegistryIsNamed(t *testing.T) {
	id := metadata.UUID{1}
	image, _, err := metadata.Apply(metadata.Empty("cluster"), []metadata.Record{
		&metadata.RegisterBrokerRecord{BrokerID: 7},
		&metadata.TopicRecord{Name: topics.Schemas, TopicID: id},
		&metadata.PartitionRecord{TopicID: id, Replicas: []int32{7}, ISR: []int32{7}, Leader: 7},
	}, metadata.Position{})
	require.NoError(t, err)
	_, err = findLeader(image)
	require.True(t, hasCode(err, codeNoLeader))
	require.ErrorContains(t, err, "broker 7, which cannot run the schema registry")
}

// exportRecords returns records that recreate the versions, configs and modes.
func (m *Machine) exportRecords() (records []coordinator.Record) {
	for _, subject := range slices.Sorted(maps.Keys(m.subjects)) {
		for _, v := range m.subjects[subject] {
			records = append(records, v.record())
		}
	}
	for _, scope := range slices.Sorted(maps.Keys(m.configs)) {
		records = append(records, configRecord(scope, m.configs[scope].fields))
	}
	for _, scope := range slices.Sorted(maps.Keys(m.modes)) {
		records = append(records, modeRecord(scope, m.modes[scope]))
	}
	return records
}
