// Package kcat tests a broker with kcat. The checks are in run.sh.
package kcat

import (
	"os"
	"testing"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

func TestKcatProducesConsumesAndQueries(t *testing.T) {
	prereq.Need(t, prereq.Kcat)
	addr := os.Getenv(brokerproc.BootstrapEnv)
	if addr == "" {
		b := brokerproc.Start(t)
		defer b.StopCleanly(t)
		addr = b.Addr
	}
	brokerproc.RunScript(t, "./run.sh", addr)
}
