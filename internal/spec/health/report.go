package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// Status is the health of a cluster, or the severity of a problem.
type Status string

// The statuses, in increasing order of precedence.
const (
	Healthy   Status = "healthy"   // All data is current and shows no problem.
	Degraded  Status = "degraded"  // Clients are served, with less redundancy than configured.
	Unknown   Status = "unknown"   // Data is stale or missing, so clients may be affected.
	Unhealthy Status = "unhealthy" // Some writes or all metadata changes fail.
)

// Statuses returns every Status, in increasing order of precedence.
func Statuses() []Status { return []Status{Healthy, Degraded, Unknown, Unhealthy} }

// Code identifies a kind of problem. Codes are stable: metrics and alert rules use them.
type Code string

// The problem codes. docs/operations/runbook.md describes each one.
const (
	NoQuorum             Code = "no_quorum"
	BrokerDown           Code = "broker_down"
	DiskFailed           Code = "disk_failed"
	DiskStalled          Code = "disk_stalled"
	DiskFull             Code = "disk_full"
	DiskSlow             Code = "disk_slow"
	AddressConflict      Code = "address_conflict"
	NodeUnreachable      Code = "node_unreachable"
	ControllerDown       Code = "controller_down"
	ControllerNotVoting  Code = "controller_not_voting"
	CorruptReplica       Code = "corrupt_replica"
	RecordsSetAside      Code = "records_set_aside"
	CompactionFailed     Code = "compaction_failed"
	ClockUntrusted       Code = "clock_untrusted"
	LogUnavailable       Code = "log_unavailable"
	LogsLoading          Code = "logs_loading"
	ConfigNotApplied     Code = "config_not_applied"
	ConfigReloadFailing  Code = "config_reload_failing"
	ProducerLimit        Code = "producer_limit"
	InternalTopicMissing Code = "internal_topic_missing"
	SingleReplicaDefault Code = "single_replica_default"
	TooFewReplicas       Code = "too_few_replicas"
	MemoryLimit          Code = "memory_limit"
	ReplicationFailing   Code = "replication_failing"
	PeerUnreachable      Code = "peer_unreachable"
	SlowCommits          Code = "slow_commits"
	HangingTransaction   Code = "hanging_transaction"
	LogOutputBlocked     Code = "log_output_blocked"
	TaskFailing          Code = "task_failing"
	MirrorDegraded       Code = "mirror_degraded"
	RegistryUnavailable  Code = "schema_registry_unavailable"
	RegistryDegraded     Code = "schema_registry_degraded"
	StrayLogsFound       Code = "stray_logs"
	StaleData            Code = "stale_data"
	QuorumAtRisk         Code = "quorum_at_risk"
	PartitionsOffline    Code = "partitions_offline"
	UnderMinISR          Code = "under_min_isr"
	UnderReplicated      Code = "under_replicated"
	RestoreIncomplete    Code = "restore_incomplete"
	TopicFrozen          Code = "topic_frozen"
)

// MirrorTaskPrefix precedes the name of a mirror in the name of its sync task.
const MirrorTaskPrefix = "mirror."

const uncleanElection = "kafka-leader-election --election-type unclean --topic TOPIC --partition N"

const brokerDownRemedy = "Start the broker. If its host or disk is lost, start it with the same node.id and " +
	"addresses, and an empty data directory."

type codeInfo struct {
	code   Code
	remedy string
}

