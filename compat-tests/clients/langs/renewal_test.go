//go:build langs

package langs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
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

	"minikafka/compat-tests/brokerproc"
)

// credentials are the arguments of a program that logs in, by each of these ways.
func (c client) credentials(b *brokerproc.Guarded, password string, ways ...brokerproc.Login) []string {
	var list []string
	for _, w := range ways {
		list = append(list, w.Mechanism+"@"+w.Protocol+"@"+w.Addr)
	}
	return []string{
		"logins=" + strings.Join(list, ","), "client=" + c.name, "ca=" + b.CA, "user=" + brokerproc.User, "password=" + password,
		"token=" + brokerproc.Token(), "bootstrap=" + b.Door,
	}
}

// franzLogin are the options of a client that logs in.
func franzLogin(t *testing.T, b *brokerproc.Guarded, way brokerproc.Login) []kgo.Opt {
	t.Helper()
	var m sasl.Mechanism
	switch as := (scram.Auth{User: brokerproc.User, Pass: brokerproc.Password}); way.Mechanism {
	case "PLAIN":
		m = plain.Auth{User: as.User, Pass: as.Pass}.AsMechanism()
	case "SCRAM-SHA-256":
		m = as.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		m = as.AsSha512Mechanism()
	default:
		m = oauth.Auth{Token: brokerproc.Token()}.AsMechanism()
	}
	opts := []kgo.Opt{kgo.SeedBrokers(way.Addr), kgo.SASL(m), kgo.ClientID("franz-go " + way.Mechanism + "@" + way.Protocol)}
	if way.Protocol == "SASL_SSL" {
		authority, err := os.ReadFile(b.CA)
		require.NoError(t, err)
		trusted := x509.NewCertPool()
		require.True(t, trusted.AppendCertsFromPEM(authority))
		opts = append(opts, kgo.DialTLSConfig(&tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS12}))
	}
	return opts
}

// TestLoginsEndUnderLoad: a login lasts three seconds. Whether a client renews it or is cut off and comes again, its application writes
// and reads without an error, every record once and in order, by each mechanism, with and without TLS.
//
// It runs alone: eighty clients that log in every three seconds starve other stories, and starve themselves beside those.
func TestLoginsEndUnderLoad(t *testing.T) {
	b := brokerproc.StartGuarded(t, "connections.max.reauth.ms=3000", "group.initial.rebalance.delay.ms=1000")
	cl := franz(t, b.Addr)
	clients := []client{{name: "franz-go"}, java, confluent, kafkaPython, kafkajs}
	crews := make([]*crew, len(clients))
	for i, c := range clients {
		w := &crew{name: c.name, topic: "renewal-" + c.name, again: c.name == confluent.name || c.name == kafkajs.name}
		create(t, cl, w.topic, crewPartitions)
		w.readers = []*process{playAll(t, b, c, w.topic, "read")}
		crews[i] = w
	}
	for i, w := range crews {
		w.awaitMembers(t, kadm.NewClient(cl), len(b.Logins()))
		w.writer = playAll(t, b, clients[i], w.topic, "write")
	}
	before := make([]map[string]bool, len(crews))
	for i, w := range crews {
		w.awaitAll(t, "all read")
		before[i] = w.sockets(t)
	}
	time.Sleep(7 * time.Second)
	for i, w := range crews {
		w.awaitAll(t, "all read after two logins have ended")
		now, kept := w.sockets(t), 0
		for socket := range before[i] {
			if now[socket] {
				kept++
			}
		}
		t.Logf("%s: %d of %d sockets are the same after two logins; %d connections were closed because their login was over", w.name, kept,
			len(before[i]), strings.Count(b.Log(), "credential's own end)\" client=\""+w.name+" "))
	}
	for _, w := range crews {
		w.drain(t, []string{b.Addr})
		w.dismiss(t)
	}
}

// playAll plays a role in which every way to log in has a client.
func playAll(t *testing.T, b *brokerproc.Guarded, c client, topic, role string) *process {
	t.Helper()
	if c.command != nil {
		return c.play(t, c.name+" "+role, role, append(c.credentials(b, brokerproc.Password, b.Logins()...),
			"topic="+topic, "group="+topic, "partitions="+strconv.Itoa(crewPartitions))...)
	}
	var logins [][]kgo.Opt
	for _, way := range b.Logins() {
		logins = append(logins, franzLogin(t, b, way))
	}
	return playFranz(t, topic, role, logins...)
}

// sockets are those that the crew's processes have open.
func (w *crew) sockets(t *testing.T) map[string]bool {
	t.Helper()
	open := map[string]bool{}
	for _, p := range append([]*process{w.writer}, w.readers...) {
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
