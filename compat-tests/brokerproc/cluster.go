package brokerproc

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// StartCluster runs n broker processes and waits until all serve requests. The first node is also
// the controller. The processes are killed during test cleanup.
func StartCluster(t testing.TB, n int, properties ...string) []*Broker {
	t.Helper()
	return startCluster(t, n, properties, New)
}

// StartKafkaCluster is like StartCluster but runs Apache Kafka.
func StartKafkaCluster(t testing.TB, n int, properties ...string) []*Broker {
	t.Helper()
	return startCluster(t, n, properties, func(dir string, properties ...string) (*Broker, error) {
		return NewKafka(dir, "AAAAAAAAQACEAAAAAAAAAA", properties...)
	})
}

func startCluster(t testing.TB, n int, properties []string, create func(dir string, properties ...string) (*Broker, error)) []*Broker {
	t.Helper()
	quorum, err := FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	dir := tempDirKeptOnFailure(t)
	nodes := make([]*Broker, n)
	for i := range nodes {
		nodeProperties := append([]string{
			"node.id=" + strconv.Itoa(i+1), "controller.listener.names=CONTROLLER", "controller.quorum.bootstrap.servers=" + quorum,
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
			"offsets.topic.replication.factor=3", "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2",
		}, properties...)
		brokerAddr := ""
		if i == 0 { // Node 1 is also the controller, so it needs a CONTROLLER listener.
			if brokerAddr, err = FreeAddr(); err != nil {
				t.Fatal(err)
			}
			nodeProperties = append(nodeProperties, "listeners=PLAINTEXT://"+brokerAddr+",CONTROLLER://"+quorum, "advertised.listeners=PLAINTEXT://"+brokerAddr)
		} else {
			nodeProperties = append(nodeProperties, "process.roles=broker")
		}
		b, err := create(filepath.Join(dir, "node"+strconv.Itoa(i+1)), nodeProperties...)
		if err != nil {
			t.Fatal(err)
		}
		if brokerAddr != "" {
			b.Addr = brokerAddr
		}
		nodes[i] = b
	}
	startNodesWithCleanup(t, nodes)
	return nodes
}

// tempDirKeptOnFailure returns a temporary directory that is removed only if the test passes, so
// that divergent replica logs can be inspected.
func tempDirKeptOnFailure(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "cluster")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("node data retained in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// StartQuorum is like StartCluster but every node is both a broker and a controller.
func StartQuorum(t testing.TB, n int, properties ...string) []*Broker {
	t.Helper()
	return StartCustomQuorum(t, n, properties, New)
}

// StartKafkaQuorum is like StartQuorum but runs Apache Kafka.
func StartKafkaQuorum(t testing.TB, n int, properties ...string) []*Broker {
	t.Helper()
	return StartCustomQuorum(t, n, properties, func(dir string, properties ...string) (*Broker, error) {
		return NewKafka(dir, "AAAAAAAAQACEAAAAAAAAAA", properties...)
	})
}

// StartCustomQuorum is like StartQuorum but calls create instead of New to prepare each node.
func StartCustomQuorum(t testing.TB, n int, properties []string, create func(dir string, properties ...string) (*Broker, error)) []*Broker {
	t.Helper()
	var voters []string
	brokerAddrs, controllerAddrs := make([]string, n), make([]string, n)
	for i := range n {
		for _, to := range []*string{&brokerAddrs[i], &controllerAddrs[i]} {
			addr, err := FreeAddr()
			if err != nil {
				t.Fatal(err)
			}
			*to = addr
		}
		voters = append(voters, strconv.Itoa(i+1)+"@"+controllerAddrs[i])
	}
	dir, nodes := tempDirKeptOnFailure(t), make([]*Broker, n)
	for i := range nodes {
		b, err := create(filepath.Join(dir, "node"+strconv.Itoa(i+1)), append([]string{
			"node.id=" + strconv.Itoa(i+1), "controller.listener.names=CONTROLLER", "controller.quorum.voters=" + strings.Join(voters, ","),
			"listeners=PLAINTEXT://" + brokerAddrs[i] + ",CONTROLLER://" + controllerAddrs[i], "advertised.listeners=PLAINTEXT://" + brokerAddrs[i],
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
			"offsets.topic.replication.factor=3", "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2",
		}, properties...)...)
		if err != nil {
			t.Fatal(err)
		}
		b.Addr = brokerAddrs[i]
		nodes[i] = b
	}
	startNodesWithCleanup(t, nodes)
	return nodes
}

// StartWithDedicatedControllers runs n controller-only nodes, with IDs 1 to n, and three
// broker-only nodes.
func StartWithDedicatedControllers(t testing.TB, n int) (controllers, brokers []*Broker) {
	t.Helper()
	var voters []string
	dir, nodes := tempDirKeptOnFailure(t), make([]*Broker, n+3)
	for i := range nodes {
		id := strconv.Itoa(i + 1)
		b, err := New(filepath.Join(dir, "node"+id), "node.id="+id, "process.roles=broker", "controller.listener.names=CONTROLLER",
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "offsets.topic.replication.factor=3")
		if err == nil && i < n {
			voters = append(voters, id+"@"+b.Addr)
			err = b.Configure("process.roles=controller", "listeners=CONTROLLER://"+b.Addr, "advertised.listeners=CONTROLLER://"+b.Addr)
		}
		if err != nil {
			t.Fatal(err)
		}
		nodes[i] = b
	}
	for _, b := range nodes {
		if err := b.Configure("controller.quorum.voters=" + strings.Join(voters, ",")); err != nil {
			t.Fatal(err)
		}
	}
	startNodesWithCleanup(t, nodes)
	return nodes[:n], nodes[n:]
}

// startNodesWithCleanup starts the nodes concurrently and kills them during test cleanup.
func startNodesWithCleanup(t testing.TB, nodes []*Broker) {
	t.Helper()
	for i, b := range nodes {
		t.Cleanup(func() {
			_ = b.Kill()
			if t.Failed() {
				t.Logf("node %d log tail:\n%s", i+1, tail(b.Log(), 3000))
			}
		})
	}
	if err := ForEachConcurrently(nodes, (*Broker).Run); err != nil {
		t.Fatal(err)
	}
}

// ForEachConcurrently calls fn on all nodes concurrently and returns the joined errors.
func ForEachConcurrently(nodes []*Broker, fn func(*Broker) error) error {
	errs := make([]error, len(nodes))
	var running sync.WaitGroup
	for i, b := range nodes {
		running.Go(func() { errs[i] = fn(b) })
	}
	running.Wait()
	return errors.Join(errs...)
}
