//go:build helm

package helm

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The test binary is also the client program in a container.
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
	return http.ListenAndServe(":8000", nil)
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
		case <-time.After(50 * time.Millisecond):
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

// clientPair holds a client in another namespace, and one outside Kubernetes.
type clientPair [2]*pod

// startClients starts both clients. They use TLS and SASL if the cluster has credentials.
func (c *cluster) startClients(externalBootstrap string) clientPair {
	binary, err := os.Executable()
	require.NoError(c.t, err)
	bootstraps := [2]string{clusterName + "." + namespace + ".svc:9092", externalBootstrap}
	var clients clientPair
	for i, kind := range []string{"internal", "external"} {
		p := &pod{name: kind + "-client", namespace: "apps", subdomain: "clients", isExternal: kind == "external"}
		p.spec.Containers = []container{{
			Command:      []string{"/client"},
			VolumeMounts: []volumeMount{{Name: "client", MountPath: "/client", ReadOnly: true}},
			Env: []envVar{
				{Name: "CLIENT_BOOTSTRAP", Value: bootstraps[i]},
				{Name: "CLIENT_TOPIC", Value: "shop." + kind},
				{Name: "CLIENT_CA", Value: c.secrets["credentials"]["ca.pem"]},
				{Name: "CLIENT_PASSWORD", Value: c.secrets["passwords"]["app"]},
			},
		}}
		c.preparePod(c.t, p)
		c.startContainer(c.t, p, map[string]string{"client": binary})
		clients[i] = p
	}
	clients.awaitProgress(c.t)
	return clients
}

// requestCount returns the number with which the client program responds, or 0 if it does not.
func requestCount(t *testing.T, p *pod, path string) int {
	require.True(t, p.running(), "%s has exited", p.name)
	client := http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + p.ip + ":8000" + path)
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
		want := requestCount(t, p, "/progress") + 20
		await(t, "the progress of "+p.name, func() bool { return requestCount(t, p, "/progress") >= want })
	}
}

// requireNoLoss stops the producers, and returns the number of records of the first.
func (clients clientPair) requireNoLoss(t *testing.T) int {
	t.Helper()
	clients.awaitProgress(t)
	var counts []int
	for _, p := range clients {
		count := requestCount(t, p, "/verify")
		require.Positive(t, count, "%s has not consumed all acknowledged records", p.name)
		t.Logf("%s consumed all %d acknowledged records", p.name, count)
		counts = append(counts, count)
	}
	return counts[0]
}
