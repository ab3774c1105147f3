package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/health"
)

func clusterCommand() *cobra.Command {
	return parentCommand("cluster", "Show the brokers and the quorum, and balance partitions",
		clusterInfoCommand(), clusterHealthCommand(), clusterCheckRestartCommand(), clusterQuorumCommand(),
		clusterLossesCommand(), clusterBalanceCommand(), clusterAutoscaleCommand())
}

func clusterInfoCommand() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:     "info",
		Short:   "Show the nodes with their versions, partition counts and log directories",
		Example: "minikafka cluster info",
	}, func(s *session, _ []string) error {
		o, err := s.Overview(s.ctx)
		if err != nil {
			return err
		}
		return cmp.Or(s.printResult(o, func() { s.printOverview(o) }), s.requireEveryBroker())
	})
}

func (s *session) printOverview(o *admin.Overview) {
	brokerCount := len(o.Brokers)
	rows := [][]string{{"BROKER", "ADDRESS", "VERSION", "LEADERS", "REPLICAS", "SIZE", "FREE", "DIRECTORY"}}
	for _, b := range o.Brokers {
		row := []string{
			fmt.Sprint(b.ID), b.Address, o.Version(b.ID), fmt.Sprint(b.LeaderCount), fmt.Sprint(b.ReplicaCount),
		}
		for _, d := range b.LogDirs {
			if d.Cordoned {
				d.Path += " (cordoned)"
			}
			if d.Error != "" {
				d.Path += ": " + d.Error
			}
			rows = append(rows, append(slices.Clone(row), humanize.Bytes(d.Bytes), humanize.Bytes(d.Usable), d.Path))
		}
		if len(b.LogDirs) == 0 {
			rows = append(rows, append(row, "?", "?", cmp.Or(b.Error, "?")))
		}
	}
	for _, id := range o.Health.DownBrokers {
		if !slices.ContainsFunc(o.Brokers, func(b admin.Broker) bool { return b.ID == id }) {
			rows = append(rows, []string{fmt.Sprint(id), "?", o.Version(id), "?", "?", "?", "?", "the broker is down"})
			brokerCount++
		}
	}
	s.printf("Cluster %s has %s, %s and %s.\n\n",
		o.ID, humanize.Count(brokerCount, "broker"), humanize.Count(o.Topics, "topic"),
		humanize.Count(o.Partitions, "partition"))
	s.printTable(rows...)
	controllers := [][]string{{"CONTROLLER", "VERSION"}}
	for _, n := range o.Nodes {
		if n.IsDedicatedController {
			controllers = append(controllers, []string{fmt.Sprint(n.ID), n.Version})
		}
	}
	if len(controllers) > 1 {
		s.printf("\n")
		s.printTable(controllers...)
	}
	if o.Health.Status != health.Healthy {
		s.printf("\nThe cluster is %s: %s.\n", describeStatus(o.Health.Status), o.Health.Summary)
	}
}

func clusterQuorumCommand() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:     "quorum",
		Short:   "Show the controller quorum and each node's metadata log lag",
		Example: "minikafka cluster quorum",
	}, func(s *session, _ []string) error {
		nodes, err := s.Quorum(s.ctx)
		if err != nil {
			return err
		}
		return s.printResult(nodes, func() {
			rows := [][]string{{"NODE", "ROLE", "LOG-END-OFFSET", "LAG", "LAST-CAUGHT-UP"}}
			for _, n := range nodes {
				ago := "?"
				if n.CaughtUpMs >= 0 {
					ago = fmt.Sprint(time.Duration(n.CaughtUpMs)*time.Millisecond, " ago")
				}
				rows = append(rows, []string{
					fmt.Sprint(n.ID), n.Role, fmt.Sprint(n.LogEndOffset), fmt.Sprint(n.Lag), ago,
				})
			}
			s.printTable(rows...)
		})
	})
}

