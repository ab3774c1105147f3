package server

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/server/metadata"
)

// parseTopics sets initialTopics. It rejects the topics that a new cluster could not create, so
// that a typo leaves no data directory. In an existing cluster the controller decides, because a
// topic that exists needs no valid settings.
func (s *devFlags) parseTopics() error {
	fromEnv, envErr := parseInitialTopics(createTopicsEnv, lookupEnv(s.environ, createTopicsEnv))
	fromFlags, flagErr := parseInitialTopics("--topic", strings.Join(s.topics, ","))
	s.initialTopics = slices.Concat(fromEnv, fromFlags)
	if err := cmp.Or(flagErr, envErr); err != nil || isFormatted(s.nodeDir(1)) {
		return err
	}
	for _, t := range s.initialTopics {
		if err := checkNewTopic(t, s.nodes); err != nil {
			return fmt.Errorf("failed to create topic %q: %w", t.Name, err)
		}
	}
	return nil
}

// checkNewTopic returns an error if t is invalid in every cluster with that number of nodes.
func checkNewTopic(t broker.Topic, nodes int) error {
	const useDefault = -1
	if err := metadata.CheckTopicName(t.Name); err != nil {
		return err
	}
	switch {
	case t.Partitions < 1 && t.Partitions != useDefault:
		return fmt.Errorf("invalid partition count %d: must be at least 1", t.Partitions)
	case t.Replicas < 1 && t.Replicas != useDefault:
		return fmt.Errorf("invalid replication factor %d: must be at least 1", t.Replicas)
	case int(t.Replicas) > nodes:
		return fmt.Errorf("replication factor %d exceeds the number of nodes; lower it to %d, or use --nodes %[1]d",
			t.Replicas, nodes)
	}
	for name, value := range t.Configs {
		if _, err := config.Lookup(config.TopicScope, name).Parse(value); err != nil {
			return err
		}
	}
	return nil
}
