package cli

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/admin/balance"
	"minikafka/admin/balance/autoscale"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

// autoscaleCmd holds the flags of cluster autoscale.
type autoscaleCmd struct {
	balanceFlags
	opts                                        autoscale.Options
	kubernetes                                  autoscale.KubernetesConfig
	statefulSet, program, targetWrite, httpAddr string
	leaderRacks                                 []string
	firstID                                     int32
	dryRun                                      bool
}

func clusterAutoscaleCommand() *cobra.Command {
	var c autoscaleCmd
	cmd := &cobra.Command{
		Use:   "autoscale --min N --max N",
		Short: "Add and remove brokers as the load changes",
		Long: `Add and remove brokers through a Kubernetes StatefulSet or a program, and balance the cluster, until
interrupted. A broker is always drained before it is removed. See docs/operations/balancing.md#autoscaling.`,
		Example: "minikafka cluster autoscale --min 3 --max 9 --dry-run",
	}
	flags := cmd.Flags()
	c.register(flags)
	flags.IntVar(&c.opts.Min, "min", 0, "minimum number of brokers, including brokers that are also controllers")
	flags.IntVar(&c.opts.Max, "max", 0, "maximum number of brokers")
	flags.BoolVar(&c.dryRun, "dry-run", false, "show the number of brokers that the current load needs, and exit")
	flags.StringVar(&c.program, "exec", "",
		`program that is run with the arguments "up COUNT" or "down ID"; both must be idempotent`)
	flags.StringVar(&c.statefulSet, "statefulset", "", "Kubernetes StatefulSet to scale, as NAMESPACE/NAME")
	flags.Int32Var(&c.firstID, "first-id", 0, "with --statefulset, the broker ID of its first pod")
	flags.StringVar(&c.kubernetes.Server, "kube-server", "",
		"with --statefulset, the URL of the API server; default that of the pod's cluster")
	flags.StringVar(&c.kubernetes.TokenFile, "kube-token-file", "",
		"with --statefulset, a file with a bearer token for the API server")
	flags.StringVar(&c.kubernetes.CAFile, "kube-ca-file", "", "with --statefulset, a PEM file with the API server's CA")
	flags.Float64Var(&c.opts.TargetDiskPercent, "target-disk", 60,
		"percentage of a broker's disks that its replicas should fill at most")
	flags.StringVar(&c.targetWrite, "target-write", "50MB",
		"bytes per second that a broker should write at most, including replication")
	flags.IntVar(&c.opts.TargetReplicas, "target-replicas", 2000,
		"number of replicas that a broker should hold at most")
	flags.DurationVar(&c.opts.UpAfter, "up-after", 5*time.Minute,
		"how long the load must be high before brokers are added")
	flags.DurationVar(&c.opts.DownAfter, "down-after", 30*time.Minute,
		"how long the load must be low before each removal")
	flags.DurationVar(&c.opts.ProvisionTimeout, "provision-timeout", 10*time.Minute,
		"time after which a broker that has not started or stopped is reported")
	flags.DurationVar(&c.opts.Interval, "interval", balance.DefaultInterval, "time between measurements")
	flags.DurationVar(&c.opts.RepairAfter, "repair-after", balance.DefaultRepairAfter,
		"time after which a fenced broker's replicas are rebuilt elsewhere")
	flags.StringSliceVar(&c.leaderRacks, "leader-racks", nil, "racks that should hold the leaders; default all")
	flags.StringVar(&c.httpAddr, "http", "", "host:port at which to serve /metrics and /healthz")
	return withOutputFlag(cmd, func(s *session, _ []string) error {
		hasKubernetesFlag := flags.Changed("first-id") || c.kubernetes != autoscale.KubernetesConfig{}
		if c.statefulSet == "" && hasKubernetesFlag {
			return usageError("--first-id and the --kube flags require --statefulset")
		}
		if err := c.validate(); err != nil {
			return err
		}
		if c.dryRun {
			return cmp.Or(c.printDemand(s), s.requireEveryBroker())
		}
		return c.run(s)
	})
}