// codeTable returns the codes in report order: causes precede their consequences.
func codeTable() []codeInfo {
	return []codeInfo{
		{DiskStalled, "Check the disk and the kernel log. The node recovers when the disk responds."},
		{NoQuorum, "Start a majority of the controllers and check the network between them."},
		{BrokerDown, brokerDownRemedy},
		{DiskFailed, "Repair or replace the disk, then restart the node."},
		{DiskFull, "Add disk space, reduce retention or delete a topic."},
		{DiskSlow, "Check the disk and its load. The node's replicas return when writes are fast again."},
		{
			AddressConflict,
			"Give each broker its own address in advertised.listeners, and restart the brokers that you changed.",
		},
		{
			NodeUnreachable,
			"Check that the broker is running and that its advertised.listeners is reachable from this host.",
		},
		{ControllerDown, "Start the controller, and check its network and its metadata disk."},
		{ControllerNotVoting, "Wait for it to catch up. Do not stop another controller until it votes again."},
		{CorruptReplica, "Start the other replicas, and check the disk. It is rebuilt when an intact one runs."},
		{RecordsSetAside, lossRemedy(resendAdvice)},
		{CompactionFailed, "Find \"compaction failed\" in the broker's log, correct the cause and restart the broker."},
		{
			ClockUntrusted,
			"Check the host's time synchronization. Deletion resumes once the clock is steady and agrees with its peers.",
		},
		{LogUnavailable, "Correct the cause and restart the node; see docs/operations/runbook.md#kafkalogunavailable."},
		{ConfigNotApplied, "Find \"dynamic\" in the node's error log, then correct the config or delete it with `minikafka config unset`."},
		{ConfigReloadFailing, "Find \"failed to reload\" in the node's log, then restore the store or correct the value. The node may not start until then."},
		{
			ProducerLimit,
			"Find the application that keeps creating producers for that partition, or raise the memory limit.",
		},
		{PeerUnreachable, "Check the network, firewall rules and connection limits of the inter-broker listener."},
		{MemoryLimit, "Stop or correct the largest holder, delete unused groups or topics, or raise the memory limit."},
		{InternalTopicMissing, "Start more brokers, or lower the topic's configured replication factor or partitions."},
		{
			SingleReplicaDefault,
			"Set offsets.topic.replication.factor, transaction.state.log.replication.factor and " +
				"share.coordinator.state.topic.replication.factor on all brokers, restart them, and run " +
				"minikafka cluster balance.",
		},
		{TooFewReplicas, "Run minikafka cluster balance, which adds the missing replicas of internal topics."},
		{ReplicationFailing, "Correct the cause; the follower's log has the full error. It retries by itself."},
		{SlowCommits, "Check the disks, the network and the load of the partitions' replicas."},
		{
			HangingTransaction,
			"Find it with minikafka transaction find-hanging, and end it with minikafka transaction abort-hanging.",
		},
		{LogOutputBlocked, "Check the reader of the node's standard error, such as journald or the log driver."},
		{TaskFailing, "Correct the cause; the node's log has the full error. The task retries by itself."},
		{MirrorDegraded, "Run minikafka mirror show NAME, which shows the cause and the next step."},
		{StaleData, "Check the node's connection to the controllers."},
		{LogsLoading, "Wait for the broker to open its logs; its /startupz shows the progress."},
		{QuorumAtRisk, "Restore the missing controllers before you stop another one."},
		{PartitionsOffline, "Start the brokers that host these partitions; minikafka topic show TOPIC lists them."},
		{UnderMinISR, "Bring the out-of-sync replicas back; minikafka topic show TOPIC lists them."},
		{UnderReplicated, "Start the brokers, or wait for the replicas; minikafka topic show TOPIC lists them."},
		{
			RestoreIncomplete,
			"Wait for the restore. If it was interrupted, it can also stall the topic's consumers; " +
				"minikafka topic show TOPIC tells how to resume or abandon it.",
		},
		{
			TopicFrozen,
			"If another cluster has taken over and still has its mirror, run minikafka mirror failback. If it has " +
				"deleted the mirror, delete the topic. If none has taken over, run minikafka mirror unfreeze.",
		},
		{RegistryUnavailable, "Start the brokers that host the topic _schemas; minikafka topic show _schemas lists them."},
		{RegistryDegraded, "Find \"schema registry\" in the log of the leader of the topic _schemas."},
		{StrayLogsFound, "Run minikafka broker stray list, which shows the copies that can be deleted."},
	}
}

// Codes returns every Code, in report order.
func Codes() (codes []Code) {
	for _, c := range codeTable() {
		codes = append(codes, c.code)
	}
	return codes
}

// Problem is one fault or one consequence of a fault.
type Problem struct {
	Code     Code      `json:"code"`
	Severity Status    `json:"severity"`
	Message  string    `json:"message"`
	Remedy   string    `json:"remedy"`
	Node     *int32    `json:"node,omitempty"` // Nil if the problem is not specific to a node.
	Since    time.Time `json:"since,omitzero"` // Zero if unknown.
	// Partitions is the number of affected partitions, and Examples names up to ten of them.
	Partitions int      `json:"partitions,omitempty"`
	Examples   []string `json:"examples,omitempty"`
}

