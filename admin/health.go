package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/privatetag"
)

const (
	// nodeTimeout bounds the requests to one broker. It exceeds the time that a broker waits for the
	// active controller, so that a lost quorum is not mistaken for an unresponsive broker.
	nodeTimeout = 5 * time.Second
	// fallbackTimeout bounds the standard requests that replace a broker's health.Snapshot.
	fallbackTimeout = 4 * time.Second
	// fencedTimeout bounds the request to a fenced broker. It is short because most are not running.
	fencedTimeout = time.Second
	// hedgeDelay is how long a bootstrap server may take to respond before the next one is tried.
	hedgeDelay = 250 * time.Millisecond
)

// Health returns the health of the cluster. It omits the checks that the cluster declines. The status is unknown
// if the principal may describe neither the cluster nor a topic. It returns an error only if no bootstrap server
// responds.
func (c *Cluster) Health(ctx context.Context) (*health.Report, error) {
	s, err := c.healthSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	return health.Evaluate(s), nil
}

// HealthProblems returns the problems of Health. A failed or denied check is a problem of the severity
// health.Unknown. It records no omissions, because it serves the diagnosis of something else.
func (c *Cluster) HealthProblems(ctx context.Context) (problems []health.Problem) {
	r, err := NewCluster(c.raw).Health(ctx)
	if err == nil {
		if problems = r.Problems; !r.IsRestricted {
			return problems
		}
		err = kerr.ClusterAuthorizationFailed
	}
	unknown := health.Problem{Code: health.StaleData, Severity: health.Unknown, Message: ErrorMessage(err)}
	return append(problems, unknown)
}

// CheckRestart reports whether a node can be stopped; see health.CheckRestart. It returns
// ErrNotFound if the cluster has no such node. The check of a voter takes a few seconds if the
// quorum has dedicated controllers; see health.RecheckDelay.
func (c *Cluster) CheckRestart(
	ctx context.Context, node int32, opts health.RestartOptions,
) (*health.RestartCheck, error) {
	s, err := c.healthSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	knowsAllNodes := s.Quorum.HasLeader() || s.Quorum.IsLeftOut && !s.IsRestricted
	if knowsAllNodes && !s.HasNode(node) {
		return nil, Errorf(ErrNotFound, "node %d is neither a broker nor a controller of this cluster", node)
	}
	check := health.CheckRestart(s, node, opts)
	delay := health.RecheckDelay(s, node)
	if !check.Safe || delay == 0 {
		return check, nil
	}
	if !kclient.Sleep(ctx, delay) {
		return nil, ctx.Err()
	}
	s, err = c.healthSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	return health.CheckRestart(s, node, opts), nil
}

// brokerView is the result of requesting one broker's health.Snapshot.
type brokerView struct {
	id       int32
	snapshot *health.Snapshot                     // Nil if the broker does not provide one.
	brokers  []kmsg.DescribeClusterResponseBroker // Including fenced brokers.
	err      error
}

