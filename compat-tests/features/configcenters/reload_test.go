package configcenters

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/internal/testutil/prereq"
)

const (
	reloadInterval = 250 * time.Millisecond
	reloadFailing  = `minikafka_health_problems{code="config_reload_failing"}`
	invalidSecret  = "misplaced-secret-52be"
	alicePassword  = "alice-password-d08e"
)

func TestSecuredBrokerFollowsStore(t *testing.T) {
	prereq.Need(t, prereq.ConfigCenters)
	for name, start := range map[string]func(*testing.T) *store{
		"etcd":      startEtcd,
		"consul":    startConsul,
		"vault":     startVault,
		"configmap": mountConfigMap,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, start(t))
			n.startWhileDocumentIsMissing()
			n.connect()
			dials := n.dials.Load()
			n.checkChangesApply()
			n.checkFailuresKeepLastGoodConfig()
			if extra := n.dials.Load() - dials; extra > 0 {
				t.Errorf("the client had to reconnect %d times", extra)
			}
			n.checkCLI()
			if n.store.putText != nil {
				n.checkApply()
			}
			n.checkStartFailsWithoutStore()
			n.requireNoSecrets(invalidSecret, alicePassword)
		})
	}
}

// startWhileDocumentIsMissing checks that the broker waits for a remote document.
func (n *node) startWhileDocumentIsMissing() {
	if n.store.process == nil {
		n.store.put("broker", n.document)
		check(n.t, n.Run())
		return
	}
	started := make(chan error, 1)
	n.awaitLog("document not found", func() { go func() { started <- n.Run() }() })
	n.store.put("broker", n.document)
	check(n.t, <-started)
}

func (n *node) checkChangesApply() {
	check(n.t, n.produce(5000))
	start := time.Now()
	n.update("limit", "1000", "rack", "b")
	n.t.Logf("limit written and applied in %v; the reload interval is %v",
		time.Since(start).Round(time.Millisecond), reloadInterval)
	if err := n.produce(5000); !errors.Is(err, kerr.MessageTooLarge) {
		n.t.Fatalf("produce above the new limit returned %v", err)
	}
	n.awaitMetric("minikafka_config_restart_required", 1)
	if rack := n.describe()["broker.rack"]; rack != "a" {
		n.t.Fatalf("the read-only broker.rack changed to %s", rack)
	}

	n.checkFailure(n.old, "not trusted by its own truststore", func() {
		n.store.put("broker", n.with("key", n.next.key, "chain", n.next.chain))
	})
	n.update("ca", n.old.ca+n.next.ca)
	start = time.Now()
	n.update("key", n.next.key, "chain", n.next.chain)
	n.t.Logf("key written and applied in %v", time.Since(start).Round(time.Millisecond))
	n.update("ca", n.next.ca, "rack", "a")
	n.requireServing(n.next)
	n.awaitMetric("minikafka_config_restart_required", 0)
}

// checkFailure checks that a fault is reported with the given text and changes nothing, and that the
// broker recovers after the repairs and a valid document.
func (n *node) checkFailure(serving identity, text string, fault func(), repairs ...func()) {
	n.t.Helper()
	n.awaitLog(text, fault)
	n.awaitMetric(reloadFailing, 1)
	n.requireServing(serving)
	n.awaitLog("config providers recovered", func() {
		for _, repair := range repairs {
			repair()
		}
		n.store.put("broker", n.document)
	})
	n.awaitMetric(reloadFailing, 0)
}

func (n *node) checkFailuresKeepLastGoodConfig() {
	s := n.store
	n.checkFailure(n.next, "does not resolve to a valid INT", func() {
		s.put("broker", n.with("limit", invalidSecret))
	})
	// The valid limit must not be applied without the rest of its document.
	n.checkFailure(n.next, "listener SASL_SSL", func() {
		s.put("broker", n.with("limit", "2000", "key", invalidSecret))
	})
	n.checkFailure(n.next, "key not found", func() { s.put("broker", map[string]string{"limit": "2000"}) })
	n.checkFailure(n.next, "cannot resolve "+s.reference("broker", "rack"), func() {
		s.put("broker", map[string]string{})
	})
	n.checkFailure(n.next, "cannot resolve "+s.reference("broker", "rack"), func() { s.remove("broker") })
	if s.process == nil {
		return
	}
	n.checkFailure(n.next, "access denied", func() { s.setAccess(false) }, func() { s.setAccess(true) })
	n.checkFailure(n.next, "no response within 5s",
		func() { check(n.t, s.process.Signal(syscall.SIGSTOP)) }, func() {
			check(n.t, s.process.Signal(syscall.SIGCONT))
		})
}

