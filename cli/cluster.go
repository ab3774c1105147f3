package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/cli/kafkatools"
)

func clusterCommand() *cobra.Command {
	return family("cluster", "Show the brokers, whether all is well, and the controllers", clusterInfo(), clusterHealth(), clusterQuorum())
}

func clusterInfo() *cobra.Command {
	return asks(&cobra.Command{
		Use: "info", Short: "Show the brokers, what they have and where they keep it", Args: named("", 0, 0), Example: "minikafka cluster info",
	}, func(s *session, _ []string) error {
		o, err := s.Overview(s.ctx)
		if err != nil {
			return err
		}
		return s.show(o, func() {
			s.printf("Cluster %s has %s, %s and %s.\n\n", o.ID, plural(len(o.Brokers), "broker"), plural(o.Topics, "topic"), plural(o.Partitions, "partition"))
			rows := [][]string{{"BROKER", "ADDRESS", "LEADS", "REPLICAS", "SIZE", "FREE", "DIRECTORY"}}
			for _, b := range o.Brokers {
				for _, d := range b.LogDirs {
					rows = append(rows, []string{fmt.Sprint(b.ID), b.Address, fmt.Sprint(b.Leads), fmt.Sprint(b.Replicas), size(d.Bytes), size(d.Usable), d.Path})
				}
				if len(b.LogDirs) == 0 {
					rows = append(rows, []string{fmt.Sprint(b.ID), b.Address, fmt.Sprint(b.Leads), fmt.Sprint(b.Replicas), "?", "?", b.Error})
				}
			}
			s.rows(rows...)
		})
	})
}

func clusterHealth() *cobra.Command {
	var wait time.Duration
	cmd := asks(&cobra.Command{
		Use: "health", Short: "Say whether all partitions can be used and are in sync; the status says it, too", Args: named("", 0, 0),
		Example: "minikafka cluster health --wait 30s && make deploy",
	}, func(s *session, _ []string) error {
		o, err := s.Overview(s.ctx)
		if err != nil {
			return err
		}
		if len(o.Trouble) > 0 {
			return fmt.Errorf("%s without a leader, %d not in sync:\n%s", plural(o.Offline, "partition"), o.UnderReplicated, strings.Join(o.Trouble, "\n"))
		}
		return s.show(o, func() {
			s.printf("All is well: %s, %s.\n", plural(len(o.Brokers), "broker"), plural(o.Partitions, "partition"))
		})
	})
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to wait for a broker, and for all to be well")
	once := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for end := time.Now().Add(wait); ; time.Sleep(100 * time.Millisecond) {
			if err := once(cmd, args); err == nil || Status(err) == misused || time.Now().After(end) || cmd.Context().Err() != nil {
				return err
			}
		}
	}
	return cmd
}

// controller is a node that has the metadata log.
type controller struct {
	ID   int32  `json:"id"`
	Role string `json:"role"` // leader, voter or observer
	End  int64  `json:"end"`  // of its log
	Lag  int64  `json:"lag"`  // records behind the leader
	// CaughtUp is how many milliseconds ago it had all that the leader had; -1: unknown.
	CaughtUp int64 `json:"caughtUpMs"`
}

func clusterQuorum() *cobra.Command {
	return asks(&cobra.Command{
		Use: "quorum", Short: "Show the controllers, and how far each node is in the metadata log", Args: named("", 0, 0), Example: "minikafka cluster quorum",
	}, func(s *session, _ []string) error {
		q, err := kafkatools.Quorum(s.ctx, s.client)
		if err != nil {
			return err
		}
		nodes := controllers(q)
		return s.show(nodes, func() {
			rows := [][]string{{"NODE", "ROLE", "END", "LAG", "LAST CAUGHT UP"}}
			for _, n := range nodes {
				ago := "?"
				if n.CaughtUp >= 0 {
					ago = fmt.Sprint(time.Duration(n.CaughtUp)*time.Millisecond, " ago")
				}
				rows = append(rows, []string{fmt.Sprint(n.ID), n.Role, fmt.Sprint(n.End), fmt.Sprint(n.Lag), ago})
			}
			s.rows(rows...)
		})
	})
}

// controllers are measured by the leader, whose own time is that of the answer.
func controllers(q kmsg.DescribeQuorumResponseTopicPartition) (nodes []controller) {
	var leader kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	for _, v := range q.CurrentVoters {
		if v.ReplicaID == q.LeaderID {
			leader = v
		}
	}
	add := func(role string, r kmsg.DescribeQuorumResponseTopicPartitionReplicaState) {
		c := controller{r.ReplicaID, role, r.LogEndOffset, leader.LogEndOffset - r.LogEndOffset, -1}
		if r.LastCaughtUpTimestamp >= 0 {
			c.CaughtUp = max(leader.LastCaughtUpTimestamp-r.LastCaughtUpTimestamp, 0)
		}
		nodes = append(nodes, c)
	}
	add("leader", leader)
	for _, v := range q.CurrentVoters {
		if v.ReplicaID != q.LeaderID {
			add("voter", v)
		}
	}
	for _, o := range q.Observers {
		add("observer", o)
	}
	return nodes
}

