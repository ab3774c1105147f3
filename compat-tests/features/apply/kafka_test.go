//go:build kafka

package apply

import (
	"testing"

	"minikafka/compat-tests/harness/brokerproc"
)

func TestApplyConvergesOnApacheKafka(t *testing.T) {
	testApplyConverges(
		t,
		brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.ApacheKafka, 2, clusterProperties...)).
			Seeds[0],
	)
}