// healthSnapshot queries every broker and merges the results.
func (c *Cluster) healthSnapshot(ctx context.Context) (*health.Snapshot, error) {
	seed, m, err := c.requestFirstSeed(ctx, false)
	if err != nil {
		return nil, err
	}
	views := c.requestViews(ctx, seed, m.Brokers)
	var snapshots []*health.Snapshot
	for _, v := range views {
		if v.snapshot != nil {
			snapshots = append(snapshots, v.snapshot)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, fallbackTimeout)
	defer cancel()
	if len(snapshots) == 0 {
		snapshots = append(snapshots, c.standardSnapshot(ctx, seed))
	}
	s := health.Merge(snapshots)
	s.Time = time.Now()
	for _, a := range sharedAddresses(m.Brokers) {
		if !slices.ContainsFunc(s.SharedAddresses, func(known health.SharedAddress) bool {
			return known.Address == a.Address
		}) {
			s.SharedAddresses = append(s.SharedAddresses, a)
		}
	}
	c.addFencedNodes(ctx, s, views)
	c.addMissingNodes(ctx, s, views)
	return s, nil
}

// SharedAddresses returns the addresses that several brokers advertise to this client.
func (c *Cluster) SharedAddresses(ctx context.Context) ([]health.SharedAddress, error) {
	_, m, err := c.requestFirstSeed(ctx, false)
	if err != nil {
		return nil, err
	}
	return sharedAddresses(m.Brokers), nil
}

func sharedAddresses(brokers []kmsg.MetadataResponseBroker) []health.SharedAddress {
	addresses := map[int32]string{}
	for _, b := range brokers {
		addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	return health.FindSharedAddresses(addresses)
}

// addFencedNodes adds the disk faults of fenced brokers that are still running, because a stalled
// metadata directory is a cause of fencing.
func (c *Cluster) addFencedNodes(ctx context.Context, s *health.Snapshot, views []brokerView) {
	ctx, cancel := context.WithTimeout(ctx, fencedTimeout)
	defer cancel()
	addresses := map[int32]string{}
	for _, v := range views {
		for _, b := range v.brokers {
			if b.IsFenced && !slices.ContainsFunc(views, func(v brokerView) bool { return v.id == b.NodeID }) {
				addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
			}
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for id, address := range addresses {
		wg.Go(func() {
			// The Kafka client connects only to unfenced brokers and to its bootstrap servers.
			client, err := kgo.NewClient(append(slices.Clone(c.raw.Opts()), kgo.SeedBrokers(address))...)
			if err != nil {
				return
			}
			defer client.Close()
			if v := requestView(ctx, id, client.SeedBrokers()[0], health.LocalSnapshot); v.snapshot != nil &&
				len(v.snapshot.Nodes[0].Dirs) > 0 {
				mu.Lock()
				defer mu.Unlock()
				s.Nodes = append(s.Nodes, health.Node{ID: id, Dirs: v.snapshot.Nodes[0].Dirs})
			}
		})
	}
	wg.Wait()
}

// DiagnoseSeeds explains why a bootstrap server closes connections that request metadata. It returns
// nil if it finds no cause. addresses lists the client's bootstrap servers in order.
func (c *Cluster) DiagnoseSeeds(ctx context.Context, addresses []string) error {
	seeds := c.raw.SeedBrokers()
	for i, address := range addresses[:min(len(addresses), len(seeds))] {
		req := kmsg.NewPtrDescribeClusterRequest()
		req.EndpointType = 2 // Controllers. A broker listener rejects this type.
		var resp *kmsg.DescribeClusterResponse
		// An attempt fails if it is sent on the connection that the server is just closing.
		policy := kclient.Policy{MaxAttempts: 3, MinBackoff: 50 * time.Millisecond}
		err := kclient.Retry(ctx, policy, func(ctx context.Context) (err error) {
			resp, err = kclient.Send(ctx, seeds[i], req)
			return err
		})
		if err == nil && resp.Version >= 1 && resp.ErrorCode == 0 {
			return fmt.Errorf("%s is a controller listener, which does not serve clients", address)
		}
		if v := requestView(ctx, -1, seeds[i], health.LocalSnapshot); v.snapshot != nil {
			n := &v.snapshot.Nodes[0]
			if j := slices.IndexFunc(n.Dirs, func(d health.Dir) bool { return d.Fault == health.DiskStalled }); j >= 0 {
				return fmt.Errorf("%s serves no metadata: disk of node %d (%s) is stalled",
					address, n.ID, n.Dirs[j].Path)
			}
		}
	}
	return nil
}

// PreferResponsiveSeed reorders the client's bootstrap servers, given as addresses in their current
// order, so that one that responds comes first. It returns an error if none responds.
func (c *Cluster) PreferResponsiveSeed(ctx context.Context, addresses []string) error {
	if len(addresses) < 2 {
		return nil
	}
	seed, _, err := c.requestFirstSeed(ctx, false)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(c.raw.SeedBrokers(), func(b *kgo.Broker) bool { return *b == *seed })
	if i <= 0 || i >= len(addresses) {
		return nil
	}
	return c.raw.UpdateSeedBrokers(slices.Concat(addresses[i:], addresses[:i])...)
}

// requestFirstSeed returns the first Metadata response of any bootstrap server, so that one
// unresponsive server does not block the caller.
func (c *Cluster) requestFirstSeed(ctx context.Context, allTopics bool) (*kgo.Broker, *kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	if !allTopics {
		req.Topics = []kmsg.MetadataRequestTopic{}
	}
	type result struct {
		seed *kgo.Broker
		resp *kmsg.MetadataResponse
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seeds := c.raw.SeedBrokers()
	results := make(chan result, len(seeds))
	for i, seed := range seeds {
		go func() {
			kclient.Sleep(ctx, time.Duration(i)*hedgeDelay)
			resp, err := kclient.Send(ctx, seed, req)
			results <- result{seed, resp, err}
		}()
	}
	var err error
	for range seeds {
		r := <-results
		if r.err == nil {
			return r.seed, r.resp, nil
		}
		err = cmp.Or(err, r.err)
	}
	// The seeds may have left the cluster since the client discovered other brokers.
	for _, b := range c.raw.DiscoveredBrokers() {
		if resp, err := kclient.Send(ctx, b, req); err == nil {
			return b, resp, nil
		}
	}
	return nil, nil, err
}

// requestViews requests the snapshot of each broker at its advertised address, and that of seed,
// which may be fenced or have an unreachable advertised address. The seed also queries the
// dedicated controllers, for which a client need have neither a route nor credentials.
func (c *Cluster) requestViews(
	ctx context.Context, seed *kgo.Broker, brokers []kmsg.MetadataResponseBroker,
) []brokerView {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	views := make([]brokerView, len(brokers)+1)
	var wg sync.WaitGroup
	shared := sharedAddresses(brokers)
	for i, b := range brokers {
		// After it reaches the wrong broker, the Kafka client closes its connections to all brokers.
		if health.SharesAddress(shared, b.NodeID) {
			views[i] = brokerView{id: b.NodeID, err: errors.New("another broker advertises its address")}
			continue
		}
		wg.Go(func() { views[i] = requestView(ctx, b.NodeID, kclient.Broker(c.raw, b.NodeID), "") })
	}
	fromSeed := requestView(ctx, -1, seed, health.ControllersSnapshot)
	wg.Wait()
	if fromSeed.snapshot == nil {
		return views[:len(brokers)]
	}
	id := fromSeed.snapshot.Nodes[0].ID
	if i := slices.IndexFunc(brokers, func(b kmsg.MetadataResponseBroker) bool {
		return b.NodeID == id
	}); i >= 0 && views[i].snapshot != nil {
		views[i].snapshot.Controllers = fromSeed.snapshot.Controllers
		return views[:len(brokers)]
	}
	fromSeed.id = id
	views[len(brokers)] = fromSeed
	return views
}

// requestView requests a broker's snapshot. scope is the value of privatetag.HealthSnapshot.
func requestView(ctx context.Context, id int32, b kmsg.Requestor, scope string) brokerView {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	privatetag.HealthSnapshot.Request().Set(&req.UnknownTags, scope)
	resp, err := kclient.Send(ctx, b, req)
	if kclient.IsUnsupported(err) {
		return brokerView{id: id}
	}
	v := brokerView{id: id, err: err}
	if err != nil {
		return v
	}
	switch s, ok, err := privatetag.HealthSnapshot.Response().Get(&resp.UnknownTags); {
	case !ok && err == nil: // The broker runs Apache Kafka, or the principal lacks the ACL.
	case s == nil || len(s.Nodes) != 1:
		v.err = errors.New("invalid health snapshot")
	case id >= 0 && s.Nodes[0].ID != id:
		v.err = fmt.Errorf("node %d responds at its advertised address", s.Nodes[0].ID)
	default:
		v.snapshot, v.brokers = s, resp.Brokers
	}
	return v
}

// addMissingNodes adds the local state of the brokers that sent no snapshot.
func (c *Cluster) addMissingNodes(ctx context.Context, s *health.Snapshot, views []brokerView) {
	for _, b := range s.Brokers { // A stale bootstrap server omits brokers that were unfenced since.
		if !b.Fenced && !slices.ContainsFunc(views, func(v brokerView) bool { return v.id == b.ID }) {
			views = append(views, brokerView{id: b.ID, err: errors.New("the bootstrap server does not list it")})
		}
	}
	views = slices.DeleteFunc(views, func(v brokerView) bool { return v.snapshot != nil })
	nodes := make([]health.Node, len(views))
	declined := make([]error, len(views))
	var wg sync.WaitGroup
	for i, v := range views {
		wg.Go(func() { nodes[i], declined[i] = c.standardNode(ctx, v) })
	}
	wg.Wait()
	c.omitFromSnapshot(s, logDirsPart, cmp.Or(declined...))
	s.Nodes = append(s.Nodes, nodes...)
	slices.SortStableFunc(s.Nodes, func(a, b health.Node) int { return cmp.Compare(a.ID, b.ID) })
}

// logDirsPart is the part of a result that DescribeLogDirs provides.
const logDirsPart = "the log directories"

// omitFromSnapshot is like Omit for a part of s.
func (c *Cluster) omitFromSnapshot(s *health.Snapshot, part string, err error) bool {
	s.IsRestricted = s.IsRestricted || IsAuthorizationError(err)
	return c.Omit(part, err)
}

// standardNode derives a broker's disk faults from DescribeLogDirs, unless the broker declines that.
func (c *Cluster) standardNode(ctx context.Context, v brokerView) (n health.Node, declined error) {
	n.ID = v.id
	var response *kmsg.DescribeLogDirsResponse
	if v.err == nil {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Topics = []kmsg.DescribeLogDirsRequestTopic{}
		response, v.err = kclient.Send(ctx, kclient.Broker(c.raw, v.id), req)
		if declined = logDirsError(response, v.err); IsDeclined(declined) {
			return n, declined
		}
	}
	if v.err != nil {
		// The report names the broker, and the API is irrelevant to the cause.
		n.Unreachable = cmp.Or(errors.Unwrap(v.err), v.err).Error()
		if errors.Is(v.err, context.DeadlineExceeded) {
			n.Unreachable = "request timed out"
		}
		return n, nil
	}
	for _, d := range response.Dirs {
		switch {
		case d.ErrorCode != 0:
			n.Dirs = append(n.Dirs, health.Dir{Path: d.Dir, Fault: health.DiskFailed})
		case d.UsableBytes == 0 && d.TotalBytes > 0:
			n.Dirs = append(n.Dirs, health.Dir{Path: d.Dir, Fault: health.DiskFull})
		}
	}
	return n, nil
}

func logDirsError(resp *kmsg.DescribeLogDirsResponse, err error) error {
	if err != nil {
		return err
	}
	return kclient.LogDirsError(resp)
}

// standardSnapshot builds a snapshot from Apache Kafka's standard APIs. It covers only the topics
// that the principal may describe.
func (c *Cluster) standardSnapshot(ctx context.Context, seed *kgo.Broker) *health.Snapshot {
	s := &health.Snapshot{MetadataOffset: -1}
	m, err := kclient.Send(ctx, seed, kmsg.NewPtrMetadataRequest())
	if err != nil {
		s.Gaps = append(s.Gaps, "failed to read the cluster metadata: "+ErrorMessage(err))
		s.Quorum = health.Quorum{Leader: -1, Error: ErrorMessage(err)}
		return s
	}
	s.Brokers = standardBrokers(ctx, seed, m)
	names := make([]string, len(m.Topics))
	for i := range m.Topics {
		names[i] = stringOrEmpty(m.Topics[i].Topic)
	}
	minISR, err := requestMinISR(ctx, seed, names)
	// These two come last: without a quorum they block the connection until the timeout.
	c.addStandardQuorum(ctx, s, seed, m)
	running, _ := kclient.ListReassignments(ctx, seed) // Without them, moving partitions count as under-replicated.
	s.IsMinISRLeftOut = c.omitFromSnapshot(s, "min.insync.replicas", err)
	if err != nil && !s.IsMinISRLeftOut {
		s.Gaps = append(s.Gaps, "failed to read min.insync.replicas: "+ErrorMessage(err))
	}
	for i := range m.Topics {
		topic := stringOrEmpty(m.Topics[i].Topic)
		for j := range m.Topics[i].Partitions {
			p := &m.Topics[i].Partitions[j]
			s.Partitions.Add(&health.Partition{
				Topic: topic, Index: p.Partition, Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR,
				Adding: reassignments(running).adding(topic, p.Partition),
				MinISR: minISR[topic], Offline: p.OfflineReplicas,
			})
		}
	}
	return s
}

// addStandardQuorum sets s.Quorum. A cluster that uses ZooKeeper has none, and neither has Redpanda.
func (c *Cluster) addStandardQuorum(
	ctx context.Context, s *health.Snapshot, seed *kgo.Broker, m *kmsg.MetadataResponse,
) {
	resp, err := kclient.Send(ctx, seed, health.NewDescribeQuorumRequest())
	s.Quorum = health.NewQuorum(resp, err)
	if err == nil {
		err = kclient.ResponseError(resp.ErrorCode, nil)
	}
	if err == nil && resp.Version == 0 { // Without these times, every follower would count as down.
		err = &kclient.UnsupportedError{API: "the fetch times of DescribeQuorum"}
	}
	seesNothing := IsAuthorizationError(err) && len(m.Topics) == 0
	if seesNothing || !c.omitFromSnapshot(s, "the controller quorum", err) {
		return
	}
	s.Quorum = health.Quorum{Leader: -1, IsLeftOut: true, Voters: s.Quorum.Voters}
	if m.ControllerID < 0 {
		s.Gaps = append(s.Gaps, "the brokers know no active controller, so partition states may be out of date")
	}
}

// standardBrokers returns the unfenced brokers in m, and as fenced brokers those that m omits but
// that host a replica or that DescribeCluster lists (KIP-1073).
func standardBrokers(ctx context.Context, seed *kgo.Broker, m *kmsg.MetadataResponse) (brokers []health.Broker) {
	fenced := map[int32]bool{}
	registered, _ := RegisteredBrokers(ctx, seed) // The replicas name most of them too.
	for id := range registered {
		fenced[id] = true
	}
	for i := range m.Topics {
		for j := range m.Topics[i].Partitions {
			for _, id := range m.Topics[i].Partitions[j].Replicas {
				fenced[id] = true
			}
		}
	}
	for _, b := range m.Brokers {
		fenced[b.NodeID] = false
	}
	for id, isFenced := range fenced {
		brokers = append(brokers, health.Broker{ID: id, Fenced: isFenced})
	}
	slices.SortFunc(brokers, func(a, b health.Broker) int { return cmp.Compare(a.ID, b.ID) })
	return brokers
}

// reassignments holds the reassignments in progress.
type reassignments map[kclient.TopicPartition]kclient.Reassignment

// adding returns the replicas that are being added to a partition.
func (r reassignments) adding(topic string, partition int32) []int32 {
	return r[kclient.TopicPartition{Topic: topic, Partition: partition}].AddingReplicas
}

// ExemptsAddingReplicas reports whether all running brokers exempt the replicas that a reassignment is
// adding from min.insync.replicas (docs/design/replication.md). Apache Kafka's brokers do not.
func ExemptsAddingReplicas(ctx context.Context, from kmsg.Requestor) (bool, error) {
	_, exempts, err := kclient.CallExtension(ctx, from, privatetag.ExemptsAdding, privatetag.Empty{})
	return exempts, err
}
