package api

import (
	"minikafka/broker/brokermetrics"
	"minikafka/broker/brokerregistry"
	"minikafka/broker/brokertasks"
	"minikafka/internal/testutil/testcluster"
)

// starter starts nodes with all components but the console, without the cost of fsyncs and large internal topics.
func starter() testcluster.Starter {
	return testcluster.Starter{
		NewTasks: brokertasks.New, SchemaRegistry: brokerregistry.New, Metrics: brokermetrics.New,
		SkipFsync: true, InternalPartitions: 3,
	}
}