// Report is the health of a cluster.
type Report struct {
	Status Status `json:"status"`
	// IsRestricted is true if the report covers only what the principal's ACLs let it see.
	IsRestricted bool `json:"isRestricted,omitempty"`
	// Summary is the message of the first problem, or the cluster's size if there is none.
	Summary  string    `json:"summary"`
	Time     time.Time `json:"time"`
	Problems []Problem `json:"problems"` // Causes first, then their consequences.
	// Notices holds the conditions that deserve attention but do not affect Status. Their severity is Healthy.
	Notices []Problem `json:"notices,omitempty"`
	// Controller is the active controller, or -1 if there is none or it is unknown.
	Controller  int32   `json:"controller"`
	Voters      []int32 `json:"voters"` // Empty if no active controller responded.
	LiveBrokers []int32 `json:"liveBrokers"`
	DownBrokers []int32 `json:"downBrokers"`
	// Partition counts. A partition is in at most one of Offline, UnderMinISR and UnderReplicated.
	Partitions      int `json:"partitions"`
	Offline         int `json:"offline"`
	UnderMinISR     int `json:"underMinIsr"`
	UnderReplicated int `json:"underReplicated"`
	Reassigning     int `json:"reassigning"`
}

// Evaluate returns the health of the cluster that s describes. Messages show times in the time
// zone of s.Time.
func Evaluate(s *Snapshot) *Report {
	p := &s.Partitions
	r := &Report{
		Status: Healthy, IsRestricted: s.IsRestricted, Time: s.Time, Controller: -1,
		Problems: []Problem{}, Voters: []int32{}, LiveBrokers: []int32{}, DownBrokers: []int32{},
		Partitions: p.Total, Offline: p.Offline.Count, UnderMinISR: p.UnderMinISR.Count,
		UnderReplicated: p.UnderReplicated.Count, Reassigning: p.Reassigning,
	}
	r.checkBrokers(s)
	r.checkQuorum(s)
	nodes := slices.Concat(s.Nodes, r.checkControllers(s))
	for i := range nodes {
		r.checkNode(s, &nodes[i])
		r.checkConfig(s, &nodes[i])
		r.checkDataLoss(&nodes[i])
		r.checkProgress(s, &nodes[i])
		r.checkStrayLogs(&nodes[i])
		r.checkSchemaRegistry(&nodes[i])
	}
	r.checkReplicaShortages(s)
	for _, gap := range s.Gaps {
		r.add(Problem{Code: StaleData, Severity: Unknown, Message: gap})
	}
	r.addPartitions(r.offlineProblem(s), p.Offline, "%s without a leader")
	r.addPartitions(
		Problem{Code: UnderMinISR, Severity: Unhealthy},
		p.UnderMinISR,
		"%s below min.insync.replicas, rejecting acks=all",
	)
	r.addPartitions(Problem{Code: UnderReplicated, Severity: Degraded}, p.UnderReplicated, "%s under-replicated")
	r.addPartitions(Problem{Code: RestoreIncomplete, Severity: Degraded}, p.Restoring,
		"%s being restored and read-only")
	r.addPartitions(Problem{Code: TopicFrozen, Severity: Degraded}, p.Frozen,
		"%s frozen for a switch-over and read-only")

	for i := range r.Problems {
		p := &r.Problems[i]
		isNodeDown := p.Code == BrokerDown || p.Code == ControllerDown
		if isNodeDown && p.Node != nil && s.hasStalledDisk(*p.Node) {
			p.Remedy = "Its process is running, and it returns when its stalled disk responds."
		}
	}
	codes := Codes()
	slices.SortStableFunc(r.Problems, func(a, b Problem) int {
		return cmp.Compare(slices.Index(codes, a.Code), slices.Index(codes, b.Code))
	})
	r.Summary = humanize.Count(len(r.LiveBrokers), "broker") + ", " + humanize.Count(r.Partitions, "partition")
	if len(r.Problems) > 0 {
		r.Summary = r.Problems[0].Message
	}
	return r
}

func (r *Report) add(p Problem) {
	if p.Code == StaleData && strings.Contains(p.Message, "_AUTHORIZATION_FAILED") {
		p.Remedy = "Grant the principal Describe on the cluster, and DescribeConfigs on the topics."
	}
	for _, c := range codeTable() {
		if c.code == p.Code && p.Remedy == "" {
			p.Remedy = c.remedy
		}
	}
	if !p.Since.IsZero() {
		p.Message += " since " + formatTime(p.Since, r.Time)
	}
	if order := Statuses(); slices.Index(order, p.Severity) > slices.Index(order, r.Status) {
		r.Status = p.Severity
	}
	if p.Severity == Healthy {
		r.Notices = append(r.Notices, p)
		return
	}
	r.Problems = append(r.Problems, p)
}

