package cli

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/admin/balance"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

func brokerStrayCommand() *cobra.Command {
	return parentCommand("stray", "List and delete the logs that brokers have set aside",
		strayListCommand(), strayDeleteCommand())
}

func strayListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [ID…]",
		Short: "List the stray logs of all or the given brokers, and show which are redundant",
		Long: `A broker renames a log to *-stray instead of deleting it if the log is corrupt or is not assigned to the
broker at startup. A log is redundant if its replica was reassigned away, the partition is fully replicated
and its leader has all of the log's records. See docs/operations/balancing.md#stray-logs.`,
		Example: "minikafka broker stray list",
	}
	return adminCommand(cmd, func(s *session, args []string) error {
		logs, err := s.listStrayLogs(args, true)
		if err != nil {
			return err
		}
		return s.printResult(logs, func() { s.printStrayLogs(logs) })
	})
}

// listStrayLogs returns the stray logs of the brokers in args, or of all brokers if there are none.
// isResult is true if the list is the command's result, which a broker that is down makes incomplete.
func (s *session) listStrayLogs(args []string, isResult bool) (_ []balance.StrayLog, err error) {
	var ids []int32
	if len(args) > 0 {
		ids, err = parseBrokerIDs(args)
		if err != nil {
			return nil, err
		}
	}
	if err := s.RequireMiniKafka(s.ctx, "listing stray logs"); err != nil {
		return nil, err
	}
	logs, reporting, err := balance.ListStrayLogs(s.ctx, s.client)
	if err != nil {
		return nil, err
	}
	s.unreachable.Store(nil)
	for _, id := range ids {
		if reports, registered := reporting[id]; !registered {
			return nil, admin.Errorf(admin.ErrNotFound, "broker %d is not registered", id)
		} else if !reports {
			return nil, exitErrorf(exitUnavailable, "broker %d is down, or does not report its stray logs", id)
		}
	}
	for id, reports := range reporting {
		if !reports && len(ids) == 0 {
			s.RecordGaps(admin.Gap{
				Action:       "list the stray logs of",
				Subject:      fmt.Sprint("broker ", id),
				Cause:        "the broker is down or does not report them",
				OmitsEntries: isResult,
			})
		}
	}
	return slices.DeleteFunc(append([]balance.StrayLog{}, logs...), func(l balance.StrayLog) bool {
		return len(ids) > 0 && !slices.Contains(ids, l.Broker)
	}), nil
}

func (s *session) printStrayLogs(logs []balance.StrayLog) {
	if len(logs) == 0 && s.isComplete() {
		s.printf("No stray logs.\n")
		return
	}
	logs = slices.SortedStableFunc(slices.Values(logs), func(a, b balance.StrayLog) int {
		return cmp.Or(topics.CompareUserFirst(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	rows := [][]string{{"BROKER", "PATH", "SIZE", "STATE"}}
	for i := range logs {
		l := &logs[i]
		state := "redundant"
		if !l.Redundant {
			state = "kept: " + l.KeptBecause
		}
		rows = append(rows, []string{fmt.Sprint(l.Broker), l.Path(), humanize.Bytes(l.Bytes), state})
	}
	s.printTable(rows...)
}

// strayDeleteCmd holds the flags of broker stray delete.
type strayDeleteCmd struct {
	names         []string
	allowDataLoss bool
}

// strayDeletion is the output of broker stray delete.
type strayDeletion struct {
	Deleted []balance.StrayLog `json:"deleted"` // In a dry run, the logs that would be deleted.
	Kept    []balance.StrayLog `json:"kept"`
	DryRun  bool               `json:"dryRun"`
}

func strayDeleteCommand() *cobra.Command {
	var c strayDeleteCmd
	cmd := &cobra.Command{
		Use:   "delete [ID…]",
		Short: "Delete the redundant stray logs of all or the given brokers",
		Long: `Delete the stray logs that "broker stray list" shows as redundant. The others may hold the only copy of
acknowledged records, and are deleted only with --allow-data-loss and the IDs of their brokers.`,
		Example: "minikafka broker stray delete --dry-run\nminikafka broker stray delete 4 --allow-data-loss",
	}
	cmd.Flags().StringSliceVar(&c.names, "name", nil, "delete only the logs with these directory names or paths")
	cmd.Flags().BoolVar(&c.allowDataLoss, "allow-data-loss", false, "also delete the logs that are not redundant")
	return withOutputFlag(withDryRun(cmd), func(s *session, args []string) error {
		if c.allowDataLoss && len(args) == 0 {
			return usageError("--allow-data-loss requires the IDs of the brokers")
		}
		return s.withTimeout(balanceTimeout, func() error { return c.run(s, args) })
	})
}

func (c *strayDeleteCmd) run(s *session, args []string) error {
	logs, err := s.listStrayLogs(args, false)
	if err != nil {
		return err
	}
	result, err := c.selectLogs(logs)
	result.DryRun = s.DryRun
	if err == nil && !s.DryRun {
		err = balance.DeleteStrayLogs(s.ctx, s.client, result.Deleted)
	}
	if err != nil {
		return err
	}
	return s.printResult(result, func() {
		if len(result.Deleted)+len(result.Kept) > 0 {
			s.printStrayLogs(slices.Concat(result.Deleted, result.Kept))
		}
		s.printf("%s %s.\n", s.outcome("Deleted", "Would delete"), describeStrayLogs(result.Deleted))
		if len(result.Kept) > 0 {
			s.printf("Keeping %s. To delete them, give their broker's ID and --allow-data-loss.\n",
				describeStrayLogs(result.Kept))
		}
	})
}

// selectLogs divides the logs that the flags select into those to delete and those to keep.
func (c *strayDeleteCmd) selectLogs(logs []balance.StrayLog) (strayDeletion, error) {
	result := strayDeletion{Deleted: []balance.StrayLog{}, Kept: []balance.StrayLog{}}
	unmatched := slices.Clone(c.names)
	for i := range logs {
		l := &logs[i]
		matches := func(name string) bool {
			// The broker logs a relative path if log.dirs has one, and a shell completes it with a slash.
			return name == l.Name || strings.HasSuffix("/"+l.Path(), "/"+path.Clean(name))
		}
		unmatched = slices.DeleteFunc(unmatched, matches)
		switch {
		case len(c.names) > 0 && !slices.ContainsFunc(c.names, matches):
		case l.Redundant || c.allowDataLoss:
			result.Deleted = append(result.Deleted, *l)
		case len(c.names) > 0:
			return result, exitErrorf(exitFailure,
				"not deleting %s without --allow-data-loss: %s", l.Name, l.KeptBecause)
		default:
			result.Kept = append(result.Kept, *l)
		}
	}
	if len(unmatched) > 0 {
		return result, admin.Errorf(admin.ErrNotFound,
			"no stray log is named %s; see minikafka broker stray list", unmatched[0])
	}
	return result, nil
}

func describeStrayLogs(logs []balance.StrayLog) string {
	var bytes int64
	for i := range logs {
		bytes += logs[i].Bytes
	}
	return fmt.Sprintf("%s of %s", humanize.Count(len(logs), "stray log"), humanize.Bytes(bytes))
}
