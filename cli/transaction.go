package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
)

func transactionCommand() *cobra.Command {
	return parentCommand("transaction", "List, show and abort transactions",
		transactionListCommand(), transactionShowCommand(), transactionAbortCommand(), findHangingCommand(),
		abortHangingCommand())
}

func transactionListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [FILTER]", Short: "List transactional IDs and their states",
		Example: "minikafka transaction list\nminikafka transaction list --open",
	}
	open := cmd.Flags().Bool("open", false, "list only transactions that have not completed")
	return adminCommand(cmd, func(s *session, args []string) error {
		var states []string
		if *open {
			states = []string{"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"}
		}
		all, err := s.Transactions(s.ctx, states...)
		if err != nil {
			return err
		}
		s.OmitHiddenTransactions(s.ctx)
		all = slices.DeleteFunc(all, func(t admin.Transaction) bool {
			return !strings.Contains(t.ID, strings.Join(args, ""))
		})
		return s.printResult(all, func() {
			rows := [][]string{{"TRANSACTIONAL-ID", "STATE", "PRODUCER-ID", "COORDINATOR", "STARTED"}}
			for _, t := range all {
				rows = append(rows, []string{
					humanize.Name(t.ID), t.State, fmt.Sprint(t.ProducerID), fmt.Sprint(t.Coordinator),
					formatUnixMillis(t.StartTimestamp),
				})
			}
			s.printTable(rows...)
		})
	})
}

// formatUnixMillis formats a timestamp in RFC 3339 format, or returns "-" if it is negative.
func formatUnixMillis(ms int64) string {
	if ms < 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format(time.RFC3339)
}

func transactionShowCommand() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use: "show TRANSACTIONAL-ID", Short: "Show a transaction's state and partitions",
		Example: "minikafka transaction show payments-1",
	}, func(s *session, args []string) error {
		t, err := s.Transaction(s.ctx, args[0])
		if err != nil {
			return err
		}
		return s.printResult(t, func() { s.printTransaction(t) })
	})
}

func (s *session) printTransaction(t admin.Transaction) {
	s.printf(
		"Transactional ID %s is in state %s on coordinator %d.\nProducer ID %d, epoch %d, timeout %v, started %s.\n",
		humanize.Name(t.ID), t.State, t.Coordinator, t.ProducerID, t.ProducerEpoch,
		time.Duration(t.TimeoutMs)*time.Millisecond,
		formatUnixMillis(t.StartTimestamp))
	rows := [][]string{{"TOPIC", "PARTITIONS"}}
	for _, topic := range slices.Sorted(maps.Keys(t.Partitions)) {
		rows = append(rows, []string{topic, humanize.IDs(t.Partitions[topic], ",")})
	}
	if len(rows) > 1 {
		s.printf("\n")
		s.printTable(rows...)
	}
}

func transactionAbortCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "abort TRANSACTIONAL-ID",
		Short:   "Abort an ongoing transaction and fence its producer",
		Example: "minikafka transaction abort payments-1 --dry-run\nminikafka transaction abort payments-1",
	}
	return adminCommand(withGuard(withDryRun(cmd), admin.Deletion), func(s *session, args []string) error {
		t, err := s.Transaction(s.ctx, args[0])
		if err == nil && t.State == "Ongoing" {
			err = s.confirm(admin.Effectf(admin.Deletion,
				"this discards what %s has written to %s since %s, and fences its producer", humanize.Name(t.ID),
				humanize.Count(len(t.Partitions), "topic"), formatUnixMillis(t.StartTimestamp)))
		}
		if err != nil {
			return err
		}
		if err := s.AbortTransaction(s.ctx, t); err != nil {
			return fmt.Errorf("failed to abort the transaction: %w", err)
		}
		if s.DryRun {
			return s.printResult(t, func() { s.printTransaction(t); s.printf("\nDry run: nothing was aborted.\n") })
		}
		return s.printResult(t, func() { s.printf("Aborted the transaction of %s.\n", humanize.Name(t.ID)) })
	})
}

func findHangingCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "find-hanging [TOPIC…]",
		Short:   "Find open transactions that no coordinator will complete",
		Example: "minikafka transaction find-hanging",
	}
	minAge := cmd.Flags().Duration("min-age", admin.DefaultHangingAge,
		"ignore transactions with a more recent write; the default, 15m, is Kafka's maximum transaction timeout")
	return adminCommand(cmd, func(s *session, args []string) error {
		for _, topic := range args {
			if _, err := s.lookupTopic(topic); err != nil {
				return err
			}
		}
		hanging, err := s.HangingTransactions(s.ctx, *minAge, args...)
		if err != nil {
			return err
		}
		return s.printResult(hanging, func() {
			rows := [][]string{{"TOPIC", "PARTITION", "START-OFFSET", "PRODUCER-ID", "LAST-WRITE"}}
			for _, t := range hanging {
				rows = append(rows, []string{
					t.Topic, fmt.Sprint(t.Partition), fmt.Sprint(t.StartOffset), fmt.Sprint(t.ProducerID),
					formatUnixMillis(t.LastTimestamp),
				})
			}
			s.printTable(rows...)
		})
	})
}

func abortHangingCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "abort-hanging TOPIC",
		Short:   "Abort a transaction that find-hanging lists",
		Example: "minikafka transaction abort-hanging orders --partition 0 --start-offset 42",
	}
	partition := cmd.Flags().Int32P("partition", "p", -1, "partition of the transaction")
	offset := cmd.Flags().Int64("start-offset", -1, "first offset of the transaction")
	withGuard(cmd, admin.Deletion)
	return adminCommand(withDryRun(cmd), func(s *session, args []string) error {
		if *partition < 0 || *offset < 0 {
			return usageError("%s: --partition and --start-offset are required; see minikafka transaction find-hanging",
				cmd.CommandPath())
		}
		abort := func(c *admin.Cluster) error { return c.AbortHangingTransaction(s.ctx, args[0], *partition, *offset) }
		if s.guard.asksAboutDeletion() {
			if err := s.confirmValid(admin.Effectf(admin.Deletion,
				"this discards the records of the transaction at offset %d of %s-%d", *offset, args[0], *partition,
			), abort); err != nil {
				return err
			}
		}
		if err := abort(s.Cluster); err != nil {
			return err
		}
		s.printDryRun("Would abort the transaction at offset %d of %s-%d.", *offset, args[0], *partition)
		return s.printChange(map[string]any{"topic": args[0], "partition": *partition, "startOffset": *offset},
			fmt.Sprintf("Aborted the transaction at offset %d of %s-%d.\n", *offset, args[0], *partition))
	})
}
