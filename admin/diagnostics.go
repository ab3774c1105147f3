package admin

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Finding is something that holds up clients, with what causes it and what to do.
type Finding struct {
	Problem string `json:"problem"`
	Cause   string `json:"cause"`
	Remedy  string `json:"remedy"`
}

// WhyTopic says what holds up the clients of a topic.
func (c *Cluster) WhyTopic(ctx context.Context, name string) ([]Finding, error) {
	t, err := c.FindTopic(ctx, name)
	if err != nil {
		return nil, err
	}
	return c.topicFindings(ctx, kadm.TopicDetails{t.Topic: t}, func(string, int32) bool { return true })
}

// topicFindings are those of the partitions that concern somebody.
func (c *Cluster) topicFindings(ctx context.Context, topics kadm.TopicDetails, concerns func(topic string, partition int32) bool) ([]Finding, error) {
	m, err := c.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	found, err := c.extents(ctx, topics)
	if err != nil {
		return nil, err
	}
	least := c.minInSync(ctx, topics)
	var all []Finding
	open := kadm.TopicsSet{}
	for _, t := range topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			if !concerns(t.Topic, p.Partition) {
				continue
			}
			if f := replicaFinding(p, m.Brokers.NodeIDs(), least[t.Topic]); f != nil {
				all = append(all, *f)
			}
			if e := found[t.Topic][p.Partition]; e.stable >= 0 && e.stable < e.end {
				open.Add(t.Topic, p.Partition)
			}
		}
	}
	held, err := c.transactionFindings(ctx, open, found)
	return append(all, held...), err
}

// minInSync is min.insync.replicas by topic; 1 where the user may not see it.
func (c *Cluster) minInSync(ctx context.Context, topics kadm.TopicDetails) map[string]int {
	least := map[string]int{}
	described, _ := c.DescribeTopicConfigs(ctx, topics.Names()...)
	for _, resource := range described {
		for _, config := range resource.Configs {
			if config.Key == "min.insync.replicas" {
				least[resource.Name], _ = strconv.Atoi(config.MaybeValue())
			}
		}
	}
	return least
}

// replicaFinding is about a partition that nobody, or not everybody, can use; nil: all can.
func replicaFinding(p kadm.PartitionDetail, alive []int32, least int) *Finding {
	away := without(p.Replicas, alive)
	name := fmt.Sprintf("%s-%d", p.Topic, p.Partition)
	switch {
	case p.Leader < 0 && len(away) > 0:
		return &Finding{
			name + " has no leader: nobody can write or read it",
			fmt.Sprintf("Of the brokers with its replicas, %s: away is %s.", join(p.Replicas), join(away)),
			"Start broker " + strings.ReplaceAll(join(away), ", ", " or ") + " again: one that was in sync last can lead the partition.",
		}
	case p.Leader < 0:
		return &Finding{
			name + " has no leader: nobody can write or read it",
			"All brokers with its replicas are there, but none can open its log.",
			"Look at the directories of brokers " + join(p.Replicas) + ": a disk may be full or broken. Their logs say more.",
		}
	case len(p.ISR) < least:
		return &Finding{
			name + " refuses producers with acks=all",
			fmt.Sprintf("%d of its replicas are in sync, and min.insync.replicas wants %d. Not in sync: broker %s.", len(p.ISR), least, join(without(p.Replicas, p.ISR))),
			"Start that broker, or find out why it is slow.",
		}
	}
	return nil
}

// transactionFindings are about the open transactions that hold back the last stable offset of partitions.
func (c *Cluster) transactionFindings(ctx context.Context, held kadm.TopicsSet, found extents) ([]Finding, error) {
	if len(held) == 0 {
		return nil, nil
	}
	described, err := c.DescribeProducers(ctx, held)
	if whole(err) != nil {
		return nil, err
	}
	first := map[partitionKey]kadm.DescribedProducer{}
	var ids []int64
	for _, p := range described.SortedProducers() {
		if p.CurrentTxnStartOffset >= 0 && p.CurrentTxnStartOffset == found[p.Topic][p.Partition].stable {
			first[partitionKey{p.Topic, p.Partition}] = p
			ids = append(ids, p.ProducerID)
		}
	}
	if len(ids) == 0 { // all have ended meanwhile
		return nil, nil
	}
	listed, err := c.ListTransactions(ctx, ids, nil)
	if whole(err) != nil {
		return nil, err
	}
	transactions := kadm.DescribedTransactions{}
	if names := listed.TransactionalIDs(); len(names) > 0 {
		if transactions, err = c.DescribeTransactions(ctx, names...); whole(err) != nil {
			return nil, err
		}
	}
	var all []Finding
	for _, t := range held.Sorted() {
		for _, p := range t.Partitions {
			if producer, ok := first[partitionKey{t.Topic, p}]; ok {
				all = append(all, transactionFinding(producer, transactions, found[t.Topic][p].end))
			}
		}
	}
	return all, nil
}

func transactionFinding(p kadm.DescribedProducer, transactions kadm.DescribedTransactions, end int64) Finding {
	f := Finding{Problem: fmt.Sprintf("%s-%d: consumers with isolation.level=read_committed wait at offset %d, %d before the end",
		p.Topic, p.Partition, p.CurrentTxnStartOffset, end-p.CurrentTxnStartOffset)}
	abort := fmt.Sprintf("kafka-transactions abort --topic %s --partition %d --start-offset %d", p.Topic, p.Partition, p.CurrentTxnStartOffset)
	for _, t := range transactions.Sorted() {
		if t.ProducerID != p.ProducerID {
			continue
		}
		switch t.State {
		case "Ongoing":
			begin := time.UnixMilli(t.StartTimestamp).UTC()
			f.Cause = fmt.Sprintf("The producer with transactional.id %q (id %d) has had a transaction open since %s.", t.TxnID, p.ProducerID, begin.Format(time.RFC3339))
			f.Remedy = fmt.Sprintf("It has to commit or abort. If it has died, its next start ends the transaction, and so does broker %d at %s (transaction.timeout.ms).",
				t.Coordinator, begin.Add(time.Duration(t.TimeoutMillis)*time.Millisecond).Format(time.RFC3339))
			return f
		case "PrepareCommit", "PrepareAbort":
			f.Cause = fmt.Sprintf("The transaction of %q has ended, but its marker is not in this partition yet.", t.TxnID)
			f.Remedy = fmt.Sprintf("Broker %d writes it: see whether it reaches broker %d.", t.Coordinator, p.Leader)
			return f
		}
	}
	f.Cause = fmt.Sprintf("Producer %d has a transaction open there that no coordinator shows: it is lost, or yours to see only with its transactional.id's ACLs.", p.ProducerID)
	f.Remedy = "If it is lost, end it: " + abort
	return f
}