// checkReplicaShortages reports each topic for which all queried brokers want more replicas. If their configs
// differ, as during a rolling change, the lowest value applies, as it does for the balancer.
func (r *Report) checkReplicaShortages(s *Snapshot) {
	var agreed []ReplicaShortage
	isFirst := true
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if b := s.broker(n.ID); b == nil || b.Fenced || n.Unreachable != "" {
			continue
		}
		var common []ReplicaShortage
		for _, own := range n.ReplicaShortages {
			j := slices.IndexFunc(agreed, func(other ReplicaShortage) bool { return other.Topic == own.Topic })
			if j >= 0 {
				own.Factor = min(own.Factor, agreed[j].Factor)
			}
			if j >= 0 || isFirst {
				common = append(common, own)
			}
		}
		agreed, isFirst = common, false
	}
	for _, t := range agreed {
		message := fmt.Sprintf("internal topic %s has %s, but %s is %d",
			t.Topic, humanize.Count(t.Replicas, "replica"), t.Config, t.Factor)
		r.add(Problem{Code: TooFewReplicas, Severity: Degraded, Message: message})
	}
}

// checkSchemaRegistry reports each fault once, although several nodes may observe it.
func (r *Report) checkSchemaRegistry(n *Node) {
	for _, f := range n.SchemaRegistry {
		p := Problem{Code: RegistryDegraded, Severity: Degraded, Message: "schema registry " + f.Message}
		p.Remedy = f.Remedy
		if f.Unavailable {
			p.Code, p.Severity = RegistryUnavailable, Unhealthy
		}
		if !slices.ContainsFunc(r.Problems, func(other Problem) bool { return other.Message == p.Message }) {
			r.add(p)
		}
	}
}

// strayVolumeDivisor is the reciprocal of the share of a volume from which stray logs degrade the cluster.
const strayVolumeDivisor = 10

func (r *Report) checkStrayLogs(n *Node) {
	if n.LostTopicLogs > 0 {
		r.add(Problem{
			Code: StrayLogsFound, Severity: Degraded, Node: &n.ID,
			Message: fmt.Sprintf("broker %d has %s of replicas that are missing from the metadata without a deletion "+
				"or reassignment", n.ID, humanize.Count(n.LostTopicLogs, "stray log")),
			Remedy: "The controllers may have lost metadata: check recent topics, reassignments, configs and ACLs. " +
				"Run minikafka broker stray list; its logs may hold the only copy of acknowledged records. " +
				"To give them up, run minikafka broker stray delete ID --allow-data-loss --name NAME.",
		})
	}
	for _, d := range n.StrayLogs {
		p := Problem{Code: StrayLogsFound, Severity: Healthy, Node: &n.ID}
		p.Message = fmt.Sprintf("broker %d has %s of %s in %s",
			n.ID, humanize.Count(d.Count, "stray log"), humanize.Bytes(d.Bytes), d.Path)
		if d.VolumeBytes > 0 && d.Bytes >= d.VolumeBytes/strayVolumeDivisor {
			p.Severity = Degraded
			p.Message += fmt.Sprintf(", %d%% of the disk", 100*d.Bytes/d.VolumeBytes)
		}
		r.add(p)
	}
}

// addPartitions adds p if set is not empty. format receives the partition count and then args.
func (r *Report) addPartitions(p Problem, set PartitionSet, format string, args ...any) {
	if set.Count > 0 {
		p.Partitions = set.Count
		p.Examples = set.Examples
		p.Message = fmt.Sprintf(format, append([]any{humanize.Count(set.Count, "partition")}, args...)...)
		r.add(p)
	}
}

func (r *Report) checkBrokers(s *Snapshot) {
	var down []Broker
	for _, b := range s.Brokers {
		if b.Fenced || b.ShuttingDown {
			down = append(down, b)
		} else {
			r.LiveBrokers = append(r.LiveBrokers, b.ID)
		}
	}
	// A decommission copies each partition from its leader.
	canShrink := len(r.LiveBrokers) >= max(1, s.Partitions.MaxReplicas) && s.Partitions.Offline.Count == 0
	for _, b := range down {
		r.DownBrokers = append(r.DownBrokers, b.ID)
		p := Problem{
			Code:     BrokerDown,
			Severity: Degraded,
			Node:     &b.ID,
			Message:  fmt.Sprintf("broker %d is shutting down", b.ID),
		}
		if b.Fenced {
			p.Message = fmt.Sprintf("broker %d is down", b.ID)
			p.Since = b.FencedAt
			if last := s.Quorum.lastContact(b.ID); p.Since.IsZero() && s.Quorum.Time.Sub(last) > voterTimeout {
				p.Since = last
			}
		}
		if canShrink {
			p.Remedy = brokerDownRemedy + " To continue without it, run minikafka broker decommission ID."
		}
		r.add(p)
	}
	for _, a := range s.SharedAddresses {
		r.add(Problem{Code: AddressConflict, Severity: Unhealthy, Message: a.String()})
	}
	if len(r.LiveBrokers) == 0 {
		r.add(Problem{Code: BrokerDown, Severity: Unhealthy, Message: "no broker is running"})
	}
}

