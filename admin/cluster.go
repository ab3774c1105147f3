package admin

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/health"
)

// Overview summarizes a cluster's brokers, topics and health.
type Overview struct {
	ID         string   `json:"id"`
	Controller int32    `json:"controller"` // Active controller, or -1 if unknown.
	Brokers    []Broker `json:"brokers"`
	// Nodes lists every broker and controller, including those that are down, sorted by ID.
	Nodes []Node `json:"nodes"`
	// Topics and Partitions exclude internal topics, which are counted separately.
	Topics             int           `json:"topics"`
	Partitions         int           `json:"partitions"`
	InternalTopics     int           `json:"internalTopics"`
	InternalPartitions int           `json:"internalPartitions"`
	Health             health.Report `json:"health"`
}

// Node describes a broker or a dedicated controller.
type Node struct {
	ID                    int32 `json:"id"`
	IsDedicatedController bool  `json:"isDedicatedController,omitempty"`
	// Version is the node's version of Mini Kafka. It is UnknownVersion if the node is down or runs Apache Kafka,
	// or if the principal lacks Describe on the cluster.
	Version string `json:"version"`
}

// UnknownVersion is the Version of a node that has reported none.
const UnknownVersion = "unknown"

// newNodes returns the nodes that s mentions, sorted by ID.
func newNodes(s *health.Snapshot) []Node {
	versions := map[int32]string{}
	isBroker := map[int32]bool{}
	for _, b := range s.Brokers {
		versions[b.ID] = ""
		isBroker[b.ID] = true
	}
	for _, v := range s.Quorum.Voters {
		versions[v.ID] = ""
	}
	for _, n := range s.Nodes {
		isBroker[n.ID] = true
	}
	for _, n := range slices.Concat(s.Nodes, s.Controllers) {
		versions[n.ID] = cmp.Or(versions[n.ID], n.Version)
	}
	nodes := []Node{}
	for _, id := range slices.Sorted(maps.Keys(versions)) {
		nodes = append(nodes, Node{
			ID: id, IsDedicatedController: !isBroker[id], Version: cmp.Or(versions[id], UnknownVersion),
		})
	}
	return nodes
}

// Version returns the Version of a node.
func (o *Overview) Version(id int32) string {
	for _, n := range o.Nodes {
		if n.ID == id {
			return n.Version
		}
	}
	return UnknownVersion
}

// Broker describes a broker's endpoint, partition counts and log directories.
type Broker struct {
	ID           int32    `json:"id"`
	Address      string   `json:"address"` // Advertised host:port on the client's listener.
	Rack         *string  `json:"rack"`
	LeaderCount  int      `json:"leaderCount"`  // Number of partitions this broker leads.
	ReplicaCount int      `json:"replicaCount"` // Number of hosted replicas, including leaders.
	LogDirs      []LogDir `json:"logDirs"`
	// ConsoleURL is the address of the broker's console. It is empty if that is unknown or unreachable from here.
	ConsoleURL string `json:"consoleUrl,omitempty"`
	// Error is set if the DescribeLogDirs request to this broker failed. If it was declined, LogDirs is empty.
	Error string `json:"error,omitempty"`
}

// LogDir describes the disk usage of one log directory.
type LogDir struct {
	Path   string `json:"path"`
	Bytes  int64  `json:"bytes"`  // Total size of all logs in the directory, or -1 if unknown.
	Total  int64  `json:"total"`  // Volume size in bytes, or -1 if unknown.
	Usable int64  `json:"usable"` // Free bytes on the volume, or -1 if unknown.
	Error  string `json:"error,omitempty"`
	// Cordoned is true if the directory accepts no new replicas (KIP-1066).
	Cordoned bool `json:"cordoned,omitempty"`
}

