package console

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
)

// handleListTransactions lists transactional IDs. The query parameters are filter (a substring of
// the ID), state, sort and order.
func handleListTransactions(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.Transactions(ctx, r.URL.Query()["state"]...)
	if err != nil {
		return nil, err
	}
	c.OmitHiddenTransactions(ctx)
	id := func(t admin.Transaction) string { return t.ID }
	return filterAndPaginate(r, all, id,
		ascendingBy("id", id),
		ascendingBy("state", func(t admin.Transaction) string { return t.State }),
		ascendingBy("start", func(t admin.Transaction) int64 { return t.StartTimestamp }),
		descendingBy("timeout", func(t admin.Transaction) int32 { return t.TimeoutMs }),
		descendingBy("topics", func(t admin.Transaction) int { return len(t.Partitions) }),
		ascendingBy("producerId", func(t admin.Transaction) int64 { return t.ProducerID }),
		ascendingBy("coordinator", func(t admin.Transaction) int32 { return t.Coordinator }))
}

func handleAbortTransaction(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req struct {
		ID string `json:"transactionalId"`
		// StartTimestamp, if not zero, selects one transaction of the ID.
		StartTimestamp int64 `json:"startTimestamp,omitempty"`
	}
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	t, err := c.Transaction(ctx, req.ID)
	if err != nil {
		return nil, err
	}
	t.StartTimestamp = cmp.Or(req.StartTimestamp, t.StartTimestamp)
	if err := c.dryRun().AbortTransaction(ctx, t); err != nil {
		return nil, err
	}
	effects := admin.Effectf(admin.Deletion, "aborting the transaction of %s discards its records in %s",
		humanize.Name(t.ID), humanize.Names(slices.Sorted(maps.Keys(t.Partitions)), ", "))
	if err := c.confirm(r, effects); err != nil {
		return nil, err
	}
	return req, admin.MutationError(c.AbortTransaction(ctx, t), "")
}

// handleListHangingTransactions lists the hanging transactions whose last write is at least
// minAgeMs old.
func handleListHangingTransactions(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	minAgeMs, err := parseIntParam(r.URL.Query(), "minAgeMs", admin.DefaultHangingAge.Milliseconds(), 0, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	all, err := c.HangingTransactions(ctx, time.Duration(minAgeMs)*time.Millisecond)
	if err != nil {
		return nil, err
	}
	return filterAndPaginate(r, all, func(t admin.HangingTransaction) string {
		return t.Topic + "-" + strconv.Itoa(int(t.Partition))
	}, ascendingBy("topic", func(t admin.HangingTransaction) string { return t.Topic }))
}

func handleAbortHangingTransaction(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req struct {
		Topic       string `json:"topic"`
		Partition   int32  `json:"partition"`
		StartOffset int64  `json:"startOffset"`
		// ProducerID, if not nil, tells the transaction from one at the same offset of a topic of the same name.
		ProducerID *int64 `json:"producerId,string,omitempty"`
	}
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	if req.ProducerID != nil {
		set := kadm.TopicsSet{}
		set.Add(req.Topic, req.Partition)
		described, err := c.DescribeProducers(ctx, set)
		if err != nil {
			return nil, err
		}
		for _, p := range described.SortedProducers() {
			if p.CurrentTxnStartOffset == req.StartOffset && p.ProducerID != *req.ProducerID {
				return nil, changedError("another transaction now starts at that offset")
			}
		}
	}
	effects := admin.Effectf(admin.Deletion, "aborting the transaction at offset %d discards its records in %s-%d",
		req.StartOffset, humanize.Name(req.Topic), req.Partition)
	if err := c.confirm(r, effects); err != nil {
		return nil, err
	}
	return req, admin.MutationError(c.AbortHangingTransaction(ctx, req.Topic, req.Partition, req.StartOffset), "")
}