func (r *Report) checkQuorum(s *Snapshot) {
	q := &s.Quorum
	for _, v := range q.Voters {
		r.Voters = append(r.Voters, v.ID)
	}
	switch {
	case q.IsLeftOut:
		return
	case !q.Known:
		r.add(Problem{
			Code:     StaleData,
			Severity: Unknown,
			Message:  "state of the controller quorum is unknown: " + q.Error,
		})
		return
	case !q.HasLeader():
		cause := "no active controller responds"
		missing := q.Unresponsive
		if q.Leader >= 0 {
			missing = q.downVoters(voterTimeout)
		}
		if len(missing) == 1 {
			cause = "controller " + humanize.IDSeries(missing) + " is unavailable"
		} else if len(missing) > 1 {
			cause = "controllers " + humanize.IDSeries(missing) + " are unavailable"
		}
		r.add(Problem{Code: NoQuorum, Severity: Unhealthy,
			Message: "no controller quorum: " + cause +
				", so leaders cannot change and partition states may be out of date"})
		return
	}
	r.Controller = q.Leader
	down := q.downVoters(voterTimeout)
	for _, id := range down {
		p := Problem{
			Code:     ControllerDown,
			Severity: Degraded,
			Node:     &id,
			Since:    q.lastContact(id),
			Message:  fmt.Sprintf("controller %d is down", id),
		}
		if q.isInContact(id) {
			p.Code = ControllerNotVoting
			p.Since = time.Time{}
			p.Message = fmt.Sprintf("controller %d is running but has not caught up or does not vote", id)
		}
		r.add(p)
	}
	if live := len(q.Voters) - len(down); len(down) > 0 && live == q.majority() {
		r.add(Problem{Code: QuorumAtRisk, Severity: Degraded,
			Message: fmt.Sprintf("quorum cannot survive another failure: %d of %d voters are available",
				live, len(q.Voters))})
	}
}

// checkControllers returns the dedicated controllers that were queried, and adds a notice for the others. One failed
// request of one broker is no evidence of a fault, so the quorum's own view decides whether a controller is down.
func (r *Report) checkControllers(s *Snapshot) (queried []Node) {
	q := &s.Quorum
	for _, n := range s.Controllers {
		switch {
		case s.broker(n.ID) != nil: // It has registered since, and is queried as a broker.
		case n.Unreachable == "":
			queried = append(queried, n)
		case q.HasLeader() && q.isVoter(n.ID) && !slices.Contains(q.downVoters(voterTimeout), n.ID):
			r.add(Problem{
				Code: PeerUnreachable, Severity: Healthy, Node: &n.ID,
				Message: fmt.Sprintf("controller %d was not checked for local faults by %s", n.ID, n.Unreachable),
				Remedy:  "Check that the controller is running, and the network and credentials of its listener.",
			})
		}
	}
	return queried
}

// checkConfig reports the configs that are valid but probably not intended.
func (r *Report) checkConfig(s *Snapshot, n *Node) {
	if n.DefaultsToSingleReplica && len(s.Brokers) > 1 {
		message := fmt.Sprintf("broker %d is configured to create internal topics with one replica, the default "+
			"of a single node, but the cluster has %d brokers", n.ID, len(s.Brokers))
		r.add(Problem{Code: SingleReplicaDefault, Severity: Degraded, Node: &n.ID, Message: message})
	}
	for _, listener := range n.UnreadableTruststores {
		r.add(Problem{
			Code: ConfigNotApplied, Severity: Degraded, Node: &n.ID,
			Message: fmt.Sprintf("listener %s of node %d cannot read its truststore and rejects all client certificates",
				listener, n.ID),
			Remedy: "Set ssl.truststore.password.",
		})
	}
}

// checkDataLoss reports the records that a node has lost, and the threats to others.
func (r *Report) checkDataLoss(n *Node) {
	remedy := lossRemedy(lossAdvice(n.Losses.Examples))
	r.addPartitions(Problem{Code: RecordsSetAside, Severity: Degraded, Node: &n.ID, Remedy: remedy}, n.Losses,
		"broker %[2]d has lost committed records of %[1]s", n.ID)
	for _, id := range n.ForeignBrokers {
		r.add(Problem{
			Code: BrokerDown, Severity: Degraded,
			Message: fmt.Sprintf("broker %d cannot join: it has metadata that controller %d lacks", id, n.ID),
			Remedy: "If the controller has lost its disk, this is a new cluster: stop the controller and restore the " +
				"disk. Otherwise correct the broker's controller addresses, or empty its log directories.",
		})
	}
	if n.ClockFault != "" {
		message := fmt.Sprintf("clock of node %d %s", n.ID, n.ClockFault)
		r.add(Problem{Code: ClockUntrusted, Severity: Degraded, Node: &n.ID, Message: message})
	}
}

