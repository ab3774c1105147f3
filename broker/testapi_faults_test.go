package broker_test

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
	"minikafka/brokertest"
)

func askFaults(t *testing.T, b *broker.Broker, method, body string) (status int, answer string) {
	t.Helper()
	return askForTests(t, b, method, "/faults", body)
}

// askForTests sends a request with a body.
func askForTests(t *testing.T, b *broker.Broker, method, path, body string) (status int, answer string) {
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

// TestDocumentedFaultsHappen runs the curl lines of docs/guides/fault-injection.md, with a producer and a group that meet what they ask for.
func TestDocumentedFaultsHappen(t *testing.T) {
	b := brokertest.Start(t, "minikafka.http.listeners=127.0.0.1:0", forTests)
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.MetadataMinAge(10*time.Millisecond)) // it asks again at once
	require.NoError(t, err)
	t.Cleanup(producer.Close)
	createTopic(t, producer, "orders", 1)
	doc, err := os.ReadFile("../docs/guides/fault-injection.md")
	require.NoError(t, err)
	examples := regexp.MustCompile(`(?m)^\$ curl -s (?:-X (\w+) )?(?:-d '(.*)' )?http://127.0.0.1:8080(/\w+)\n(\W.*\n)`).FindAllStringSubmatch(string(doc), -1)
	require.Len(t, examples, 9)
	clock := regexp.MustCompile(`"now":"[-\dT:.]+Z"`)
	for _, e := range examples {
		method, want := cmp.Or(e[1], http.MethodGet), strings.TrimPrefix(e[4], "```\n")
		switch {
		case method == http.MethodDelete:
			rideOut(t, b, producer)
		case e[2] != "":
			method = http.MethodPost
		case method == http.MethodGet:
			require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("first")}).FirstErr())
		}
		_, answer := askForTests(t, b.Broker, method, e[3], e[2])
		require.Equal(t, clock.ReplaceAllString(want, "now"), clock.ReplaceAllString(answer, "now"), e[0])
	}
	_, answer := askFaults(t, b.Broker, http.MethodGet, "")
	require.Equal(t, "[]\n", answer)
}

// TestDocumentedTestsAreThoseThatRun: compat-tests/clients/langs runs them.
func TestDocumentedTestsAreThoseThatRun(t *testing.T) {
	doc, err := os.ReadFile("../docs/guides/fault-injection.md")
	require.NoError(t, err)
	indent := regexp.MustCompile(`(?m)^ +`)
	for language, name := range map[string]string{"python": "orders_test.py", "js": "orders.test.js", "java": "OrdersTest.java"} {
		program, err := os.ReadFile("../compat-tests/clients/langs/faults/" + name)
		require.NoError(t, err)
		examples := regexp.MustCompile("(?s)```"+language+"\n(.*?)\n```").FindAllStringSubmatch(string(doc), -1)
		require.NotEmpty(t, examples, language)
		for _, example := range examples {
			for part := range strings.SplitSeq(example[1], "\n\n") {
				require.Contains(t, indent.ReplaceAllString(string(program), ""), indent.ReplaceAllString(part, ""))
			}
		}
	}
}

// rideOut has clients meet all faults of the documentation: no record is lost, and none is there twice.
func rideOut(t *testing.T, b *brokertest.Broker, producer *kgo.Client) {
	t.Helper()
	require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("second")}).FirstErr())
	consumer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ClientID("billing-1"), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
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
	_, answer := askFaults(t, b.Broker, http.MethodGet, "")
	for _, fired := range []string{`"cut":"after","times":1,"fired":1`, `"leader":2,"times":1,"fired":1`, `"times":2,"fired":2`} {
		require.Contains(t, answer, fired)
	}
}

func TestFaultsHitWhatTheyName(t *testing.T) {
	b := brokertest.Start(t, "minikafka.http.listeners=127.0.0.1:0", forTests)
	c := client(t, b.Addr)
	createTopic(t, c, "slow", 1)
	createTopic(t, c, "other", 1)
	_, answer := askFaults(t, b.Broker, http.MethodPost, `{"api":"Produce","topic":"slow","delayMs":300}`)
	require.Contains(t, answer, `"id":1`)
	produceAll(t, c, "other", 0, 1)
	_, answer = askFaults(t, b.Broker, http.MethodGet, "")
	require.Contains(t, answer, `"fired":0`)
	begun := time.Now()
	produceAll(t, c, "slow", 0, 1)
	require.GreaterOrEqual(t, time.Since(begun), 300*time.Millisecond)

	for _, bad := range []string{
		`{"api":"Prodoose","error":"NOT_COORDINATOR"}`, `{"error":"NONE"}`, `{"error":"OH_DEAR"}`, `{"cut":"never"}`, `{"api":"Fetch","leader":1}`,
		`{"api":"Fetch"}`, `{"delayMs":1,"chance":2}`, `{"delayMs":1,"often":2}`, `{`,
	} {
		status, answer := askFaults(t, b.Broker, http.MethodPost, bad)
		require.Equal(t, http.StatusBadRequest, status, "%s: %s", bad, answer)
	}
}
