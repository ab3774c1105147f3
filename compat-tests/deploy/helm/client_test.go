package helm

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The test binary is also the client program.
func TestMain(m *testing.M) {
	if os.Getenv("CLIENT_BOOTSTRAP") != "" {
		log.Fatal(runClientProgram())
	}
	os.Exit(m.Run())
}

// runClientProgram produces consecutive numbers, and consumes them in a group. It serves /progress,
// which returns the number of consumed records, and /verify, which stops the producer and checks that
// both the group and a new one receive every acknowledged record. It exits on any client error.
func runClientProgram() error {
	topic := os.Getenv("CLIENT_TOPIC")
	options := []kgo.Opt{
		kgo.SeedBrokers(os.Getenv("CLIENT_BOOTSTRAP")), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.MetadataMinAge(pollInterval),
	}
	if ca := os.Getenv("CLIENT_CA"); ca != "" {
		options = append(options, kgo.DialTLSConfig(tlsConfig(ca, "")),
			kgo.SASL(scram.Auth{User: "app", Pass: os.Getenv("CLIENT_PASSWORD")}.AsSha512Mechanism()))
	}
	producer, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	stop, acknowledged := make(chan struct{}), make(chan int64)
	go func() { acknowledged <- produceUntil(producer, stop) }()
	live := startConsumer(options, topic, topic)
	http.HandleFunc("/progress", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, live.Load()) })
	http.HandleFunc("/verify", func(w http.ResponseWriter, _ *http.Request) {
		close(stop)
		count, replay := <-acknowledged, startConsumer(options, topic, topic+".replay")
		for live.Load() < count || replay.Load() < count {
			log.Printf("acknowledged %d, consumed %d, consumed again %d", count, live.Load(), replay.Load())
			time.Sleep(time.Second)
		}
		fmt.Fprint(w, count)
	})
	return http.ListenAndServe(os.Getenv("CLIENT_LISTEN"), nil)
}

func tlsConfig(ca, serverName string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca))
	return &tls.Config{RootCAs: roots, ServerName: serverName, MinVersion: tls.VersionTLS12}
}

// produceUntil returns the number of acknowledged records.
func produceUntil(client *kgo.Client, stop <-chan struct{}) (count int64) {
	for ; ; count++ {
		select {
		case <-stop:
			return count
		case <-time.After(100 * time.Millisecond):
		}
		record := kgo.StringRecord(strconv.FormatInt(count, 10))
		if err := client.ProduceSync(context.Background(), record).FirstErr(); err != nil {
			log.Fatalf("failed to produce record %d: %v", count, err)
		}
	}
}

// startConsumer returns a counter of the numbers from 0 that a group has consumed without a gap.
func startConsumer(options []kgo.Opt, topic, group string) *atomic.Int64 {
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group)}, options...)...)
	if err != nil {
		log.Fatal(err)
	}
	count, seen := new(atomic.Int64), map[string]bool{}
	go func() {
		for {
			fetches := client.PollFetches(context.Background())
			fetches.EachError(func(_ string, partition int32, err error) {
				if loss := new(kgo.ErrDataLoss); errors.As(err, &loss) {
					log.Fatal(err)
				}
				log.Printf("failed to fetch partition %d: %v", partition, err)
			})
			fetches.EachRecord(func(r *kgo.Record) { seen[string(r.Value)] = true })
			for seen[strconv.FormatInt(count.Load(), 10)] {
				count.Add(1)
			}
		}
	}()
	return count
}

// clientProgram is a running client program.
type clientProgram struct{ name, address string }

// clientPair holds a client in a pod of another namespace, and one outside Kubernetes.
type clientPair [2]clientProgram

var externalClientCount atomic.Int32

// startClients starts both clients. They use TLS and SASL if the cluster has credentials.
func (c *cluster) startClients(externalBootstrap string) clientPair {
	binary, err := os.Executable()
	require.NoError(c.t, err)
	environment := func(bootstrap, topic, address string) map[string]string {
		return map[string]string{
			"CLIENT_BOOTSTRAP": bootstrap, "CLIENT_TOPIC": topic, "CLIENT_LISTEN": address,
			"CLIENT_CA": c.secrets["credentials"]["ca.pem"], "CLIENT_PASSWORD": c.secrets["passwords"]["app"],
		}
	}
	address := fmt.Sprint("127.0.0.1:", 8000+externalClientCount.Add(1))
	external := exec.Command(binary)
	for name, value := range environment(externalBootstrap, "shop.external", address) {
		external.Env = append(external.Env, name+"="+value)
	}
	var log strings.Builder
	external.Stderr = &log
	c.t.Cleanup(func() { c.t.Logf("log of the external client:\n%s", &log) })
	startProcess(c.t, external)

	ip := c.startClientPod(binary, environment(c.serviceName()+":9092", "shop.internal", ":8000"))
	clients := clientPair{{"the internal client", ip + ":8000"}, {"the external client", address}}
	clients.awaitProgress(c.t)
	return clients
}

// startClientPod runs a program in the namespace default, and returns the pod's IP address.
func (c *cluster) startClientPod(binary string, environment map[string]string) string {
	var variables []map[string]string
	for name, value := range environment {
		variables = append(variables, map[string]string{"name": name, "value": value})
	}
	env, err := json.Marshal(variables)
	require.NoError(c.t, err)
	manifest := fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: client-of-%s}
spec:
  restartPolicy: Never
  volumes: [{name: client, hostPath: {path: %s}}]
  containers:
    - {name: client, image: %q, command: [/client], env: %s, volumeMounts: [{name: client, mountPath: /client}]}
`, c.namespace, binary, testImage, env)
	pipe(c.t, manifest, "create")
	c.t.Cleanup(func() {
		c.t.Logf("log of the internal client:\n%s", run(c.t, "kubectl", "logs", "client-of-"+c.namespace))
		pipe(c.t, manifest, "delete", "--now", "--wait=false")
	})
	return pipe(c.t, manifest, "wait", "--for=condition=Ready", "--timeout", waitTimeout.String(),
		"--output=jsonpath={.status.podIP}")
}

// requestCount returns the number with which the client program responds, or 0 if it does not.
func requestCount(p clientProgram, path string) int {
	client := http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + p.address + path)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	count, _ := strconv.Atoi(string(body))
	return count
}

// awaitProgress waits until each client has produced and consumed more records in every partition.
func (clients clientPair) awaitProgress(t *testing.T) {
	t.Helper()
	for _, p := range clients {
		want := requestCount(p, "/progress") + 20
		await(t, "the progress of "+p.name, func() bool { return requestCount(p, "/progress") >= want })
	}
}

// requireNoLoss stops the producers, and returns the number of records of the first.
func (clients clientPair) requireNoLoss(t *testing.T) int {
	t.Helper()
	clients.awaitProgress(t)
	var counts []int
	for _, p := range clients {
		count := requestCount(p, "/verify")
		require.Positive(t, count, "%s has not consumed all acknowledged records", p.name)
		t.Logf("%s consumed all %d acknowledged records", p.name, count)
		counts = append(counts, count)
	}
	return counts[0]
}
