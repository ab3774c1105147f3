package admin

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/health"
)

// Overview summarizes a cluster's brokers, topics and health.
type Overview struct {
	ID         string   `json:"id"`
	Controller int32    `json:"controller"` // Active controller, or -1 if unknown.
	Brokers    []Broker `json:"brokers"`
	// Topics and Partitions exclude internal topics, which are counted separately.
	Topics             int            `json:"topics"`
	Partitions         int            `json:"partitions"`
	InternalTopics     int            `json:"internalTopics"`
	InternalPartitions int            `json:"internalPartitions"`
	Health             *health.Report `json:"health"`
}

// Broker describes a broker's endpoint, partition counts and log directories.
type Broker struct {
	ID           int32    `json:"id"`
	Address      string   `json:"address"` // Advertised host:port on the client's listener.
	Rack         *string  `json:"rack"`
	LeaderCount  int      `json:"leaderCount"`  // Number of partitions this broker leads.
	ReplicaCount int      `json:"replicaCount"` // Number of hosted replicas, including leaders.
	LogDirs      []LogDir `json:"logDirs"`
	// Error is set if the DescribeLogDirs request to this broker failed.
	Error string `json:"error,omitempty"`
}

// LogDir describes the disk usage of one log directory.
type LogDir struct {
	Path   string `json:"path"`
	Bytes  int64  `json:"bytes"`  // Total size of all logs in the directory.
	Total  int64  `json:"total"`  // Volume size in bytes, or -1 if unknown.
	Usable int64  `json:"usable"` // Free bytes on the volume, or -1 if unknown.
	Error  string `json:"error,omitempty"`
}

// Overview returns a cluster summary built from the metadata, the health report and every broker's
// log directories. Brokers lists only the unfenced brokers.
func (c *Cluster) Overview(ctx context.Context) (*Overview, error) {
	_, m, err := c.requestFirstSeed(ctx, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return nil, err
	}
	var dirs []kgo.ResponseShard
	var wg sync.WaitGroup
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
		defer cancel()
		var err error
		dirs, err = untilDone(ctx, func() ([]kgo.ResponseShard, error) {
			return c.raw.RequestSharded(ctx, kmsg.NewPtrDescribeLogDirsRequest()), nil
		})
		if err != nil {
			dirs = []kgo.ResponseShard{{Meta: kgo.BrokerMetadata{NodeID: -1}, Err: err}}
		}
	})
	report, err := c.Health(ctx)
	wg.Wait()
	if err != nil {
		return nil, err
	}
	overview := &Overview{ID: stringOrEmpty(m.ClusterID), Controller: report.Controller, Brokers: []Broker{}, Health: report}
	leaderCounts, replicas := map[int32]int{}, map[int32]int{}
	for i := range m.Topics {
		t := &m.Topics[i]
		if isInternal(t) {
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
		v.LeaderCount, v.ReplicaCount = leaderCounts[b.NodeID], replicas[b.NodeID]
		v.setLogDirs(brokerResponse(dirs, b.NodeID))
		overview.Brokers = append(overview.Brokers, v)
	}
	return overview, nil
}

// brokerResponse picks one broker's response from a request that was sent to several brokers. If
// there is no result for that broker, it returns the first error among the other results.
func brokerResponse(shards []kgo.ResponseShard, broker int32) (resp kmsg.Response, err error) {
	for _, s := range shards {
		if s.Meta.NodeID == broker {
			return s.Resp, s.Err
		}
		err = cmp.Or(err, s.Err)
	}
	return nil, err
}

// subtractIDs returns the elements of ids that are not in excluded.
func subtractIDs(ids, excluded []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(excluded, id) })
}

func newBroker(b kadm.BrokerDetail) Broker {
	return Broker{ID: b.NodeID, Address: net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), Rack: b.Rack, LeaderCount: -1, ReplicaCount: -1, LogDirs: []LogDir{}}
}

// setLogDirs sets LogDirs or Error from a DescribeLogDirs response. It reads the raw response
// because kadm would build a map entry for every partition.
func (b *Broker) setLogDirs(response kmsg.Response, err error) {
	resp, ok := response.(*kmsg.DescribeLogDirsResponse)
	if err == nil && ok {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if b.Error = ErrorMessage(err); err != nil || !ok {
		return
	}
	for i := range resp.Dirs {
		d := &resp.Dirs[i]
		v := LogDir{Path: d.Dir, Total: d.TotalBytes, Usable: d.UsableBytes, Error: ErrorMessage(kerr.ErrorForCode(d.ErrorCode))}
		for j := range d.Topics {
			for k := range d.Topics[j].Partitions {
				v.Bytes += d.Topics[j].Partitions[k].Size
			}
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

// Broker describes the broker with the given ID; LeaderCount and ReplicaCount are -1. It returns
// ErrNotFound if the broker is not in the cluster metadata.
func (c *Cluster) Broker(ctx context.Context, id int32) (*BrokerDetail, error) {
	m, err := c.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(m.Brokers, func(b kadm.BrokerDetail) bool { return b.NodeID == id })
	if i < 0 {
		return nil, errorf(ErrNotFound, "broker %d does not exist or is offline", id)
	}
	described, err := c.DescribeBrokerConfigs(ctx, id)
	configs, err := sortedConfigs(described, err)
	if err != nil {
		return nil, err
	}
	v := &BrokerDetail{newBroker(m.Brokers[i]), configs}
	v.setLogDirs(c.raw.Broker(int(id)).RetriableRequest(ctx, kmsg.NewPtrDescribeLogDirsRequest()))
	return v, nil
}

// sortedConfigs returns the entries of a single-resource DescribeConfigs response, sorted by name.
func sortedConfigs(described kadm.ResourceConfigs, err error) ([]Config, error) {
	if err != nil {
		return nil, err
	}
	list := []Config{}
	for _, resource := range described {
		if resource.Err != nil {
			return nil, resource.Err
		}
		for _, c := range resource.Configs {
			list = append(list, Config{c.Key, c.Value, c.Source.String(), c.Sensitive})
		}
	}
	slices.SortFunc(list, func(a, b Config) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}