// checkResult is the outcome of one check of the doctor command.
type checkResult struct {
	OK      bool   `json:"ok"`
	Message string `json:"message"`
	// Remedy is set for a failed check, and for a passed check that is a warning.
	Remedy string `json:"remedy,omitempty"`
	// IsNote is true for a reader's state, for a finding that can be intended, and for ActivityGaps.
	IsNote bool `json:"isNote,omitempty"`
	// IsInfo is true for a fact that is as normal in a correct application as in a faulty one.
	IsInfo bool `json:"isInfo,omitempty"`
	// ActivityGaps is set in the note that says why findings about applications may be missing.
	ActivityGaps []string `json:"activityGaps,omitempty"`
}

func doctorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Run the health check and look for risks in the setup",
		Long: `Check that every broker is reachable at its advertised address, report the problems that
"cluster health" finds, and look for low disk space, clock skew, nodes with different versions, and a low
open file limit on this host.
Show whether the cluster survives the loss of any one node or rack, and what would stop. Show whether
the brokers sync each write, and warn if they disagree or topics opt out. List the findings about
applications and the readers whose records have stopped, if the brokers record what their clients do.

--bundle also writes an archive for a bug report, with the checks, health, quorum, partitions, groups,
transactions, configs, events and recent metrics. It has no records, credentials, logs or findings about
applications, and omits the values of free-form configs. It does name hosts, directories, topics, groups and
transactional IDs.`,
		Example: "minikafka doctor\nminikafka doctor --bundle report.tar.gz",
	}
	bundle := cmd.Flags().String("bundle", "", "also write a .tar.gz archive for a bug report to this new file")
	return withOutputFlag(cmd, func(s *session, _ []string) error {
		var results []checkResult
		var explanation explain.Summary // The bundle omits it, because it has client IDs and free text.
		err := s.withTimeout(requestTimeout, func() (err error) {
			awaitExplanation := s.StartExplanation(s.ctx, explain.Selector{IsOverview: true})
			results, err = s.runChecks()
			if err == nil {
				explanation = awaitExplanation()
			}
			return err
		})
		if *bundle != "" {
			if err := s.writeBundle(*bundle, cmd.Root().Version, results, err); err != nil {
				return exitErrorf(exitFailure, "failed to write the bundle: %w", err)
			}
			_, _ = fmt.Fprintf(s.stderr, "wrote %s; review it before you share it\n", *bundle)
		}
		if err != nil {
			return err
		}
		return s.printChecks(append(results, checkApplications(explanation)...))
	})
}

func (s *session) runChecks() ([]checkResult, error) {
	o, err := s.Overview(s.ctx)
	if err != nil {
		return nil, err
	}
	results := checkHealth(&o.Health, o.InternalPartitions)
	var reachable []int32
	for _, b := range o.Brokers {
		address := s.checkAdvertisedAddress(b)
		results = append(results, address)
		if address.OK {
			reachable = append(reachable, b.ID)
		}
		for _, d := range b.LogDirs {
			if d.Total >= 0 || d.Error != "" { // Overview has recorded the omission.
				results = append(results, checkLogDir(b, d))
			}
		}
	}
	if o.Health.Controller >= 0 {
		results = append(results, s.checkClockSkew())
	}
	results = append(results, checkVersions(o.Nodes)...)
	results = append(results, s.checkRedundancy(o.Brokers, &o.Health)...)
	if len(reachable) > 0 {
		results = append(results, s.checkDurability(reachable)...)
	}
	return append(results, checkOpenFileLimit()), nil
}

// checkVersions returns a warning if nodes run different versions, or else a note if only some versions are known.
func checkVersions(nodes []admin.Node) []checkResult {
	byVersion := map[string][]int32{}
	for _, n := range nodes {
		byVersion[n.Version] = append(byVersion[n.Version], n.ID)
	}
	if len(byVersion) < 2 {
		return nil
	}
	var parts []string
	for _, version := range slices.Sorted(maps.Keys(byVersion)) {
		ids := byVersion[version]
		noun := "nodes"
		if len(ids) == 1 {
			noun = "node"
		}
		parts = append(parts, fmt.Sprintf("%s on %s %s", version, noun, humanize.IDSeries(ids)))
	}
	versions := strings.Join(parts, "; ")
	delete(byVersion, admin.UnknownVersion)
	if len(byVersion) == 1 {
		return []checkResult{{
			OK: true, IsNote: true, Message: "the cluster may run different versions: " + versions,
			Remedy: "A node's version is unknown if it does not respond or runs Apache Kafka.",
		}}
	}
	return []checkResult{{
		OK: true, Message: "the cluster runs different versions: " + versions,
		Remedy: "Finish the upgrade or roll it back before you enable new features; see docs/operations/balancing.md.",
	}}
}

