package cli

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/health"
)

// healthPollInterval is the delay between the attempts of --wait.
const healthPollInterval = 200 * time.Millisecond

func clusterHealthCommand() *cobra.Command {
	return waitingCommand(&cobra.Command{
		Use:   "health",
		Short: "Report the cluster's problems, causes first; exit nonzero if it has any",
		Long: `Query every broker and the controller quorum. The status is healthy, degraded (clients are served
with reduced redundancy), unhealthy (some writes or all metadata changes fail) or unknown (data
is stale or a broker does not respond). A check that the cluster does not support, or does not
permit, is left out with a note. For all checks, the principal needs Describe on the cluster.

"minikafka health --bootstrap-server" is the same check. "minikafka doctor" also looks for risks in the setup.`,
		Example: "minikafka cluster health --wait 30s && make deploy",
	}, func(s *session, _ []string) (verdict, error) {
		r, err := s.Health(s.ctx)
		if err != nil {
			return verdict{}, err
		}
		for i := range r.Problems {
			p, a := &r.Problems[i], s.unreachable.Load()
			if p.Code == health.NodeUnreachable && a != nil && *p.Node == a.id {
				p.Remedy = s.advertisedAddressRemedy(a.id, a.cause)
			}
		}
		return verdict{
			r,
			r.Status == health.Healthy,
			fmt.Sprintf("cluster is %s: %s", describeStatus(r.Status), r.Summary),
			func() { s.printHealth(r) },
		}, nil
	})
}

// WithClusterHealth makes probe, the health check of the local broker, run "cluster health" instead if a
// connection flag is set. So do the environment and the current profile, unless a flag of probe is set or
// isLocalByDefault is true. Both commands have --wait.
func WithClusterHealth(probe *cobra.Command, isLocalByDefault bool) *cobra.Command {
	cluster, runProbe := clusterHealthCommand(), probe.RunE
	probe.Flags().SetNormalizeFunc(resolveFlagAlias)
	probe.Flags().AddFlagSet(cluster.Flags())
	probe.RunE = func(cmd *cobra.Command, args []string) error {
		var localFlag, clusterFlag string
		cmd.Flags().Visit(func(f *pflag.Flag) {
			if cluster.Flags().Lookup(f.Name) == nil {
				localFlag = f.Name
			} else if f.Name != "wait" {
				clusterFlag = f.Name
			}
		})
		hasDefaultCluster := cmp.Or(os.Getenv(brokersEnvVar), os.Getenv(commandConfigEnvVar), currentProfile()) != ""
		prefersLocal := localFlag != "" || isLocalByDefault || !hasDefaultCluster
		switch {
		case localFlag != "" && clusterFlag != "":
			return usageError("--%s selects the local broker, and cannot be combined with --%s", localFlag, clusterFlag)
		case clusterFlag == "" && prefersLocal:
			return runProbe(cmd, args)
		}
		_ = cluster.Flags().Set("wait", cmd.Flag("wait").Value.String()) // The value is a valid duration.
		return cluster.RunE(cmd, args)
	}
	return probe
}

func (s *session) printHealth(r *health.Report) {
	if r.Status == health.Healthy {
		s.printf("Cluster is %s: %s.\n", describeHealthy(r), r.Summary)
	} else {
		s.printf("Cluster is %s:\n", describeStatus(r.Status))
	}
	for i := range r.Problems {
		s.printf("- %s\n  %s\n", r.Problems[i].Detail(), r.Problems[i].Remedy)
	}
	for i := range r.Notices {
		s.printf("Note: %s.\n  %s\n", r.Notices[i].Detail(), r.Notices[i].Remedy)
	}
	if r.Controller >= 0 {
		s.printf("Active controller: %d (voters: %s)\n", r.Controller, humanize.IDs(r.Voters, ", "))
	}
	if len(r.DownBrokers) > 0 {
		s.printf("Brokers down: %s\n", humanize.IDs(r.DownBrokers, ", "))
	}
	if r.Reassigning > 0 {
		s.printf("Reassigning: %s\n", humanize.Count(r.Reassigning, "partition"))
	}
}

// describeHealthy returns the words that follow "cluster is" for a report without problems.
func describeHealthy(r *health.Report) string {
	if r.IsRestricted {
		return "healthy as far as this user may see"
	}
	return "healthy"
}

