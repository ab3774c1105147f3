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

// StartCluster runs n fresh brokers, each a process, and returns when all answer. The first is their controller. The
// processes end with the test.
func StartCluster(t testing.TB, n int, properties ...string) []*Broker {
	t.Helper()
	return startCluster(t, n, properties, New)
}

// StartKafkaCluster is StartCluster with Apache Kafka's.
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
	dir := keptDir(t)
	nodes := make([]*Broker, n)
	for i := range nodes {
		of := append([]string{
			"node.id=" + strconv.Itoa(i+1), "controller.listener.names=CONTROLLER", "controller.quorum.bootstrap.servers=" + quorum,
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
			"offsets.topic.replication.factor=3", "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2",
		}, properties...)
		own := ""
		if i == 0 { // of a property that comes twice the last one counts
			if own, err = FreeAddr(); err != nil {
				t.Fatal(err)
			}
			of = append(of, "listeners=PLAINTEXT://"+own+",CONTROLLER://"+quorum, "advertised.listeners=PLAINTEXT://"+own)
		} else {
			of = append(of, "process.roles=broker")
		}
		b, err := create(filepath.Join(dir, "node"+strconv.Itoa(i+1)), of...)
		if err != nil {
			t.Fatal(err)
		}
		if own != "" {
			b.Addr = own
		}
		nodes[i] = b
	}
	runAll(t, nodes)
	return nodes
}

// keptDir is a directory that goes with the test, but stays when the test fails: logs that differ are to be looked at.
func keptDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "cluster")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the nodes' data is in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// StartQuorum is StartCluster with a controller in every node.
func StartQuorum(t testing.TB, n int, properties ...string) []*Broker {
	t.Helper()
	return StartQuorumOf(t, n, properties, New)
}

// StartKafkaQuorum is StartQuorum with Apache Kafka's.
func StartKafkaQuorum(t testing.TB, n int, properties ...string) []*Broker {
	t.Helper()
	return StartQuorumOf(t, n, properties, func(dir string, properties ...string) (*Broker, error) {
		return NewKafka(dir, "AAAAAAAAQACEAAAAAAAAAA", properties...)
	})
}

// StartQuorumOf is StartQuorum with nodes that create prepares, as New does.
func StartQuorumOf(t testing.TB, n int, properties []string, create func(dir string, properties ...string) (*Broker, error)) []*Broker {
	t.Helper()
	var voters []string
	own, controller := make([]string, n), make([]string, n)
	for i := range n {
		for _, to := range []*string{&own[i], &controller[i]} {
			addr, err := FreeAddr()
			if err != nil {
				t.Fatal(err)
			}
			*to = addr
		}
		voters = append(voters, strconv.Itoa(i+1)+"@"+controller[i])
	}
	dir, nodes := keptDir(t), make([]*Broker, n)
	for i := range nodes {
		b, err := create(filepath.Join(dir, "node"+strconv.Itoa(i+1)), append([]string{
			"node.id=" + strconv.Itoa(i+1), "controller.listener.names=CONTROLLER", "controller.quorum.voters=" + strings.Join(voters, ","),
			"listeners=PLAINTEXT://" + own[i] + ",CONTROLLER://" + controller[i], "advertised.listeners=PLAINTEXT://" + own[i],
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
			"offsets.topic.replication.factor=3", "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2",
		}, properties...)...)
		if err != nil {
			t.Fatal(err)
		}
		b.Addr = own[i]
		nodes[i] = b
	}
	runAll(t, nodes)
	return nodes
}

// StartApart runs controllers, with the node ids from 1 on, and three brokers in processes of their own.
func StartApart(t testing.TB, n int) (controllers, brokers []*Broker) {
	t.Helper()
	var voters []string
	dir, nodes := keptDir(t), make([]*Broker, n+3)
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
	runAll(t, nodes)
	return nodes[:n], nodes[n:]
}

// runAll starts all nodes at once. They end with the test.
func runAll(t testing.TB, nodes []*Broker) {
	t.Helper()
	for i, b := range nodes {
		t.Cleanup(func() {
			_ = b.Kill()
			if t.Failed() {
				t.Logf("end of the log of node %d:\n%s", i+1, tail(b.Log(), 3000))
			}
		})
	}
	if err := AtOnce(nodes, (*Broker).Run); err != nil {
		t.Fatal(err)
	}
}

// AtOnce does the same to all nodes at the same time.
func AtOnce(nodes []*Broker, do func(*Broker) error) error {
	errs := make([]error, len(nodes))
	var running sync.WaitGroup
	for i, b := range nodes {
		running.Go(func() { errs[i] = do(b) })
	}
	running.Wait()
	return errors.Join(errs...)
}
