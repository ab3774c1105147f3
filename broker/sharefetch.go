package broker

import (
	"fmt"

	"minikafka/broker/internal/interbroker"
	"minikafka/health"
	"minikafka/internal/loggers"
	"minikafka/sharecoord/sharefetch"
)

// startShareFetch creates the manager for the share partitions that this broker leads.
func (b *Broker) startShareFetch(peers interbroker.Options) {
	b.deadLetters = interbroker.NewDeadLetterProducer(peers, b.partitions, b.cluster.Request)
	b.shareFetch = sharefetch.NewManager(sharefetch.Options{
		Clock: b.opts.Clock, Logger: b.logger(loggers.ShareCoordinator), Config: b.currentConfig.Load, Image: b.cluster.Image,
		Persister: b.sharePersister, DeadLetters: b.deadLetters, Budget: b.groupBudget,
	})
	b.cluster.Subscribe("dead letters", b.deadLetters.Apply)
	b.cluster.Subscribe("share sessions", b.shareFetch.Apply)
}

func (b *Broker) stopShareFetch() {
	if b.shareFetch != nil {
		b.shareFetch.Close()
		b.deadLetters.Close()
	}
}

// deadLetterFailures reports one recent failure to write to a dead-letter topic, if there is any.
func (b *Broker) deadLetterFailures() []health.TaskFailure {
	if b.progress.currentPhase() != phaseRunning {
		return nil
	}
	if f := b.shareFetch.DeadLetterFailure(); f != nil {
		return []health.TaskFailure{{Name: "dead-letter queue", Error: fmt.Sprintf("share group %q: %v", f.Group, f.Err)}}
	}
	return nil
}
