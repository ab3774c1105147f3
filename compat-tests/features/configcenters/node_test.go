package configcenters

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/compat-tests/harness/brokerproc"
)

const adminPassword = "admin-password-91c4"

// identity is a key with a certificate from its own CA, in PEM format.
type identity struct{ ca, key, chain string }

func newIdentity(t *testing.T) identity {
	ca, keystore, err := brokerproc.WriteCertificates(t.TempDir())
	check(t, err)
	key, chain := pem.Decode([]byte(readFile(t, keystore)))
	return identity{readFile(t, ca), string(pem.EncodeToMemory(key)), string(chain)}
}

// node is a broker with TLS, SASL and ACLs that reads its secrets and limits from the document
// "broker" of a store.
type node struct {
	*brokerproc.Broker
	t           *testing.T
	store       *store
	httpAddress string
	old, next   identity
	document    map[string]string // The last valid document.
	output      strings.Builder   // Responses and CLI output, which are searched for secrets.

	client *kgo.Client
	dials  atomic.Int32
}

// newNode configures a broker without starting it or writing the document.
func newNode(t *testing.T, s *store) *node {
	n := &node{t: t, store: s, old: newIdentity(t), next: newIdentity(t)}
	n.Broker = brokerproc.NewCluster(t, brokerproc.CombinedNodes(brokerproc.MiniKafka, 1)).Nodes[0]
	writeFile(t, filepath.Join(n.Dir, "broker.log"), "") // awaitLog reads it before the first start.
	n.TLS = trusting(n.old.ca + n.next.ca)
	n.httpAddress, _ = freeAddr(t)
	n.document = map[string]string{
		"limit":    "100000",
		"rack":     "a",
		"password": adminPassword,
		"key":      n.old.key,
		"chain":    n.old.chain,
		"ca":       n.old.ca,
	}
	ref := func(key string) string { return s.reference("broker", key) }
	check(t, n.Configure(append(s.declaration(),
		"listeners=SASL_SSL://"+n.Addr+",CONTROLLER://"+n.ControllerAddr, "advertised.listeners=SASL_SSL://"+n.Addr,
		"listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SSL",
		"listener.name.controller.ssl.client.auth=required",
		"inter.broker.listener.name=SASL_SSL", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		fmt.Sprintf(
			`listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required username="admin" password="%s" user_admin="%[1]s";`,
			ref("password")),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:admin;User:CN=node",
		"ssl.keystore.type=PEM", "ssl.keystore.key="+ref("key"), "ssl.keystore.certificate.chain="+ref("chain"),
		"ssl.truststore.type=PEM", "ssl.truststore.certificates="+ref("ca"),
		"message.max.bytes="+ref("limit"), "broker.rack="+ref("rack"),
		"minikafka.config.reload.ms="+strconv.Itoa(int(reloadInterval.Milliseconds())),
		"minikafka.http.listeners="+n.httpAddress,
	)...))
	return n
}

// connect creates a client that counts its connections, and the topic "t".
func (n *node) connect() {
	var err error
	n.client, err = kgo.NewClient(kgo.SeedBrokers(n.Addr),
		kgo.SASL(plain.Auth{User: "admin", Pass: adminPassword}.AsMechanism()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableIdempotentWrite(), kgo.AllowAutoTopicCreation(),
		kgo.ConnIdleTimeout(5*waitTimeout), kgo.RequestTimeoutOverhead(waitTimeout),
		kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			n.dials.Add(1)
			return (&tls.Dialer{Config: n.TLS}).DialContext(ctx, network, address)
		}))
	check(n.t, err)
	n.t.Cleanup(n.client.Close)
	check(n.t, n.produce(1))
	n.describe()
}

func (n *node) produce(size int) error {
	return n.client.ProduceSync(n.t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, size)}).FirstErr()
}

// with returns the last valid document with the given key and value pairs.
func (n *node) with(pairs ...string) map[string]string {
	document := maps.Clone(n.document)
	for i := 0; i < len(pairs); i += 2 {
		document[pairs[i]] = pairs[i+1]
	}
	return document
}

