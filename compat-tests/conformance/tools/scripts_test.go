package tools

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

func TestKafkaToolsWork(t *testing.T) {
	prereq.Need(t, prereq.Kafka, prereq.Kcat)
	testtier.Run(t, testtier.Release, oneBroker, acls, logDirs, security, threeBrokers)
}

func oneBroker(t *testing.T) {
	b := brokerproc.Start(t)
	brokerproc.RunScript(t, "./run.sh", b.Addr)
	b.StopCleanly(t)
}

func acls(t *testing.T) {
	b := brokerproc.Start(t, standardAuthorizer, "super.users=User:ANONYMOUS")
	brokerproc.RunScript(t, "./acls.sh", b.Addr)
	b.StopCleanly(t)
}

func logDirs(t *testing.T) {
	first, second := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	b := brokerproc.Start(t, "log.dirs="+first+","+second)
	brokerproc.RunScript(t, "./logdirs.sh", b.Addr, first, second)
	b.StopCleanly(t)
}

func security(t *testing.T) {
	b := brokerproc.StartSecured(t, "delegation.token.secret.key=of the cluster")
	ourTokens := filepath.Join(createToolSymlinks(t), "kafka-delegation-tokens")
	brokerproc.RunScript(t, "./security.sh", b.SASLSSLAddr, b.CA, brokerproc.Password, ourTokens)
	b.StopCleanly(t)
}

func threeBrokers(t *testing.T) {
	spec := brokerproc.SingleController(brokerproc.MiniKafka, 3, "default.replication.factor=3")
	spec.InitialNodes[2].Rack = "3"
	c := brokerproc.StartCluster(t, spec)
	third := c.Node(3)
	check := func(phase string) {
		brokerproc.RunScript(t, "./cluster.sh", c.Seeds[0]+","+c.Seeds[1], third.Addr, phase)
	}
	check("started")
	third.StopCleanly(t)
	check("stopped")
	require.NoError(t, third.Run())
	check("restarted")
	third.StopCleanly(t)
	check("stopped-again")
}