// Overview returns a cluster summary built from the metadata, the health report and every broker's
// log directories. Brokers lists only the unfenced brokers.
func (c *Cluster) Overview(ctx context.Context) (*Overview, error) {
	_, m, err := c.requestFirstSeed(ctx, true)
	if err != nil {
		return nil, err
	}
	var dirs map[int32]*kmsg.DescribeLogDirsResponse
	var dirErrs map[int32]error
	var ids []int32
	for _, b := range m.Brokers {
		ids = append(ids, b.NodeID)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		dirs, dirErrs = kclient.EachBroker(ctx, c.raw, ids, nodeTimeout,
			func(ctx context.Context, _ int32, broker kmsg.Requestor) (*kmsg.DescribeLogDirsResponse, error) {
				return kclient.Send(ctx, broker, kmsg.NewPtrDescribeLogDirsRequest())
			})
	})
	snapshot, err := c.healthSnapshot(ctx)
	wg.Wait()
	if err != nil {
		return nil, err
	}
	report := health.Evaluate(snapshot)
	overview := &Overview{
		Nodes:      newNodes(snapshot),
		ID:         stringOrEmpty(m.ClusterID),
		Controller: report.Controller,
		Brokers:    []Broker{},
		Health:     *report,
	}
	leaderCounts := map[int32]int{}
	replicas := map[int32]int{}
	for i := range m.Topics {
		t := &m.Topics[i]
		if c.isInternal(ctx, t) {
			overview.InternalTopics++
			overview.InternalPartitions += len(t.Partitions)
		} else {
			overview.Topics++
			overview.Partitions += len(t.Partitions)
		}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			leaderCounts[p.Leader]++
			for _, r := range p.Replicas {
				replicas[r]++
			}
		}
	}
	slices.SortFunc(m.Brokers, func(a, b kmsg.MetadataResponseBroker) int { return cmp.Compare(a.NodeID, b.NodeID) })
	for _, b := range m.Brokers {
		v := newBroker(kadm.BrokerDetail{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
		v.LeaderCount = leaderCounts[b.NodeID]
		v.ReplicaCount = replicas[b.NodeID]
		c.setLogDirs(&v, dirs[b.NodeID], dirErrs[b.NodeID])
		if i := slices.IndexFunc(snapshot.Nodes, func(n health.Node) bool { return n.ID == b.NodeID }); i >= 0 {
			v.ConsoleURL = resolveConsoleURL(snapshot.Nodes[i].ConsoleURL, b.Host)
		}
		overview.Brokers = append(overview.Brokers, v)
	}
	return overview, nil
}

// resolveConsoleURL returns the address at which a client that reaches a broker at host finds the console that the
// broker has bound, or "".
func resolveConsoleURL(bound, host string) string {
	isLoopback := func(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
	u, err := url.Parse(bound)
	switch {
	case bound == "", err != nil, isLoopback(u.Hostname()) && !isLoopback(host):
		return ""
	case u.Hostname() == "":
		u.Host = net.JoinHostPort(host, u.Port())
	}
	return u.String()
}

// subtractIDs returns the elements of ids that are not in excluded.
func subtractIDs(ids, excluded []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(excluded, id) })
}

func newBroker(b kadm.BrokerDetail) Broker {
	return Broker{
		ID:           b.NodeID,
		Address:      net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))),
		Rack:         b.Rack,
		LeaderCount:  -1,
		ReplicaCount: -1,
		LogDirs:      []LogDir{},
	}
}

