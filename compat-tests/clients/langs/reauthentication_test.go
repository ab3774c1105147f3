package langs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// authArgs returns the arguments that make a worker authenticate with each of methods.
func (c clientProgram) authArgs(
	b *brokerproc.SecuredBroker, password string, methods ...brokerproc.AuthMethod,
) []string {
	var list []string
	for _, w := range methods {
		list = append(list, w.Mechanism+"@"+w.Protocol+"@"+w.Addr)
	}
	return []string{
		"auth=" + strings.Join(list, ","), "client=" + c.name, "ca=" + b.CA, "user=" + brokerproc.User,
		"password=" + password,
		"token=" + brokerproc.UnsignedJWT(), "bootstrap=" + b.SASLSSLAddr,
	}
}

// franzAuthOpts returns the franz-go options for authenticating with method.
func franzAuthOpts(t *testing.T, b *brokerproc.SecuredBroker, method brokerproc.AuthMethod) []kgo.Opt {
	t.Helper()
	var m sasl.Mechanism
	switch auth := (scram.Auth{User: brokerproc.User, Pass: brokerproc.Password}); method.Mechanism {
	case "PLAIN":
		m = plain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism()
	case "SCRAM-SHA-256":
		m = auth.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		m = auth.AsSha512Mechanism()
	default:
		m = oauth.Auth{Token: brokerproc.UnsignedJWT()}.AsMechanism()
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(method.Addr), kgo.SASL(m), kgo.ClientID("franz-go " + method.Mechanism + "@" + method.Protocol),
	}
	if method.Protocol == "SASL_SSL" {
		caPEM, err := os.ReadFile(b.CA)
		require.NoError(t, err)
		trusted := x509.NewCertPool()
		require.True(t, trusted.AppendCertsFromPEM(caPEM))
		opts = append(opts, kgo.DialTLSConfig(&tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS12}))
	}
	return opts
}

// SASL sessions expire after three seconds. Whether a client reauthenticates or reconnects, the
// application must produce and consume every record once, in order and without errors. All
// mechanisms are tested with and without TLS.
//
// The test is not parallel, and tests one library at a time. Eighty clients that authenticate every
// three seconds saturate two CPUs, and a JVM that starts among them makes no progress for minutes.
func TestReauthenticationUnderLoad(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	b := brokerproc.StartSecured(t, "connections.max.reauth.ms=3000", "group.initial.rebalance.delay.ms=1000")
	cl := newFranzClient(t, b.Addr)
	for _, c := range []clientProgram{{name: "franz-go"}, java, confluent, kafkaPython, kafkajs} {
		t.Run(c.name, func(t *testing.T) {
			w := &clientSet{
				name:          c.name,
				topic:         "renewal-" + c.name,
				nonIdempotent: c.name == confluent.name || c.name == kafkajs.name,
			}
			createTopic(t, cl, w.topic, clientSetPartitions)
			w.consumers = []*worker{startAuthenticatedWorker(t, b, c, w.topic, "read")}
			w.awaitMembers(t, kadm.NewClient(cl), len(b.AuthMethods()))
			w.producer = startAuthenticatedWorker(t, b, c, w.topic, "write")
			w.awaitProgress(t, "before session expiry")
			before := w.openSockets(t)
			time.Sleep(7 * time.Second)
			w.awaitProgress(t, "after two session lifetimes")
			now, reused := w.openSockets(t), 0
			for socket := range before {
				if now[socket] {
					reused++
				}
			}
			expired := regexp.MustCompile(`SASL session expired.* clientId="`+w.name+" ").FindAllString(b.Log(), -1)
			t.Logf("%d of %d sockets survived two session lifetimes; %d connections closed on session expiry",
				reused, len(before), len(expired))
			w.drain(t, []string{b.Addr})
			w.verifyAndStopConsumers(t)
		})
	}
}

// startAuthenticatedWorker starts a worker with one client per authentication method.
func startAuthenticatedWorker(t *testing.T, b *brokerproc.SecuredBroker, c clientProgram, topic, role string) *worker {
	t.Helper()
	if c.command != nil {
		return c.startWorker(t, c.name+" "+role, role, append(c.authArgs(b, brokerproc.Password, b.AuthMethods()...),
			"topic="+topic, "group="+topic, "partitions="+strconv.Itoa(clientSetPartitions))...)
	}
	var clientOpts [][]kgo.Opt
	for _, method := range b.AuthMethods() {
		clientOpts = append(clientOpts, franzAuthOpts(t, b, method))
	}
	return startFranzWorker(t, topic, role, clientOpts...)
}

// openSockets returns the sockets that the producer and consumer processes have open.
func (w *clientSet) openSockets(t *testing.T) map[string]bool {
	t.Helper()
	open := map[string]bool{}
	for _, p := range append([]*worker{w.producer}, w.consumers...) {
		pid := os.Getpid()
		if p.cmd != nil {
			pid = p.cmd.Process.Pid
		}
		dir := fmt.Sprintf("/proc/%d/fd", pid)
		list, err := os.ReadDir(dir)
		require.NoError(t, err)
		for _, fd := range list {
			if to, err := os.Readlink(filepath.Join(dir, fd.Name())); err == nil && strings.HasPrefix(to, "socket:") {
				open[to] = true
			}
		}
	}
	return open
}