// resendAdvice is the advice for a loss in a user topic.
const resendAdvice = "Resend the records that your applications need."

// lossRemedy returns the remedy of RecordsSetAside with the given advice.
func lossRemedy(advice string) string {
	return "Run minikafka cluster losses, which shows what was lost. " + advice +
		" Then run minikafka cluster losses acknowledge."
}

// lossAdvice returns the advice for losses in partitions, which have names such as "orders-0".
func lossAdvice(partitions []string) string {
	var sentences []string
	for _, name := range partitions {
		topic := name[:max(strings.LastIndexByte(name, '-'), 0)]
		advice := cmp.Or(topics.Lookup(topic).LossAdvice, resendAdvice)
		if !slices.Contains(sentences, advice) {
			sentences = append(sentences, advice)
		}
	}
	return cmp.Or(strings.Join(sentences, " "), resendAdvice)
}

// checkLimits reports the work that a node rejects although it has no fault.
func (r *Report) checkLimits(n *Node) {
	if n.ProducerLimit != "" {
		message := fmt.Sprintf("broker %d has no memory for more producer state and %s", n.ID, n.ProducerLimit)
		r.add(Problem{Code: ProducerLimit, Severity: Degraded, Node: &n.ID, Message: message})
	}
	for _, m := range n.MemoryLimits {
		message, remedy := m.describe()
		r.add(Problem{
			Code: MemoryLimit, Severity: Degraded, Node: &n.ID, Remedy: remedy,
			Message: fmt.Sprintf("node %d %s", n.ID, message),
		})
	}
	for _, t := range n.UncreatedTopics {
		message := fmt.Sprintf("broker %d cannot create the internal topic %s: %s", n.ID, t.Topic, t.Error)
		p := Problem{Code: InternalTopicMissing, Severity: Degraded, Node: &n.ID, Message: message}
		// The text is that of Kafka's controller. The error code also has other causes.
		if _, other, collides := strings.Cut(t.Error, "collides with existing topic: "); collides {
			p.Remedy = "Topic names cannot differ only in '.' and '_'. Copy any records that you need, then run " +
				"minikafka topic delete " + humanize.Arg(other, "TOPIC") + "."
		}
		r.add(p)
	}
}

// describe returns a message without its subject, and a remedy, which is empty if that of MemoryLimit applies.
func (m ExhaustedMemory) describe() (message, remedy string) {
	switch m.Use {
	case UseRequestSize:
		return "closes connections whose requests are too large for its memory budget; the last was " + m.Holder,
			"Lower that client's max.request.size, or raise the node's memory limit or queued.max.request.bytes."
	case UseQuotas:
		return "has no memory to track more quota entities, and applies their quotas only to single requests",
			"Set quotas for users instead of client IDs, stop a client that varies its ID, or raise the memory limit."
	}
	message = "has no memory for more " + m.Use + " and rejects or delays clients"
	if m.Holder != "" {
		message += "; the largest holder is " + m.Holder
	}
	if m.Loaded {
		remedy = "Delete unused groups (minikafka group list, minikafka group delete), lower " +
			"offsets.retention.minutes or transactional.id.expiration.ms, or raise the memory limit."
	}
	return message, remedy
}

// checkReloads reports the provider values and TLS files that a node does not use, but would after a restart.
func (r *Report) checkReloads(n *Node) {
	const restartRemedy = "Restart the node to apply the change, or revert it."
	if !n.ReloadFailingSince.IsZero() {
		message := fmt.Sprintf("node %d has failed to reload its config providers", n.ID)
		if n.ReloadError != "" {
			message += " (" + n.ReloadError + ")"
		}
		r.add(Problem{
			Code: ConfigReloadFailing, Severity: Degraded, Node: &n.ID, Since: n.ReloadFailingSince, Message: message,
		})
	}
	if n.ConfigsAwaitingRestart > 0 {
		r.add(Problem{
			Code: ConfigNotApplied, Severity: Healthy, Node: &n.ID, Remedy: restartRemedy,
			Message: fmt.Sprintf("node %d needs a restart to apply %s from its config providers",
				n.ID, humanize.Count(n.ConfigsAwaitingRestart, "changed config")),
		})
	}
	for _, f := range n.RejectedTLSFiles {
		p := Problem{
			Code: ConfigReloadFailing, Severity: Degraded, Node: &n.ID,
			Message: fmt.Sprintf("node %d has rejected the new TLS files of listener %s: %s",
				n.ID, f.Listener, f.Reason),
			Remedy: "Correct the keystore or truststore. Do not restart the node until then: it would load these files.",
		}
		if f.NeedsRestart {
			p.Code, p.Remedy = ConfigNotApplied, restartRemedy
		}
		if f.Overridden {
			p.Message = fmt.Sprintf("node %d cannot use the static TLS files of listener %s, "+
				"which it needs at startup although a dynamic config overrides them: %s", n.ID, f.Listener, f.Reason)
		}
		r.add(p)
	}
}

