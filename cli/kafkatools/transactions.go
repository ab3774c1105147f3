package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Transactions is kafka-transactions.
func Transactions() *cobra.Command {
	place := func(f *pflag.FlagSet) {
		f.String("topic", "", "the topic")
		f.Int32("partition", 0, "the partition")
	}
	return group("transactions", "This tool is used to analyze the transactional state of producers in the cluster. "+
		"It can be used to detect and recover from hanging transactions.",
		subcommand("list", "list transactions", func(f *pflag.FlagSet) {
			f.Int64("duration-filter", -1, "only those that run for more milliseconds")
			f.String("transactional-id-pattern", "", "a regular expression of transactional ids")
		}, listTransactions, "bootstrap-server"),
		subcommand("describe", "describe the state of an active transactional-id", func(f *pflag.FlagSet) {
			f.String("transactional-id", "", "the transactional id")
		}, describeTransaction, "bootstrap-server", "transactional-id"),
		subcommand("describe-producers", "describe the states of active producers for a topic partition", func(f *pflag.FlagSet) {
			place(f)
			f.Int("broker-id", 0, "the replica that is asked; the leader when it is not given")
		}, describeProducers, "bootstrap-server", "topic", "partition"),
		subcommand("abort", "abort a hanging transaction (requires administrative privileges)", func(f *pflag.FlagSet) {
			place(f)
			f.Int64("start-offset", 0, "where the transaction starts")
			f.Int64("producer-id", 0, "instead of --start-offset, for brokers before 3.0: with the two below")
			f.Int16("producer-epoch", 0, "the producer's epoch")
			f.Int32("coordinator-epoch", 0, "the coordinator's epoch")
		}, abortTransaction, "bootstrap-server", "topic", "partition"),
		subcommand("find-hanging", "find hanging transactions", func(f *pflag.FlagSet) {
			place(f)
			f.Int("broker-id", 0, "only partitions of this broker")
			f.Int("max-transaction-timeout", 15, "minutes that a transaction may take")
		}, findHanging, "bootstrap-server"),
		subcommand("forceTerminateTransaction", "Force abort an ongoing transaction on transactionalId (requires administrative privileges)", func(f *pflag.FlagSet) {
			f.String("transactionalId", "", "the transactional id")
		}, terminateTransaction, "bootstrap-server", "transactionalId"))
}

// undone is how this tool reports what a broker refuses.
func undone(err error, format string, args ...any) error {
	return fmt.Errorf("%s: %s. Enable debug logging for additional detail.", fmt.Sprintf(format, args...), strings.TrimSuffix(err.Error(), ".")) // not wrapped: no class is printed
}

func listTransactions(l *line, a *admin) error {
	req := kmsg.NewPtrListTransactionsRequest()
	req.DurationFilterMillis, _ = l.flags.GetInt64("duration-filter")
	if pattern := l.value("transactional-id-pattern"); pattern != "" {
		req.TransactionalIDPattern = &pattern
	}
	transactions, err := a.transactions(req)
	if err != nil {
		return undone(err, "Failed to list transactions")
	}
	rows := [][]string{{"TransactionalId", "Coordinator", "ProducerId", "TransactionState"}}
	for _, t := range transactions {
		rows = append(rows, []string{t.TransactionalID, fmt.Sprint(t.coordinator), fmt.Sprint(t.ProducerID), t.TransactionState})
	}
	l.table(rows)
	return nil
}

type transaction struct {
	kmsg.ListTransactionsResponseTransactionState
	coordinator int32
}

