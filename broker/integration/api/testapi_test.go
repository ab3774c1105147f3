package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/broker"
	"minikafka/internal/testutil/testclient"
)

const enableTestAPI = "minikafka.http.test.api.enable=true"

func TestClockEndpointAdvancesBrokerTime(t *testing.T) {
	t.Parallel()
	b := startHTTPBroker(t, broker.Options{}, "minikafka.http.listeners=127.0.0.1:0", enableTestAPI)
	c := testclient.New(t, b.Endpoints()[0].Address())
	testclient.CreateTopic(t, c, "t", 1)
	testclient.ProduceRange(t, c, "t", 0, 1)
	status, response := callTestAPI(t, b, http.MethodGet, "/clock", "")
	require.Equal(t, http.StatusOK, status)
	require.Contains(t, response, `{"aheadMs":0,"now":"`+time.Now().UTC().Format("2006-01-02T"))
	status, response = callTestAPI(t, b, http.MethodPost, "/clock", `{"advanceMs":691200000}`)
	require.Equal(t, http.StatusOK, status)
	require.Contains(t, response,
		`{"aheadMs":691200000,"now":"`+time.Now().Add(8*24*time.Hour).UTC().Format("2006-01-02T"))
	require.Eventually(t, func() bool {
		starts, err := kadm.NewClient(c).ListStartOffsets(t.Context(), "t")
		require.NoError(t, err)
		at, _ := starts.Lookup("t", 0)
		return at.Offset == 1
	}, 30*time.Second, 10*time.Millisecond, "retention must delete the eight-day-old record")
	for _, bad := range []string{
		`{"advanceMs":0}`, `{"advanceMs":-1}`, `{"advanceMs":99999999999999}`, `{"advance":"8d"}`, ``,
	} {
		status, response = callTestAPI(t, b, http.MethodPost, "/clock", bad)
		require.Equal(t, http.StatusBadRequest, status, "%s: %s", bad, response)
	}
	status, _ = callTestAPI(t, b, http.MethodDelete, "/clock", "")
	require.Equal(t, http.StatusMethodNotAllowed, status)
}

func TestResetEndpointRemovesFaultsAndRecreatesInitialTopics(t *testing.T) {
	t.Parallel()
	initial := broker.Topic{Name: "initial", Partitions: 2, Replicas: 1}
	b := startHTTPBroker(t, broker.Options{Topics: []broker.Topic{initial}},
		"minikafka.http.listeners=127.0.0.1:0", enableTestAPI)
	client := testclient.New(t, b.Endpoints()[0].Address())
	testclient.CreateTopic(t, client, "created", 1)
	_, err := kadm.NewClient(client).DeleteTopic(t.Context(), "initial")
	require.NoError(t, err)
	mustPost(t, b, "/faults", `{"api":"Metadata","disconnect":"before"}`)

	mustPost(t, b, "/reset", "")
	partitions := testclient.PartitionCounts(t, testclient.New(t, b.Endpoints()[0].Address()))
	require.Equal(t, map[string]int{"initial": 2, "created": 1}, partitions)
}

func TestTestAPIIsDisabledByDefault(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, "minikafka.http.listeners=127.0.0.1:0")
	c := testclient.New(t, b.Addr)
	testclient.CreateTopic(t, c, "t", 1)
	for _, path := range []string{"/faults", "/clock", "/reset", "/findings"} {
		for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodDelete} {
			status, response := callTestAPI(t, b.Broker, method, path, `{"disconnect":"before","advanceMs":1}`)
			require.Equal(t, http.StatusForbidden, status)
			require.Contains(t, response, enableTestAPI)
		}
	}
	require.Zero(t, time.Until(b.Clock().Now()).Truncate(time.Second))
	testclient.ProduceRange(t, c, "t", 0, 1)
}

func TestResetEndpointExplainsItsTimeout(t *testing.T) {
	t.Parallel()
	kit := new(broker.TestKit)
	b := startHTTPBroker(t, broker.Options{TestKit: kit})
	require.NoError(t, b.Stop(t.Context()))

	response := httptest.NewRecorder()
	kit.Handler().ServeHTTP(response,
		httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/reset", strings.NewReader(`{"timeoutMs":100}`)))
	require.Equal(t, http.StatusGatewayTimeout, response.Code)
	require.NotContains(t, response.Body.String(), "after 1m", "timeoutMs must apply")
}

func TestNodeActionOnOwnHTTPPortNamesControlPort(t *testing.T) {
	t.Parallel()
	b := startHTTPBroker(t, broker.Options{}, "minikafka.http.listeners=127.0.0.1:0", enableTestAPI)
	status, response := callTestAPI(t, b, http.MethodPost, "/nodes/1/stop", "")
	require.Equal(t, http.StatusConflict, status)
	require.Contains(t, response, "use the control port of minikafka dev")
}

func mustPost(t *testing.T, b *broker.Broker, path, body string) string {
	t.Helper()
	status, response := callTestAPI(t, b, http.MethodPost, path, body)
	require.Less(t, status, 300, response)
	return response
}