func (r *Report) checkNode(s *Snapshot, n *Node) {
	// Fencing and shared addresses are already reported, and a lost quorum explains stale metadata.
	if n.Unreachable != "" && !s.isFenced(n.ID) && !SharesAddress(s.SharedAddresses, n.ID) {
		r.add(Problem{
			Code:     NodeUnreachable,
			Severity: Unknown,
			Node:     &n.ID,
			Message:  fmt.Sprintf("broker %d does not respond: %s", n.ID, n.Unreachable),
		})
	}
	if n.Stale != "" && s.Quorum.HasLeader() {
		r.add(Problem{
			Code:     StaleData,
			Severity: Unknown,
			Node:     &n.ID,
			Message:  fmt.Sprintf("metadata of node %d is stale: %s", n.ID, n.Stale),
		})
	}
	if n.UnappliedConfigs > 0 {
		r.add(Problem{
			Code:     ConfigNotApplied,
			Severity: Degraded,
			Node:     &n.ID,
			Message:  fmt.Sprintf("node %d cannot apply %d of its dynamic configs", n.ID, n.UnappliedConfigs),
		})
	}
	r.checkLimits(n)
	for _, t := range n.FailingTasks {
		if mirror, ok := strings.CutPrefix(t.Name, MirrorTaskPrefix); ok {
			// Every broker that waits for the task's lock can report the same error. Package mirror parses this.
			message := fmt.Sprintf("mirror %s is degraded: %s", mirror, t.Error)
			if !slices.ContainsFunc(r.Problems, func(other Problem) bool { return other.Message == message }) {
				r.add(Problem{Code: MirrorDegraded, Severity: Degraded, Node: &n.ID, Message: message})
			}
			continue
		}
		r.add(Problem{
			Code:     TaskFailing,
			Severity: Degraded,
			Node:     &n.ID,
			Message:  fmt.Sprintf("task %s fails on node %d: %s", t.Name, n.ID, t.Error),
		})
	}
	r.checkReloads(n)
	for _, d := range n.Dirs {
		p := Problem{Code: d.Fault, Severity: Degraded, Node: &n.ID, Since: d.Since, Partitions: d.Leaders}
		state := cmp.Or(map[Code]string{DiskFull: "is full", DiskStalled: "is stalled"}[d.Fault], "has been offline")
		p.Message = fmt.Sprintf("disk of node %d (%s) %s", n.ID, d.Path, state)
		// A stale node may not know that its leaderships have moved.
		if d.Leaders > 0 && !s.isFenced(n.ID) {
			p.Severity = Unhealthy
			p.Message = fmt.Sprintf("disk of node %d (%s), which leads %s, %s",
				n.ID, d.Path, humanize.Count(d.Leaders, "partition"), state)
		}
		r.add(p)
	}
	r.addPartitions(corruptionProblem(n), n.Corrupt, "broker %[2]d has missing or damaged records in %[1]s", n.ID)
	r.addPartitions(Problem{Code: CompactionFailed, Severity: Degraded, Node: &n.ID}, n.Uncleanable,
		"broker %[2]d has stopped compacting %[1]s after an error", n.ID)
	unavailable := Problem{Code: LogUnavailable, Severity: Degraded, Node: &n.ID}
	if n.UnavailableLeaders > 0 {
		unavailable.Severity = Unhealthy
	}
	if strings.Contains(n.LogError, "cannot create directory") { // The text of logstore.ErrUnusableName.
		unavailable.Remedy = "The file system cannot store the topic's name. Run minikafka topic delete TOPIC."
	}
	format := "broker %[2]d cannot open the log of %[1]s: %[3]s"
	if strings.Contains(n.LogError, " are missing next to ") { // The text of logstore.Corruption.
		format = "broker %[2]d lacks segments of %[1]s: %[3]s"
		unavailable.Remedy = "Start the other replicas, and free disk space if needed. The broker then repairs " +
			"the log. For a partition with one replica, see docs/operations/runbook.md#kafkalogunavailable."
	}
	r.addPartitions(unavailable, n.UnavailableLogs, format, n.ID, n.LogError)
	r.addPartitions(Problem{Code: LogsLoading, Severity: Unknown, Node: &n.ID}, PartitionSet{Count: n.LoadingLogs},
		"broker %[2]d has not yet opened the log of %[1]s", n.ID)
	r.addPartitions(Problem{Code: ReplicationFailing, Severity: Degraded, Node: &n.ID}, n.NotReplicating,
		"broker %[2]d cannot replicate %[1]s: %[3]s", n.ID, n.FetchError)
}

