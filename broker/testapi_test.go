package broker_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker"
	"minikafka/brokertest"
)

const forTests = "minikafka.http.faults=true"

func TestTimePassesWhenATestSaysSo(t *testing.T) {
	b := startHTTP(t, broker.Options{}, "minikafka.http.listeners=127.0.0.1:0", forTests)
	c := client(t, b.Endpoints()[0].Address())
	createTopic(t, c, "t", 1)
	produceAll(t, c, "t", 0, 1)
	status, answer := askForTests(t, b, http.MethodGet, "/clock", "")
	require.Equal(t, http.StatusOK, status)
	require.Contains(t, answer, `{"aheadMs":0,"now":"`+time.Now().UTC().Format("2006-01-02T"))
	status, answer = askForTests(t, b, http.MethodPost, "/clock", `{"advanceMs":691200000}`)
	require.Equal(t, http.StatusOK, status)
	require.Contains(t, answer, `{"aheadMs":691200000,"now":"`+time.Now().Add(8*24*time.Hour).UTC().Format("2006-01-02T"))
	require.Eventually(t, func() bool {
		starts, err := kadm.NewClient(c).ListStartOffsets(t.Context(), "t")
		require.NoError(t, err)
		at, _ := starts.Lookup("t", 0)
		return at.Offset == 1
	}, 30*time.Second, 10*time.Millisecond, "a record of eight days ago")
	for _, bad := range []string{`{"advanceMs":0}`, `{"advanceMs":-1}`, `{"advanceMs":99999999999999}`, `{"advance":"8d"}`, ``} {
		status, answer = askForTests(t, b, http.MethodPost, "/clock", bad)
		require.Equal(t, http.StatusBadRequest, status, "%s: %s", bad, answer)
	}
	status, _ = askForTests(t, b, http.MethodDelete, "/clock", "")
	require.Equal(t, http.StatusMethodNotAllowed, status)
}

func TestABrokerIsAsNewAfterAReset(t *testing.T) {
	b := startHTTP(t, broker.Options{Topics: []broker.Topic{{Name: "of-the-start", Partitions: 2, Replicas: 1}}}, "minikafka.http.listeners=127.0.0.1:0", forTests)
	addr := b.Endpoints()[0].Address()
	for round := range 3 { // each test finds what the first one found
		require.Equal(t, map[string]int{"of-the-start": 2}, topicsOf(t, client(t, addr))) // a group's client makes __consumer_offsets
		c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t", "of-the-start"),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.MetadataMinAge(10*time.Millisecond))
		require.NoError(t, err)
		createTopic(t, c, "t", 1)
		for _, topic := range []string{"t", "of-the-start"} {
			require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("v")}).FirstErr())
		}
		for read := 0; read < 2; {
			fetches := c.PollFetches(t.Context())
			require.NoError(t, fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) {
				require.Zero(t, r.Offset)
				read++
			})
		}
		require.NoError(t, c.CommitUncommittedOffsets(t.Context()))
		c.Close()
		_, answer := askForTests(t, b, http.MethodPost, "/faults", `{"api":"Metadata","cut":"before"}`)
		require.Contains(t, answer, `"cut"`)
		began := time.Now()
		status, answer := askForTests(t, b, http.MethodPost, "/reset", "")
		require.Equal(t, http.StatusNoContent, status, answer)
		t.Logf("round %d: reset in %s", round, time.Since(began))
		groups, err := kadm.NewClient(client(t, addr)).ListGroups(t.Context())
		require.NoError(t, err)
		require.Empty(t, groups)
	}
}

func TestNothingIsDoneForTestsUnlessItIsAllowed(t *testing.T) {
	b := brokertest.Start(t, "minikafka.http.listeners=127.0.0.1:0")
	c := client(t, b.Addr)
	createTopic(t, c, "t", 1)
	for _, path := range []string{"/faults", "/clock", "/reset", "/snapshot", "/restore"} {
		for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodDelete} {
			status, answer := askForTests(t, b.Broker, method, path, `{"cut":"before","advanceMs":1}`)
			require.Equal(t, http.StatusForbidden, status)
			require.Contains(t, answer, forTests)
		}
	}
	require.Zero(t, time.Until(b.Clock().Now()).Truncate(time.Second))
	produceAll(t, c, "t", 0, 1)
}