// checkApplications returns a warning for each finding, a note for each reader that has a problem,
// one line for the groups that have a backlog but no reader, and a note if findings may be missing.
func checkApplications(e explain.Summary) (results []checkResult) {
	for _, f := range e.Findings {
		results = append(results, checkResult{
			OK: true, Message: f.Problem + ". " + f.Cause, Remedy: f.Remedy, IsNote: f.IsNote,
		})
	}
	var unattended []string
	for _, t := range e.Topics {
		for _, r := range t.Readers {
			if r.IsProblem {
				results = append(results,
					checkResult{OK: true, IsNote: true, Message: r.Sentence(), Remedy: strings.Join(r.Hints, " ")})
			} else if r.State == explain.NoReader && r.IsGroup && r.Waiting > 0 {
				unattended = append(unattended, r.Sentence())
			}
		}
	}
	if len(unattended) > 0 {
		message := unattended[0]
		if len(unattended) > 1 {
			message += "; minikafka trace shows " + humanize.Count(len(unattended)-1, "more such line")
		}
		results = append(results, checkResult{OK: true, IsInfo: true, Message: message})
	}
	if len(e.Gaps) > 0 {
		results = append(results, checkResult{
			OK: true, Message: strings.Join(e.Gaps, " "), IsNote: true, ActivityGaps: e.Gaps,
		})
	}
	return results
}

// printChecks prints the results and returns an error if a check failed.
func (s *session) printChecks(results []checkResult) error {
	failures := 0
	for _, c := range results {
		if !c.OK {
			failures++
		}
	}
	err := s.printResult(results, func() {
		for _, c := range results {
			switch {
			case !c.OK:
				s.printf("FAIL %s\n     %s\n", c.Message, c.Remedy)
			case c.IsInfo:
				s.printf("INFO %s\n", c.Message)
			case c.IsNote && c.Remedy == "":
				s.printf("NOTE %s\n", c.Message)
			case c.IsNote:
				s.printf("NOTE %s\n     %s\n", c.Message, c.Remedy)
			case c.Remedy != "":
				s.printf("WARN %s\n     %s\n", c.Message, c.Remedy)
			default:
				s.printf("OK   %s\n", c.Message)
			}
		}
	})
	if err == nil && failures > 0 {
		return exitErrorf(exitFailure, "%s found", humanize.Count(failures, "problem"))
	}
	return err
}

func (s *session) checkAdvertisedAddress(b admin.Broker) checkResult {
	ctx, cancel := context.WithTimeout(s.ctx, 2*time.Second)
	defer cancel()
	start := time.Now()
	if _, err := kclient.Send(ctx, kclient.Broker(s.client, b.ID), kclient.NewAPIVersionsRequest()); err != nil {
		return checkResult{
			OK: false,
			Message: fmt.Sprintf("broker %d is unreachable at its advertised address %s: %v",
				b.ID, b.Address, connectErrorCause(err)),
			Remedy: s.advertisedAddressRemedy(b.ID, err),
		}
	}
	return checkResult{
		OK: true,
		Message: fmt.Sprintf("broker %d is reachable at %s (%.1f ms)",
			b.ID, b.Address, float64(time.Since(start).Microseconds())/1000),
		Remedy: "",
	}
}

// A disk needs minFreeDiskRatio of its size or ampleFreeDiskBytes free, whichever is less. Below that, one more
// segment per partition could fill it. The console's cluster.tsx has the same limits.
const (
	minFreeDiskRatio   = 0.1
	ampleFreeDiskBytes = 20e9
)