// awaitCLI runs the CLI with the password from the store until its output contains want.
func (n *node) awaitCLI(want string, args ...string) {
	n.t.Helper()
	await(n.t, func() error {
		out, _ := n.runCLI(n.store.declaration(), n.store.reference("broker", "password"), args...)
		if !strings.Contains(out, want) {
			return fmt.Errorf("the output of %v lacks %q: %s", args, want, out)
		}
		return nil
	})
}

func (n *node) checkCLI() {
	n.awaitCLI("message.max.bytes", "config", "show", "--all")
	n.awaitCLI("only in the static configuration", "config", "set",
		"max.connections.per.ip.overrides="+n.store.reference("broker", "password"))
}

// checkApply applies a state document from the store that takes a password from the store.
func (n *node) checkApply() {
	s := n.store
	apply := func() (string, error) {
		return n.runCLI(
			s.declaration(), s.reference("broker", "password"), "apply", "-f", "store:"+s.prefix+"state", "--prune",
			"--allow-data-loss",
		)
	}
	n.update("limit", "100000") // Internal topics need larger batches.
	s.put("users", map[string]string{"alice": alicePassword})
	s.putText("state", fmt.Sprintf(`version: 1
scope: {prefixes: [shop.]}
topics: {shop.orders: {partitions: 1}}
users: {alice: {password: %q}}
acls: [{principal: "User:alice", allow: [write], topic: shop., patternType: prefixed}]
...
`, s.reference("users", "alice")))
	await(n.t, func() error {
		if out, err := apply(); err != nil {
			return fmt.Errorf("apply: %w: %s", err, out)
		}
		return nil
	})
	// None of these faults may prune the topic.
	for _, fault := range []func(){
		func() { s.remove("users") }, func() { s.putText("state", "topics: [") }, func() { s.putText("state", "") },
		func() { s.remove("state") },
	} {
		fault()
		if out, err := apply(); err == nil {
			n.t.Fatalf("apply succeeded with an unusable source: %s", out)
		}
	}
	alice, err := kgo.NewClient(kgo.SeedBrokers(n.Addr), kgo.DialTLSConfig(n.TLS),
		kgo.RecordDeliveryTimeout(waitTimeout),
		kgo.SASL(scram.Auth{User: "alice", Pass: alicePassword}.AsSha256Mechanism()))
	check(n.t, err)
	defer alice.Close()
	check(n.t, alice.ProduceSync(n.t.Context(), &kgo.Record{Topic: "shop.orders"}).FirstErr())
	n.awaitCLI("shop.orders", "export")
}

func (n *node) checkStartFailsWithoutStore() {
	if n.store.process == nil {
		n.store.remove("broker")
	} else {
		check(n.t, n.store.process.Kill())
	}
	n.awaitMetric(reloadFailing, 1)
	await(n.t, func() error {
		out, _ := n.runCLI(nil, adminPassword, "cluster", "health")
		if !strings.Contains(out, "failed to reload its config providers") {
			return fmt.Errorf("cluster health: %s", out)
		}
		return nil
	})
	n.requireServing(n.next)
	check(n.t, n.Stop())
	check(n.t, n.Configure("minikafka.config.retry.timeout.ms=500"))
	start := len(n.Log())
	err := n.Run()
	lines := strings.Split(strings.TrimSpace(n.Log()[start:]), "\n")
	last := lines[len(lines)-1]
	if err == nil || !strings.Contains(last, "cannot resolve "+n.store.reference("broker", "rack")) ||
		n.store.process != nil && !strings.Contains(last, "retried for 500ms") {
		n.t.Fatalf("start without the store: %v", err)
	}
}
