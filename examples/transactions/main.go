// Command transactions consumes orders and produces bills with exactly-once semantics: the bills
// and the consumer offsets are committed atomically.
//
//	go run ./transactions -orders 2
package main

import (
	"context"
	"flag"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	broker := flag.String("broker", "localhost:9092", "bootstrap server (host:port)")
	orders := flag.Int("orders", 0, "exit after this many orders (0 means no limit)")
	abort := flag.Bool("abort-first", false, "abort the first transaction and retry")
	flag.Parse()
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(*broker),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), // Skip orders from aborted transactions.
		// A second producer with this ID fences the first.
		kgo.TransactionalID("billing-1"),
		kgo.DefaultProduceTopic("bills"),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()
	for done := 0; *orders == 0 || done < *orders; {
		n, err := billOrders(context.Background(), session, *abort)
		if err != nil {
			log.Fatal(err)
		}
		done += n
		*abort = false
	}
}

// billOrders processes one poll in a transaction and returns the number of orders committed.
func billOrders(ctx context.Context, session *kgo.GroupTransactSession, abort bool) (int, error) {
	fetches := session.PollFetches(ctx)
	if err := fetches.Err(); err != nil {
		return 0, err
	}
	if err := session.Begin(); err != nil {
		return 0, err
	}
	var bills []*kgo.Record
	fetches.EachRecord(func(order *kgo.Record) {
		bills = append(bills, kgo.StringRecord("bill for "+string(order.Value)))
	})
	if err := session.ProduceSync(ctx, bills...).FirstErr(); err != nil {
		log.Print(err)
		abort = true
	}
	// End commits the offsets together with the bills. If a rebalance revoked partitions, it aborts
	// instead, and the orders are redelivered.
	committed, err := session.End(ctx, kgo.TransactionEndTry(!abort))
	if err != nil {
		return 0, err
	}
	if !committed {
		fmt.Println("aborted:", len(bills), "bills")
		return 0, nil
	}
	fmt.Println("committed:", len(bills), "bills")
	return len(bills), nil
}