// checkProgress adds the faults of a node that works only in part.
func (r *Report) checkProgress(s *Snapshot, n *Node) {
	for _, path := range n.SlowDirs {
		message := fmt.Sprintf("disk of node %d (%s) takes more than a second per write", n.ID, path)
		r.add(Problem{Code: DiskSlow, Severity: Degraded, Node: &n.ID, Message: message})
	}
	for _, path := range n.SlowSyncDirs {
		message := fmt.Sprintf("disk of node %d (%s) syncs far slower than those of the other brokers", n.ID, path)
		r.add(Problem{Code: DiskSlow, Severity: Degraded, Node: &n.ID, Message: message})
	}
	for _, peer := range n.UnreachableBrokers {
		if !s.isFenced(peer) && !s.isFenced(n.ID) { // Fencing is already reported.
			message := fmt.Sprintf("broker %d cannot reach broker %d", n.ID, peer)
			r.add(Problem{Code: PeerUnreachable, Severity: Degraded, Node: &n.ID, Message: message})
		}
	}
	for _, peer := range n.UntrustedPeers {
		r.add(Problem{
			Code: PeerUnreachable, Severity: Degraded, Node: &n.ID, Message: peer.describe(n.ID),
			Remedy: "Make each node's truststore trust the other's certificate. " +
				"Do not restart either node until then: only their existing connections work.",
		})
	}
	if n.AwaitingPeer.Count > 0 {
		cause, remedy := ExplainWait(n.AwaitedBrokers)
		r.addPartitions(Problem{Code: PartitionsOffline, Severity: Unhealthy, Node: &n.ID, Remedy: remedy},
			n.AwaitingPeer, "broker %[2]d does not serve %[1]s: %[3]s", n.ID, cause)
	}
	r.addPartitions(Problem{Code: SlowCommits, Severity: Degraded, Node: &n.ID}, n.SlowCommits,
		"broker %[2]d takes more than a second to commit writes to %[1]s", n.ID)
	r.addPartitions(Problem{Code: HangingTransaction, Severity: Degraded, Node: &n.ID}, n.HangingTransactions,
		"a hanging transaction blocks read_committed consumers of %s on broker %d", n.ID)
	if !n.LogOutputBlockedSince.IsZero() {
		r.add(Problem{Code: LogOutputBlocked, Severity: Degraded, Node: &n.ID, Since: n.LogOutputBlockedSince,
			Message: fmt.Sprintf("log output of node %d has been blocked", n.ID)})
	}
}

// corruptionProblem returns the severity and remedy for the corrupt replicas of n.
func corruptionProblem(n *Node) Problem {
	p := Problem{Code: CorruptReplica, Severity: Degraded, Node: &n.ID}
	if n.CorruptLastCopies == 0 {
		return p
	}
	p.Severity = Unhealthy
	p.Remedy = "Start the other replicas, and check the disk. If none has the records, see " +
		"docs/operations/runbook.md#kafkacorruptreplica for how to continue without them."
	if n.LongerReplica != "" {
		p.Remedy = n.LongerReplica + " may have records that this log lacks. Stop this broker, run " +
			uncleanElection + ", and start it again once the partition has a leader."
	}
	return p
}

// formatTime formats t in the time zone of now, with the date only if it differs from now's.
func formatTime(t, now time.Time) string {
	t = t.In(now.Location())
	if t.Format(time.DateOnly) == now.Format(time.DateOnly) {
		return t.Format("15:04:05 MST")
	}
	return t.Format("2006-01-02 15:04:05 MST")
}

// Detail returns the message followed by the names of the affected partitions, if any are known.
func (p *Problem) Detail() string {
	if len(p.Examples) == 0 {
		return p.Message
	}
	names := strings.Join(p.Examples, ", ")
	if more := p.Partitions - len(p.Examples); more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return p.Message + " (" + names + ")"
}
