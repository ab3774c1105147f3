package explain

import (
	"cmp"
	"strings"

	"minikafka/internal/diagnosis/activity"
)

// option is one client setting, as each library that we test spells it. librdkafka spells these
// settings like Java. kafka-go has no transactions.
type option struct{ java, franzGo, kafkaJS, sarama, kafkaGo string }

// The settings that remedies name.
//
//nolint:gochecknoglobals // read-only table
var (
	optionEarliest = option{
		"auto.offset.reset=earliest", "kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())", "fromBeginning: true",
		"Consumer.Offsets.Initial = sarama.OffsetOldest", "StartOffset: kafka.FirstOffset",
	}
	optionPollInterval = option{
		"max.poll.interval.ms", "kgo.RebalanceTimeout", "rebalanceTimeout",
		"Consumer.Group.Rebalance.Timeout", "RebalanceTimeout",
	}
	optionSessionTimeout = option{
		"session.timeout.ms", "kgo.SessionTimeout", "sessionTimeout",
		"Consumer.Group.Session.Timeout", "SessionTimeout",
	}
	optionReadCommitted = option{
		"isolation.level=read_committed", "kgo.FetchIsolationLevel(kgo.ReadCommitted())", "readUncommitted: false",
		"Consumer.IsolationLevel = sarama.ReadCommitted", "another library; kafka-go always returns them",
	}
	optionTransactionalID = option{
		"transactional.id", "kgo.TransactionalID", "transactionalId", "Producer.Transaction.ID", "",
	}
	optionTransactionTimeout = option{
		"transaction.timeout.ms", "kgo.TransactionTimeout", "transactionTimeout", "Producer.Transaction.Timeout", "",
	}
	optionIdempotence = option{
		"enable.idempotence=true", "kgo without DisableIdempotentWrite", "idempotent: true",
		"Producer.Idempotent = true", "a library with idempotent writes",
	}
	optionAssignor = option{
		"partition.assignment.strategy", "kgo.Balancers", "partitionAssigners",
		"Consumer.Group.Rebalance.GroupStrategies", "GroupBalancers",
	}
)

// spell returns the setting as the client's library spells it. An unknown library gets the spelling of Java and of
// KafkaJS.
func (a *Analysis) spell(o option, c activity.Client) string {
	// A coordinator does not know the software of its members.
	if e := findLast(a.byClient[c.Key()], func(e *activity.Event) bool { return e.Client.Software != "" }); e != nil {
		c.Software = cmp.Or(c.Software, e.Client.Software)
	}
	python := strings.ReplaceAll(o.java, ".", "_")
	spellings := map[string]string{
		"kgo": o.franzGo, "kafka-python": python, "aiokafka": python, "kafkajs": o.kafkaJS, "sarama": o.sarama,
		"kafka-go": o.kafkaGo, "": o.java + " (KafkaJS: " + o.kafkaJS + ")",
	}
	return cmp.Or(spellings[libraryOf(c)], o.java)
}

// libraryOf returns the name of a client's library, or "". Some libraries show only in their default client ID.
func libraryOf(c activity.Client) string {
	switch {
	case strings.HasSuffix(c.ID, "(github.com/segmentio/kafka-go)"):
		return "kafka-go"
	case strings.HasPrefix(c.ID, "aiokafka-"):
		return "aiokafka"
	case c.Software == "" && (c.ID == "kafkajs" || c.ID == "sarama"):
		return c.ID
	}
	return c.Software
}