// setLogDirs sets LogDirs or Error from a DescribeLogDirs response. It reads the raw response
// because kadm would build a map entry for every partition.
func (c *Cluster) setLogDirs(b *Broker, resp *kmsg.DescribeLogDirsResponse, err error) {
	if err = logDirsError(resp, err); err != nil {
		if !c.Omit(logDirsPart, err) {
			b.Error = ErrorMessage(err)
		}
		return
	}
	if resp.Version < 4 {
		c.Omit("the free disk space", &kclient.UnsupportedError{API: "the disk sizes of DescribeLogDirs"})
	}
	for i := range resp.Dirs {
		d := &resp.Dirs[i]
		v := LogDir{
			Path:     d.Dir,
			Total:    d.TotalBytes,
			Usable:   d.UsableBytes,
			Error:    ErrorMessage(kclient.ResponseError(d.ErrorCode, nil)),
			Cordoned: d.IsCordoned,
		}
		for j := range d.Topics {
			for k := range d.Topics[j].Partitions {
				v.Bytes += d.Topics[j].Partitions[k].Size
			}
		}
		if v.Error != "" {
			v.Bytes = -1
		}
		b.LogDirs = append(b.LogDirs, v)
	}
	slices.SortFunc(b.LogDirs, func(a, b LogDir) int { return strings.Compare(a.Path, b.Path) })
}

// Config is one configuration entry of a topic or broker.
type Config struct {
	Name      string  `json:"name"`
	Value     *string `json:"value"`  // Value is nil if the config is unset or sensitive.
	Source    string  `json:"source"` // DescribeConfigs source, such as DEFAULT_CONFIG.
	Sensitive bool    `json:"sensitive,omitempty"`
}

// BrokerDetail describes a broker and its configs.
type BrokerDetail struct {
	Broker
	Configs []Config `json:"configs"`
}

// Broker is like BrokerWithConfigs, but adds the log directories, and omits the parts that the broker declines.
func (c *Cluster) Broker(ctx context.Context, id int32) (*BrokerDetail, error) {
	v, err := c.BrokerWithConfigs(ctx, id)
	if v == nil || err != nil && !c.Omit("the configs", err) {
		return nil, err
	}
	dirs, err := kclient.Send(ctx, kclient.RetryingBroker(c.raw, id), kmsg.NewPtrDescribeLogDirsRequest())
	c.setLogDirs(&v.Broker, dirs, err)
	return v, nil
}

// BrokerWithConfigs describes the broker with the given ID; LeaderCount and ReplicaCount are -1. It returns
// the error of MissingBrokerError if the broker is not in the cluster metadata. If only the configs cannot be
// read, it returns the rest with the error.
func (c *Cluster) BrokerWithConfigs(ctx context.Context, id int32) (*BrokerDetail, error) {
	m, err := c.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(m.Brokers, func(b kadm.BrokerDetail) bool { return b.NodeID == id })
	if i < 0 {
		return nil, c.MissingBrokerError(ctx, id)
	}
	configs, err := c.brokerConfigs(ctx, id)
	return &BrokerDetail{newBroker(m.Brokers[i]), append([]Config{}, configs...)}, err
}

// RegisteredBrokers reports for each registered broker whether it is unfenced.
func RegisteredBrokers(ctx context.Context, from kmsg.Requestor) (map[int32]bool, error) {
	// kclient.DescribeCluster asks for the authorized operations, which the audit log can record as a denial.
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	resp, err := kclient.Send(ctx, from, req)
	if err != nil {
		return nil, err
	}
	brokers := map[int32]bool{}
	for _, b := range resp.Brokers {
		brokers[b.NodeID] = !b.IsFenced
	}
	return brokers, kclient.ResponseError(resp.ErrorCode, resp.ErrorMessage)
}

// MissingBrokerError returns the error for a broker that the cluster metadata does not list:
// ErrUnavailable if it is registered, and otherwise ErrNotFound.
func (c *Cluster) MissingBrokerError(ctx context.Context, id int32) error {
	brokers, err := RegisteredBrokers(ctx, c.raw)
	if _, isRegistered := brokers[id]; isRegistered {
		return Errorf(ErrUnavailable, "broker %d is down; run minikafka cluster health", id)
	} else if err != nil && !kclient.IsUnsupported(err) {
		return err
	}
	// Brokers before Apache Kafka 4.0 do not list fenced brokers (KIP-1073).
	return Errorf(ErrNotFound, "broker %d does not exist or is offline", id)
}