func checkLogDir(b admin.Broker, d admin.LogDir) checkResult {
	usage := fmt.Sprintf("%s on broker %d has %s free of %s",
		d.Path, b.ID, humanize.Bytes(d.Usable), humanize.Bytes(d.Total))
	switch {
	case d.Error != "":
		return checkResult{
			OK:      false,
			Message: fmt.Sprintf("%s on broker %d: %s", d.Path, b.ID, d.Error),
			Remedy:  "Check the disk and the broker log.",
		}
	case float64(d.Usable) < min(minFreeDiskRatio*float64(d.Total), ampleFreeDiskBytes):
		return checkResult{
			OK:      false,
			Message: usage,
			Remedy:  "Add disk space or reduce retention: minikafka topic list shows topic sizes, and topic alter -c retention.ms=… changes retention.",
		}
	}
	return checkResult{OK: true, Message: usage, Remedy: ""}
}

// checkHealth returns one failed check for each problem in r, or one passed check, and a warning
// for each notice. internal is the number of partitions in r that belong to internal topics.
func checkHealth(r *health.Report, internal int) (results []checkResult) {
	for i := range r.Problems {
		results = append(results, checkResult{
			OK:      false,
			Message: r.Problems[i].Detail(),
			Remedy:  r.Problems[i].Remedy,
		})
	}
	ofInternal := ""
	if internal > 0 { // ACLs can hide them.
		ofInternal = fmt.Sprintf(" (%d internal)", internal)
	}
	if len(results) == 0 {
		results = []checkResult{{
			OK:      true,
			Message: "cluster is " + describeHealthy(r) + ": " + r.Summary + ofInternal,
			Remedy:  "",
		}}
	}
	for i := range r.Notices {
		results = append(results, checkResult{
			OK:      true,
			Message: r.Notices[i].Detail(),
			Remedy:  r.Notices[i].Remedy,
		})
	}
	return results
}

// maxClockSkew is the tolerated clock difference between clients and brokers. Larger skew distorts
// time-based retention and timestamp lookups.
const maxClockSkew = 2 * time.Second

func (s *session) checkClockSkew() checkResult {
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()
	q, err := s.DescribeQuorum(ctx)
	if err != nil {
		return checkResult{
			OK:      false,
			Message: "failed to read the controller's clock: " + err.Error(),
			Remedy:  "The principal needs Describe on the cluster, and the brokers must be able to reach the controller.",
		}
	}
	for _, v := range q.CurrentVoters {
		if v.ReplicaID != q.LeaderID || v.LastCaughtUpTimestamp < 0 {
			continue
		}
		if skew := time.Since(time.UnixMilli(v.LastCaughtUpTimestamp)); skew.Abs() > maxClockSkew {
			return checkResult{
				OK: false,
				Message: fmt.Sprintf("clock skew between this host and controller %d is %v",
					v.ReplicaID, skew.Abs().Round(time.Second)),
				Remedy: "Synchronize both clocks with NTP: records carry the producer's timestamp but expire by the broker's clock.",
			}
		}
		return checkResult{OK: true, Message: "clocks are synchronized", Remedy: ""}
	}
	return checkResult{
		OK:      false,
		Message: "the controller quorum has no leader",
		Remedy:  "Start a majority of the controllers.",
	}
}

// minOpenFiles is an open file limit that suffices for a few thousand partitions.
const minOpenFiles = 10_000

func checkOpenFileLimit() checkResult {
	if err := validateOpenFileLimit(); err != nil {
		return checkResult{
			OK:      false,
			Message: err.Error(),
			Remedy:  "Run ulimit -n 100000, or set LimitNOFILE= in the systemd unit. Ignore this if the brokers run on other hosts.",
		}
	}
	return checkResult{
		OK:      true,
		Message: "the open file limit on this host is sufficient for a broker",
		Remedy:  "",
	}
}

var errLowOpenFileLimit = errors.New("the open file limit of this shell is below 10,000, which is too low for a broker")