// update writes a valid document and waits until the broker has applied it.
func (n *node) update(pairs ...string) {
	n.t.Helper()
	n.document = n.with(pairs...)
	n.awaitLog("applied changed values from config providers", func() { n.store.put("broker", n.document) })
}

// awaitLog runs action and waits for a new occurrence of text in the broker's log.
func (n *node) awaitLog(text string, action func()) {
	n.t.Helper()
	start := len(n.Log())
	action()
	await(n.t, func() error {
		if !strings.Contains(n.Log()[start:], text) {
			return fmt.Errorf("the log lacks %q", text)
		}
		return nil
	})
}

func describeBroker(t *testing.T, client kmsg.Requestor) (configs []kmsg.DescribeConfigsResponseResourceConfig) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms = true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		ResourceName: "1",
	}}
	resp, err := req.RequestWith(t.Context(), client)
	check(t, err)
	check(t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
	return resp.Resources[0].Configs
}

// describe returns the broker's visible configs.
func (n *node) describe() map[string]string {
	values := map[string]string{}
	for _, c := range describeBroker(n.t, n.client.Broker(1)) {
		if c.Value != nil {
			values[c.Name] = *c.Value
		}
		for _, synonym := range c.ConfigSynonyms {
			if synonym.Value != nil {
				n.output.WriteString(*synonym.Value)
			}
		}
	}
	fmt.Fprint(&n.output, values)
	return values
}

// awaitMetric waits until the named series has the given value.
func (n *node) awaitMetric(series string, value int) {
	n.t.Helper()
	await(n.t, func() error {
		resp, err := http.Get("http://" + n.httpAddress + "/metrics") //nolint:noctx // The test has its own timeout.
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		n.output.Write(text)
		if line := fmt.Sprintf("\n%s %d\n", series, value); !strings.Contains(string(text), line) {
			return errors.Join(err, fmt.Errorf("/metrics lacks %q", line))
		}
		return nil
	})
}

// requireServing checks that the broker presents id's certificate and has the last valid limit.
func (n *node) requireServing(id identity) {
	n.t.Helper()
	conn, err := (&tls.Dialer{Config: trusting(id.ca)}).DialContext(n.t.Context(), "tcp", n.Addr)
	check(n.t, err)
	_ = conn.Close()
	check(n.t, n.produce(1))
	if got := n.describe()["message.max.bytes"]; got != n.document["limit"] {
		n.t.Fatalf("message.max.bytes is %s, want %s", got, n.document["limit"])
	}
}

// runCLI runs minikafka with client properties that declare the providers in declaration and take
// the password from the reference password.
func (n *node) runCLI(declaration []string, password string, args ...string) (string, error) {
	binary, err := brokerproc.Binary()
	check(n.t, err)
	dir := n.t.TempDir()
	properties := append([]string{
		"security.protocol=SASL_SSL", "sasl.mechanism=PLAIN",
		`sasl.jaas.config=PlainLoginModule required username="admin" password="` + password + `";`,
		"ssl.truststore.type=PEM",
		"ssl.truststore.location=" + writeFile(n.t, filepath.Join(dir, "ca.pem"), n.old.ca+n.next.ca),
	}, declaration...)
	file := writeFile(n.t, filepath.Join(dir, "client.properties"), strings.Join(properties, "\n"))
	out, err := exec.Command(binary, append(args, "--bootstrap-server", n.Addr, "--command-config", file)...).
		CombinedOutput()
	n.output.Write(out)
	return string(out), err
}

// requireNoSecrets searches the log, the responses and the data directory.
func (n *node) requireNoSecrets(secrets ...string) {
	n.t.Helper()
	texts := map[string]string{"responses": n.output.String()}
	check(n.t, filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			texts[path] = readFile(n.t, path)
		}
		return err
	}))
	secrets = append(secrets, adminPassword, n.store.credential, strings.Split(n.old.key, "\n")[2],
		strings.Split(n.next.key, "\n")[2])
	for name, text := range texts {
		for _, secret := range secrets {
			if secret != "" && strings.Contains(text, secret) {
				n.t.Errorf("%s contains the secret %q", name, secret)
			}
		}
	}
}