// transactions are what all coordinators list.
func (a *admin) transactions(req *kmsg.ListTransactionsRequest) ([]transaction, error) {
	if _, err := a.cluster(false); err != nil { // waits for a broker
		return nil, err
	}
	var list []transaction
	for _, shard := range a.RequestSharded(a.ctx, req) {
		if shard.Err != nil {
			return nil, unreachable(shard.Err, req)
		}
		resp := shard.Resp.(*kmsg.ListTransactionsResponse)
		if err := refusal(resp.ErrorCode, nil); err != nil {
			return nil, err
		}
		for _, t := range resp.TransactionStates {
			list = append(list, transaction{t, shard.Meta.NodeID})
		}
	}
	slices.SortFunc(list, func(a, b transaction) int { return cmp.Compare(a.TransactionalID, b.TransactionalID) })
	return list, nil
}

func (a *admin) transaction(id string) (*kmsg.DescribeTransactionsResponseTransactionState, int32, error) {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{id}
	if _, err := a.cluster(false); err != nil {
		return nil, 0, err
	}
	shard := a.RequestSharded(a.ctx, req)[0]
	if shard.Err != nil {
		return nil, 0, unreachable(shard.Err, req)
	}
	state := shard.Resp.(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
	return &state, shard.Meta.NodeID, refusal(state.ErrorCode, nil)
}

func describeTransaction(l *line, a *admin) error {
	id := l.value("transactional-id")
	t, coordinator, err := a.transaction(id)
	if r := new(refused); errors.As(err, &r) && r.code == kerr.TransactionalIDNotFound.Code {
		err = fmt.Errorf("DescribeTransactions request for transactionalId `%s` failed because the ID could not be found", id)
	}
	if err != nil {
		return undone(err, "Failed to describe transaction state of transactional-id `%s`", id)
	}
	started, lasts := "None", "None"
	if t.StartTimestamp >= 0 {
		started, lasts = fmt.Sprint(t.StartTimestamp), fmt.Sprint(time.Since(time.UnixMilli(t.StartTimestamp)).Milliseconds())
	}
	var partitions []string
	for _, topic := range t.Topics {
		for _, p := range topic.Partitions {
			partitions = append(partitions, partition{topic.Topic, p}.String())
		}
	}
	slices.Sort(partitions)
	l.table([][]string{
		{"CoordinatorId", "TransactionalId", "ProducerId", "ProducerEpoch", "TransactionState", "TransactionTimeoutMs", "CurrentTransactionStartTimeMs", "TransactionDurationMs", "TopicPartitions"},
		{fmt.Sprint(coordinator), id, fmt.Sprint(t.ProducerID), fmt.Sprint(t.ProducerEpoch), t.State, fmt.Sprint(t.TimeoutMillis), started, lasts, strings.Join(partitions, ",")},
	})
	return nil
}

// writer is a producer that a partition remembers.
type writer struct {
	partition
	kmsg.DescribeProducersResponseTopicPartitionActiveProducer
}

// writers asks the leaders of partitions for their producers, or one broker.
func (a *admin) writers(partitions []partition, of asker) ([]writer, error) {
	req := kmsg.NewPtrDescribeProducersRequest()
	for _, p := range partitions {
		if n := len(req.Topics); n > 0 && req.Topics[n-1].Topic == p.topic {
			req.Topics[n-1].Partitions = append(req.Topics[n-1].Partitions, p.id)
			continue
		}
		t := kmsg.NewDescribeProducersRequestTopic()
		t.Topic, t.Partitions = p.topic, []int32{p.id}
		req.Topics = append(req.Topics, t)
	}
	if _, err := a.cluster(false); err != nil {
		return nil, err
	}
	answer, err := of.Request(a.ctx, req)
	if err != nil {
		return nil, unreachable(err, req)
	}
	var list []writer
	for _, t := range answer.(*kmsg.DescribeProducersResponse).Topics {
		for _, p := range t.Partitions {
			if err := refusal(p.ErrorCode, p.ErrorMessage); err != nil {
				return nil, err
			}
			for _, active := range p.ActiveProducers {
				list = append(list, writer{partition{t.Topic, p.Partition}, active})
			}
		}
	}
	return list, nil
}

// place is the partition that the options name.
func (l *line) place() partition {
	id, _ := l.flags.GetInt32("partition")
	return partition{l.value("topic"), id}
}

func describeProducers(l *line, a *admin) error {
	of, name := asker(a.Client), "leader"
	if l.has("broker-id") {
		of, name = a.Broker(l.number("broker-id")), "broker "+l.value("broker-id")
	}
	writers, err := a.writers([]partition{l.place()}, of)
	if err != nil {
		return undone(err, "Failed to describe producers for partition %v on %s", l.place(), name)
	}
	rows := [][]string{{"ProducerId", "ProducerEpoch", "LatestCoordinatorEpoch", "LastSequence", "LastTimestamp", "CurrentTransactionStartOffset"}}
	for _, w := range writers {
		start := "None"
		if w.CurrentTxnStartOffset >= 0 {
			start = fmt.Sprint(w.CurrentTxnStartOffset)
		}
		rows = append(rows, []string{
			fmt.Sprint(w.ProducerID), fmt.Sprint(w.ProducerEpoch), fmt.Sprint(w.CoordinatorEpoch), fmt.Sprint(w.LastSequence), fmt.Sprint(w.LastTimestamp), start,
		})
	}
	l.table(rows)
	return nil
}

func abortTransaction(l *line, a *admin) error {
	marker := kmsg.NewWriteTxnMarkersRequestMarker()
	switch {
	case l.has("start-offset"):
		writers, err := a.writers([]partition{l.place()}, a.Client)
		if err != nil {
			return undone(err, "Failed to validate producer state for partition %v", l.place())
		}
		start, _ := l.flags.GetInt64("start-offset")
		i := slices.IndexFunc(writers, func(w writer) bool { return w.CurrentTxnStartOffset == start && start >= 0 })
		if i < 0 {
			return fmt.Errorf("Could not find any open transactions starting at offset %d on partition %v", start, l.place())
		}
		marker.ProducerID, marker.ProducerEpoch = writers[i].ProducerID, int16(writers[i].ProducerEpoch)
		marker.CoordinatorEpoch = writers[i].CoordinatorEpoch
	case !l.has("producer-id"):
		return errors.New("The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or above) or with " +
			"--producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)")
	case !l.has("producer-epoch"):
		return errors.New("Missing required argument --producer-epoch")
	case !l.has("coordinator-epoch"):
		return errors.New("Missing required argument --coordinator-epoch")
	default:
		marker.ProducerID, _ = l.flags.GetInt64("producer-id")
		marker.ProducerEpoch, _ = l.flags.GetInt16("producer-epoch")
		marker.CoordinatorEpoch, _ = l.flags.GetInt32("coordinator-epoch")
	}
	// No marker of the transaction is there yet when it is -1: 0 is not above any epoch.
	marker.CoordinatorEpoch = max(0, marker.CoordinatorEpoch)
	topic := kmsg.NewWriteTxnMarkersRequestMarkerTopic()
	topic.Topic, topic.Partitions = l.place().topic, []int32{l.place().id}
	marker.Topics = append(marker.Topics, topic)
	if err := a.writeMarker(marker); err != nil {
		return undone(err, "Failed to abort transaction AbortTransactionSpec(topicPartition=%v, producerId=%d, producerEpoch=%d, coordinatorEpoch=%d)",
			l.place(), marker.ProducerID, marker.ProducerEpoch, marker.CoordinatorEpoch)
	}
	return nil
}

func (a *admin) writeMarker(marker kmsg.WriteTxnMarkersRequestMarker) error {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Markers = append(req.Markers, marker)
	resp, err := ask[*kmsg.WriteTxnMarkersResponse](a, req)
	if err != nil {
		return err
	}
	for _, m := range resp.Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				if err := refusal(p.ErrorCode, nil); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func findHanging(l *line, a *admin) error {
	switch {
	case l.count("topic", "broker-id") == 0:
		return errors.New("The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search")
	case l.has("partition") && !l.has("topic"):
		return errors.New("The --partition argument requires --topic to be provided")
	}
	partitions, err := placesToSearch(l, a)
	if err != nil {
		return err
	}
	of := asker(a.Client)
	if l.has("broker-id") {
		of = a.Broker(l.number("broker-id"))
	}
	rows := [][]string{{"Topic", "Partition", "ProducerId", "ProducerEpoch", "CoordinatorEpoch", "StartOffset", "LastTimestamp", "Duration(min)"}}
	for some := range slices.Chunk(partitions, 500) {
		writers, err := a.writers(some, of)
		if err != nil {
			return undone(err, "Failed to describe producers for %d partitions", len(some))
		}
		for _, w := range writers {
			lasts := time.Since(time.UnixMilli(w.LastTimestamp))
			if w.CurrentTxnStartOffset < 0 || lasts <= time.Duration(l.number("max-transaction-timeout"))*time.Minute {
				continue
			}
			expected, err := a.awaitsMarker(w)
			if err != nil {
				return err
			}
			if !expected {
				rows = append(rows, []string{
					w.topic, fmt.Sprint(w.id), fmt.Sprint(w.ProducerID), fmt.Sprint(w.ProducerEpoch), fmt.Sprint(w.CoordinatorEpoch),
					fmt.Sprint(w.CurrentTxnStartOffset), fmt.Sprint(w.LastTimestamp), fmt.Sprint(int(lasts.Minutes())),
				})
			}
		}
	}
	l.table(rows)
	return nil
}

// placesToSearch are the partitions that the options choose.
func placesToSearch(l *line, a *admin) ([]partition, error) {
	if l.has("partition") {
		return []partition{l.place()}, nil
	}
	topics, err := a.topics()
	if err != nil {
		return nil, undone(err, "Failed to list topics")
	}
	var list []partition
	for _, t := range topics {
		if l.has("topic") && *t.Topic != l.value("topic") {
			continue
		}
		for _, p := range t.Partitions {
			if !l.has("broker-id") || slices.Contains(p.Replicas, int32(l.number("broker-id"))) {
				list = append(list, partition{*t.Topic, p.Partition})
			}
		}
	}
	if l.has("topic") && len(topics) > 0 && !slices.ContainsFunc(topics, func(t kmsg.MetadataResponseTopic) bool { return *t.Topic == l.value("topic") }) {
		return nil, undone(refusal(kerr.UnknownTopicOrPartition.Code, nil), "Failed to describe 1 topics")
	}
	return list, nil
}

// awaitsMarker says whether a coordinator still knows the transaction and will end it.
func (a *admin) awaitsMarker(w writer) (bool, error) {
	req := kmsg.NewPtrListTransactionsRequest()
	req.ProducerIDFilters = []int64{w.ProducerID}
	transactions, err := a.transactions(req)
	if err != nil {
		return false, undone(err, "Failed to list transactions for 1 producers")
	}
	for _, t := range transactions {
		state, _, err := a.transaction(t.TransactionalID)
		if r := new(refused); errors.As(err, &r) && r.code == kerr.TransactionalIDNotFound.Code {
			continue
		}
		if err != nil {
			return false, undone(err, "Failed to describe 1 transactions")
		}
		for _, topic := range state.Topics {
			if topic.Topic == w.topic && slices.Contains(topic.Partitions, w.id) {
				return true, nil
			}
		}
	}
	return false, nil
}

// terminateTransaction makes the transactional id a new producer's: what the old one has begun is aborted.
func terminateTransaction(l *line, a *admin) error {
	id := l.value("transactionalId")
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &id, 30000
	req.ProducerID, req.ProducerEpoch = -1, -1
	for {
		resp, err := ask[*kmsg.InitProducerIDResponse](a, req)
		if err != nil {
			return err
		}
		if resp.ErrorCode == kerr.ConcurrentTransactions.Code && pause(a.ctx) {
			continue // it is being aborted
		}
		return refusal(resp.ErrorCode, nil)
	}
}