// check is something that doctor has looked at.
type check struct {
	OK     bool   `json:"ok"`
	Found  string `json:"found"`
	Remedy string `json:"remedy,omitempty"`
}

func doctorCommand() *cobra.Command {
	return asks(&cobra.Command{
		Use: "doctor", Short: "Look for what is wrong between this machine and the cluster: addresses, disks, clocks, limits", Args: named("", 0, 0),
		Long: `Look for what is wrong between this machine and the cluster: whether each broker is reached at the address that it tells its clients,
partitions in trouble, full disks, clocks that differ, and how many files a broker on this machine may open.`,
		Example: "minikafka doctor",
	}, func(s *session, _ []string) error {
		o, err := s.Overview(s.ctx)
		if err != nil {
			return err
		}
		var all []check
		for _, b := range o.Brokers {
			all = append(all, s.checkAddress(b))
			for _, d := range b.LogDirs {
				all = append(all, checkDirectory(b, d))
			}
		}
		all = append(all, checkPartitions(o), s.checkClock(), checkFiles())
		bad := 0
		for _, c := range all {
			if !c.OK {
				bad++
			}
		}
		err = s.show(all, func() {
			for _, c := range all {
				if c.OK {
					s.printf("ok   %s\n", c.Found)
				} else {
					s.printf("BAD  %s\n     %s\n", c.Found, c.Remedy)
				}
			}
		})
		if err == nil && bad > 0 {
			return fail(failed, "%s found", plural(bad, "problem"))
		}
		return err
	})
}

func (s *session) checkAddress(b admin.Broker) check {
	begin := time.Now()
	if _, err := s.client.Broker(int(b.ID)).Request(s.ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
		return check{false, fmt.Sprintf("broker %d is not reached at %s, where it tells its clients to come: %v", b.ID, b.Address, cause(err)),
			"Is it running? If so, its advertised.listeners has to be an address that this machine knows."}
	}
	return check{true, fmt.Sprintf("broker %d answers at %s, in %.1f ms", b.ID, b.Address, float64(time.Since(begin).Microseconds())/1000), ""}
}

// leastFree is the part of a disk that has to be free: below it, one more segment of each partition can be too much.
const leastFree = 0.1

func checkDirectory(b admin.Broker, d admin.LogDir) check {
	found := fmt.Sprintf("%s on broker %d has %s free of %s", d.Path, b.ID, size(d.Usable), size(d.Total))
	switch {
	case d.Error != "":
		return check{false, fmt.Sprintf("%s on broker %d: %s", d.Path, b.ID, d.Error), "Look at the disk, and at the broker's log."}
	case float64(d.Usable) < leastFree*float64(d.Total):
		return check{false, found, "Give it a larger disk, or keep records for less time: minikafka topic list shows the sizes, topic alter -c retention.ms=… changes it."}
	}
	return check{true, found, ""}
}

func checkPartitions(o *admin.Overview) check {
	if len(o.Trouble) > 0 {
		return check{false, strings.Join(o.Trouble, "; "), "minikafka topic show TOPIC says why."}
	}
	return check{true, plural(o.Partitions, "partition") + " with leaders, all in sync", ""}
}

// clockError is how much the clocks of clients and brokers may differ before records expire, or are found by time, wrongly.
const clockError = 2 * time.Second

func (s *session) checkClock() check {
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()
	q, err := kafkatools.Quorum(ctx, s.client)
	if err != nil {
		return check{false, "the controller does not tell its time: " + err.Error(), "Your user needs Describe on the cluster, and the brokers have to reach the controller."}
	}
	for _, v := range q.CurrentVoters {
		if v.ReplicaID != q.LeaderID || v.LastCaughtUpTimestamp < 0 {
			continue
		}
		if off := time.Since(time.UnixMilli(v.LastCaughtUpTimestamp)); off.Abs() > clockError {
			return check{false, fmt.Sprintf("the clock of this machine and that of controller %d differ by %v", v.ReplicaID, off.Abs().Round(time.Second)), "Set both by NTP: records get the producer's time, and expire by the broker's."}
		}
		return check{true, "the clocks agree", ""}
	}
	return check{false, "no controller leads", "Start more than half of them."}
}

// leastFiles is enough for some thousand partitions.
const leastFiles = 10_000

func checkFiles() check {
	if err := openFiles(); err != nil {
		return check{false, err.Error(), "ulimit -n 100000, or LimitNOFILE= in the unit of systemd. It is no problem if the brokers are elsewhere."}
	}
	return check{true, "a broker on this machine may open enough files", ""}
}

var errFewFiles = errors.New("a broker that is started from this shell may open less than 10,000 files")