// validate checks the flags and completes c.opts.
func (c *autoscaleCmd) validate() (err error) {
	o := &c.opts
	o.Balance, err = c.settings()
	if err != nil {
		return err
	}
	o.Balance.LeaderRacks = c.leaderRacks
	rate, err := parseRate("target-write", cmp.Or(c.targetWrite, "0"), 1)
	o.TargetWriteRate = float64(rate)
	hasBothProvisioners := c.program != "" && c.statefulSet != ""
	lacksProvisioner := c.program+c.statefulSet == "" && !c.dryRun
	switch {
	case o.Min < 1 || o.Max < o.Min:
		return usageError("invalid --min %d and --max %d: both are required, with 1 <= min <= max", o.Min, o.Max)
	case hasBothProvisioners || lacksProvisioner:
		return usageError("specify one of --statefulset and --exec, or --dry-run")
	case err != nil:
		return err
	case !(o.TargetDiskPercent > 0 && o.TargetDiskPercent < o.Balance.MaxDiskPercent):
		return usageError("invalid --target-disk %g: must be a percentage above 0 and below --max-disk (%d)",
			o.TargetDiskPercent, c.maxDisk)
	case o.TargetReplicas < 1:
		return usageError("invalid --target-replicas %d: must be at least 1", o.TargetReplicas)
	case c.firstID < 0:
		return usageError("invalid --first-id %d: must not be negative", c.firstID)
	case o.UpAfter < 0 || o.DownAfter < 0:
		return usageError("invalid --up-after %v or --down-after %v: must not be negative", o.UpAfter, o.DownAfter)
	case o.RepairAfter < time.Second:
		return usageError("invalid --repair-after %v: must be at least 1s", o.RepairAfter)
	case o.Interval <= 0 || o.ProvisionTimeout <= 0:
		return usageError("invalid --interval %v or --provision-timeout %v: must be positive", o.Interval,
			o.ProvisionTimeout)
	}
	return nil
}

func (c *autoscaleCmd) printDemand(s *session) error {
	ctx, cancel := context.WithTimeout(s.ctx, balanceTimeout)
	defer cancel()
	s.printHint("measuring write rates")
	d, err := autoscale.New(s.client, nil, c.opts).Demand(ctx, balance.WriteRateSample)
	if err != nil {
		return err
	}
	forBytes := fmt.Sprint(d.ForBytes)
	if d.LacksDiskSizes {
		forBytes, d.ForBytes = "?", -1
		s.Omit("the disk usage", &kclient.UnsupportedError{API: "the disk sizes of DescribeLogDirs"})
	}
	return s.printResult(d, func() {
		s.printTable(
			[]string{"LOAD", "TOTAL", "TARGET PER BROKER", "BROKERS NEEDED"},
			[]string{
				"size",
				humanize.Bytes(d.Bytes),
				fmt.Sprintf("%g%% of its disks", c.opts.TargetDiskPercent),
				forBytes,
			},
			[]string{
				"writes",
				humanize.Bytes(int64(d.WriteRate)) + "/s",
				humanize.Bytes(int64(c.opts.TargetWriteRate)) + "/s",
				fmt.Sprint(d.ForWriteRate),
			},
			[]string{"replicas", fmt.Sprint(d.Replicas), fmt.Sprint(c.opts.TargetReplicas), fmt.Sprint(d.ForReplicas)},
			[]string{"replication factor", fmt.Sprint(d.ReplicationFactor), "-", fmt.Sprint(d.ReplicationFactor)},
		)
		s.printf("\nThe cluster has %s and needs %d (limits %d to %d).\n",
			humanize.Count(d.Brokers, "broker"), d.Desired, c.opts.Min, c.opts.Max)
	})
}

// newProvisioner returns the selected provisioner, after checking that it can be used.
func (c *autoscaleCmd) newProvisioner(ctx context.Context, s *session) (autoscale.Provisioner, error) {
	if c.program != "" {
		if _, err := exec.LookPath(c.program); err != nil {
			return nil, usageError("invalid --exec %s: must be an executable file, without arguments: %v", c.program,
				err)
		}
		return &autoscale.Program{Path: c.program, Output: s.stderr}, nil
	}
	set, err := autoscale.NewStatefulSet(c.statefulSet, c.firstID, c.kubernetes)
	if err != nil {
		return nil, usageError("%v", err)
	}
	if err := set.Check(ctx); err != nil {
		return nil, exitErrorf(exitFailure, "%v", err)
	}
	return set, nil
}

func (c *autoscaleCmd) run(s *session) error {
	ctx, stop := s.interruptible()
	defer stop()
	provisioner, err := c.newProvisioner(ctx, s)
	if err != nil {
		return err
	}
	scaler := autoscale.New(s.client, provisioner, c.opts)
	// A misspelled rack or a missing ACL should end the command instead of being retried.
	if _, err := scaler.Demand(ctx, 0); admin.IsNotFound(err) || admin.IsAuthorizationError(err) {
		return err
	}
	env, stopServer, err := s.watchEnv(c.httpAddr)
	if err != nil {
		return err
	}
	defer stopServer()
	if err := scaler.Run(ctx, env); ctx.Err() == nil {
		return err
	}
	return nil
}
