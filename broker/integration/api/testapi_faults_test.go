package api

import (
	"cmp"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

func callFaultsAPI(t *testing.T, b *broker.Broker, method, body string) (status int, response string) {
	t.Helper()
	return callTestAPI(t, b, method, "/faults", body)
}

// callTestAPI sends an HTTP request with a body and returns the response's status and body.
func callTestAPI(t *testing.T, b *broker.Broker, method, path, body string) (status int, response string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+b.HTTPAddress()+path, strings.NewReader(body))
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

// Runs the curl examples in docs/guides/testing-failures.md, with a producer and a consumer group
// that trigger the faults.
func TestFaultInjectionGuideCurlExamples(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, "minikafka.http.listeners=127.0.0.1:0", enableTestAPI)
	// Refresh metadata promptly after errors.
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.MetadataMinAge(10*time.Millisecond))
	require.NoError(t, err)
	t.Cleanup(producer.Close)
	testclient.CreateTopic(t, producer, "orders", 1)
	doc, err := os.ReadFile("../../../docs/guides/testing-failures.md")
	require.NoError(t, err)
	// The last group is the output, if the guide shows it.
	examples := regexp.MustCompile(`(?m)^curl -s (?:-X (\w+) )?(?:-d '(.*)' )?http://127.0.0.1:8079(/[\w/]+)\n`+
		"(?:```\n\n```text\n(.*\n))?").FindAllStringSubmatch(string(doc), -1)
	require.Len(t, examples, 10)
	clock := regexp.MustCompile(`"now":"[-\dT:.]+Z"`)
	for _, e := range examples {
		method, want := cmp.Or(e[1], http.MethodGet), e[4]
		switch {
		case method == http.MethodDelete && e[3] == "/faults":
			_, remaining := callFaultsAPI(t, b.Broker, http.MethodGet, "")
			require.Equal(t, 4, strings.Count(remaining, `"id"`))
		case method == http.MethodDelete:
			requireClientsSurviveFaults(t, b, producer)
		case e[2] != "":
			method = http.MethodPost
		case method == http.MethodGet:
			require.NoError(t,
				producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("first")}).FirstErr())
		}
		status, response := callTestAPI(t, b.Broker, method, e[3], e[2])
		require.Less(t, status, http.StatusMultipleChoices, "%s: %s", e[0], response)
		if want != "" {
			require.Equal(t, clock.ReplaceAllString(want, "now"), clock.ReplaceAllString(response, "now"), e[0])
		}
	}
	_, response := callFaultsAPI(t, b.Broker, http.MethodGet, "")
	require.Equal(t, "[]\n", response)
}

// requireClientsSurviveFaults triggers the documented faults and checks that no record is lost or
// duplicated.
func requireClientsSurviveFaults(t *testing.T, b *testcluster.Broker, producer *kgo.Client) {
	t.Helper()
	require.NoError(t,
		producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("second")}).FirstErr())
	consumer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ClientID("billing-1"), kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.MetadataMinAge(10*time.Millisecond))
	require.NoError(t, err)
	defer consumer.Close()
	var values []string
	for len(values) < 2 {
		fetches := consumer.PollFetches(t.Context())
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	require.Equal(t, []string{"first", "second"}, values)
	_, response := callFaultsAPI(t, b.Broker, http.MethodGet, "")
	for _, fired := range []string{
		`"disconnect":"after","times":1,"fired":1`, `"leader":2,"times":1,"fired":1`, `"times":2,"fired":2`,
	} {
		require.Contains(t, response, fired)
	}
}

func TestFaultMatchingAndValidation(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, "minikafka.http.listeners=127.0.0.1:0", enableTestAPI)
	c := testclient.New(t, b.Addr)
	testclient.CreateTopic(t, c, "slow", 1)
	testclient.CreateTopic(t, c, "other", 1)
	_, response := callFaultsAPI(t, b.Broker, http.MethodPost, `{"api":"Produce","topic":"slow","delayMs":300}`)
	require.Contains(t, response, `"id":1`)
	testclient.ProduceRange(t, c, "other", 0, 1)
	_, response = callFaultsAPI(t, b.Broker, http.MethodGet, "")
	require.Contains(t, response, `"fired":0`)
	started := time.Now()
	testclient.ProduceRange(t, c, "slow", 0, 1)
	require.GreaterOrEqual(t, time.Since(started), 300*time.Millisecond)

	for _, bad := range []string{
		`{"api":"Prodoose","error":"NOT_COORDINATOR"}`, `{"error":"NONE"}`, `{"error":"OH_DEAR"}`,
		`{"disconnect":"never"}`, `{"api":"Fetch","leader":1}`,
		`{"delayMs":1,"after":true}`, `{"delayMs":1,"seed":7}`, `{"delayMs":1,"partition":-1}`,
		`{"api":"Fetch"}`, `{"delayMs":1,"probability":2}`, `{"delayMs":1,"often":2}`, `{`,
	} {
		status, response := callFaultsAPI(t, b.Broker, http.MethodPost, bad)
		require.Equal(t, http.StatusBadRequest, status, "%s: %s", bad, response)
	}
}