// describeStatus returns the words that follow "cluster is".
func describeStatus(status health.Status) string {
	if status == health.Unknown {
		return "in an unknown state"
	}
	return string(status)
}

func clusterCheckRestartCommand() *cobra.Command {
	var opts health.RestartOptions
	cmd := waitingCommand(&cobra.Command{
		Use:   "check-restart NODE",
		Short: "Check that a node can be stopped without an outage; exit nonzero if not",
		Long: `Check that the controller quorum and every partition remain available while the node is stopped.
The check fails if another broker does not respond or the metadata is stale. It takes no lock, so
restart one node at a time.`,
		Example: "minikafka cluster check-restart 2 --wait 10m && ssh kafka2 systemctl restart minikafka",
	}, func(s *session, args []string) (verdict, error) {
		node, err := strconv.ParseInt(args[0], 10, 32)
		if err != nil {
			return verdict{}, usageError("invalid node ID %q: must be a number", args[0])
		}
		c, err := s.CheckRestart(s.ctx, int32(node), opts)
		if err != nil {
			return verdict{}, err
		}
		v := verdict{result: c, ok: c.Safe, print: func() { s.printRestartCheck(c, opts) }}
		if !c.Safe {
			v.failure = fmt.Sprintf("node %d is not safe to restart: %s", node, c.Reasons[0].Message)
		}
		return v, nil
	})
	cmd.Flags().BoolVar(&opts.AllowUnavoidable, "allow-unavoidable", false,
		"accept an outage that waiting cannot prevent, such as that of a topic with one replica")
	cmd.Flags().BoolVar(&opts.AllowTLSProblems, "allow-tls-problems", false,
		"accept rejected TLS files and failing handshakes, if the restart is what corrects them")
	return cmd
}

func (s *session) printRestartCheck(c *health.RestartCheck, opts health.RestartOptions) {
	if c.Safe {
		s.printf("Node %d is safe to restart.\n", c.Node)
	} else {
		s.printf("Node %d is not safe to restart:\n", c.Node)
	}
	for _, r := range c.Reasons {
		s.printf("- %s\n", r.Message)
		if len(r.Examples) > 0 {
			s.printf("  For example: %s\n", strings.Join(r.Examples, ", "))
		}
		switch {
		case opts.Accepts(r):
		case r.Unavoidable:
			s.printf("  Waiting does not help. Correct the configuration, or pass --allow-unavoidable.\n")
		case r.TLS:
			s.printf("  Correct the TLS files. If the restart does that, pass --allow-tls-problems.\n")
		}
	}
}

// verdict is the outcome of one attempt of a waitingCommand.
type verdict struct {
	result  any // Printed with --output json or yaml.
	ok      bool
	failure string // The command's error message if ok is false.
	print   func()
}

// waitingCommand makes cmd repeat check, reconnecting each time, until it passes or --wait has
// elapsed. Only the last verdict is printed.
func waitingCommand(cmd *cobra.Command, check func(*session, []string) (verdict, error)) *cobra.Command {
	var wait time.Duration
	var deadline time.Time
	var printed bool
	var lastFailure string
	adminCommand(cmd, func(s *session, args []string) error {
		v, err := check(s, args)
		if err != nil {
			return err
		}
		s.unreachable.Store(nil) // The verdict accounts for unreachable brokers.
		printed = v.ok || !time.Now().Before(deadline)
		if printed {
			err = s.printResult(v.result, v.print)
			if err != nil || v.ok {
				return err
			}
		} else {
			s.ClearGaps() // Only the printed result has a note.
			if v.failure != lastFailure {
				s.printHint("waiting: %s", v.failure)
				lastFailure = v.failure
			}
		}
		return exitErrorf(exitFailure, "%s", v.failure)
	})
	cmd.Flags().DurationVar(&wait, "wait", 0,
		"how long to wait for the cluster to become reachable and the check to pass")
	attempt := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for deadline, printed = time.Now().Add(wait), false; ; time.Sleep(healthPollInterval) {
			last := !time.Now().Before(deadline)
			if err := attempt(cmd, args); printed || last || ExitCode(err) == exitUsage || cmd.Context().Err() != nil {
				return err
			}
		}
	}
	return cmd
}
