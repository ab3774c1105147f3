package apply

import (
	"testing"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

func TestApplyConvergesOnApacheKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	testApplyConverges(
		t,
		brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.ApacheKafka, 2, clusterProperties...)).
			Seeds[0],
	)
}
