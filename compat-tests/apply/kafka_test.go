//go:build kafka

package apply

import (
	"testing"

	"minikafka/compat-tests/brokerproc"
)

func TestApplyConvergesOnApacheKafka(t *testing.T) {
	testApplyConverges(t, brokerproc.StartKafkaCluster(t, 2, clusterProperties...)[0].Addr)
}
