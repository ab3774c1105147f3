package faults

import (
	"minikafka/broker/brokertasks"
	"minikafka/internal/testutil/testcluster"
)

// starter starts the same nodes as package brokertest, without the cost of fsyncs and large internal topics.
func starter() testcluster.Starter {
	return testcluster.Starter{NewTasks: brokertasks.New, SkipFsync: true, InternalPartitions: 3}
}
