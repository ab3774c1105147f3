package admin

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// troubles is how many partitions in trouble are named.
const troubles = 20

// Overview is what there is, and what is wrong with it.
type Overview struct {
	ID         string   `json:"id"`
	Controller int32    `json:"controller"` // -1: unknown
	Brokers    []Broker `json:"brokers"`
	Topics     int      `json:"topics"` // without Kafka's own
	Partitions int      `json:"partitions"`
	// Offline partitions have no leader, UnderReplicated ones have replicas that are behind. Trouble names the first of them.
	Offline         int      `json:"offline"`
	UnderReplicated int      `json:"underReplicated"`
	Trouble         []string `json:"trouble"`
}

// Broker is one of the cluster's.
type Broker struct {
	ID       int32    `json:"id"`
	Address  string   `json:"address"` // as clients of the console's listener are told
	Rack     *string  `json:"rack"`
	Leads    int      `json:"leads"`    // partitions
	Replicas int      `json:"replicas"` // partitions, those that it leads too
	LogDirs  []LogDir `json:"logDirs"`
	Error    string   `json:"error,omitempty"` // why LogDirs are not known
}

// LogDir is a directory of a broker's.
type LogDir struct {
	Path   string `json:"path"`
	Bytes  int64  `json:"bytes"`  // of all logs there
	Total  int64  `json:"total"`  // bytes of the volume; -1: unknown
	Usable int64  `json:"usable"` // bytes of it
	Error  string `json:"error,omitempty"`
}

// Overview asks all brokers.
func (c *Cluster) Overview(ctx context.Context) (*Overview, error) {
	var dirs []kgo.ResponseShard
	var asking sync.WaitGroup
	asking.Go(func() { dirs = c.raw.RequestSharded(ctx, kmsg.NewPtrDescribeLogDirsRequest()) })
	m, err := c.everything(ctx)
	asking.Wait()
	if err != nil {
		return nil, err
	}
	view := &Overview{ID: textOf(m.ClusterID), Controller: m.ControllerID, Trouble: []string{}}
	leads, replicas := map[int32]int{}, map[int32]int{}
	var troubled []*kmsg.MetadataResponseTopic
	for i := range m.Topics {
		t := &m.Topics[i]
		if !t.IsInternal {
			view.Topics++
		}
		view.Partitions += len(t.Partitions)
		for j := range t.Partitions {
			p := &t.Partitions[j]
			leads[p.Leader]++
			for _, r := range p.Replicas {
				replicas[r]++
			}
		}
		if of := newTopic(t); of.Offline+of.UnderReplicated > 0 {
			troubled = append(troubled, t)
		}
	}
	view.name(troubled)
	slices.SortFunc(m.Brokers, func(a, b kmsg.MetadataResponseBroker) int { return cmp.Compare(a.NodeID, b.NodeID) })
	for _, b := range m.Brokers {
		v := newBroker(kadm.BrokerDetail{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
		v.Leads, v.Replicas = leads[b.NodeID], replicas[b.NodeID]
		v.describe(answerOf(dirs, b.NodeID))
		view.Brokers = append(view.Brokers, v)
	}
	return view, nil
}

// answerOf is what a broker said, or why nobody said anything.
func answerOf(shards []kgo.ResponseShard, broker int32) (resp kmsg.Response, err error) {
	for _, s := range shards {
		if s.Meta.NodeID == broker {
			return s.Resp, s.Err
		}
		err = cmp.Or(err, s.Err)
	}
	return nil, err
}

// name counts the partitions in trouble, in the order of their names.
func (v *Overview) name(troubled []*kmsg.MetadataResponseTopic) {
	slices.SortFunc(troubled, func(a, b *kmsg.MetadataResponseTopic) int { return strings.Compare(textOf(a.Topic), textOf(b.Topic)) })
	for _, t := range troubled {
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
		for i := range t.Partitions {
			v.count(textOf(t.Topic), &t.Partitions[i])
		}
	}
}

// count notes a partition that is in trouble.
func (v *Overview) count(topic string, p *kmsg.MetadataResponseTopicPartition) {
	trouble := ""
	switch {
	case p.Leader < 0:
		v.Offline++
		trouble = "has no leader"
	case len(p.ISR) < len(p.Replicas):
		v.UnderReplicated++
		trouble = "is not in sync on " + join(without(p.Replicas, p.ISR))
	}
	if trouble != "" && len(v.Trouble) < troubles {
		v.Trouble = append(v.Trouble, fmt.Sprintf("%s-%d %s", topic, p.Partition, trouble))
	}
}

// without are the ids that are not among others.
func without(ids, others []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(others, id) })
}

func join(ids []int32) string {
	texts := make([]string, 0, len(ids))
	for _, id := range ids {
		texts = append(texts, strconv.Itoa(int(id)))
	}
	return strings.Join(texts, ", ")
}

func newBroker(b kadm.BrokerDetail) Broker {
	return Broker{ID: b.NodeID, Address: net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), Rack: b.Rack, Leads: -1, Replicas: -1, LogDirs: []LogDir{}}
}

// describe fills in the directories, or why they are not known. kadm would make maps of all that is in them.
func (b *Broker) describe(answer kmsg.Response, err error) {
	resp, ok := answer.(*kmsg.DescribeLogDirsResponse)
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

// Config is a setting of a topic or broker.
type Config struct {
	Name   string  `json:"name"`
	Value  *string `json:"value"`  // null: none, or a secret
	Source string  `json:"source"` // as DescribeConfigs names it: DEFAULT_CONFIG is Kafka's default
	Secret bool    `json:"secret,omitempty"`
}

// BrokerDetail is a broker with its settings.
type BrokerDetail struct {
	Broker
	Configs []Config `json:"configs"`
}

// Broker is one of the cluster.
func (c *Cluster) Broker(ctx context.Context, id int32) (*BrokerDetail, error) {
	m, err := c.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(m.Brokers, func(b kadm.BrokerDetail) bool { return b.NodeID == id })
	if i < 0 {
		return nil, errorf(ErrNotFound, "the cluster has no broker %d, or it is away", id)
	}
	described, err := c.DescribeBrokerConfigs(ctx, id)
	configs, err := configsOf(described, err)
	if err != nil {
		return nil, err
	}
	v := &BrokerDetail{newBroker(m.Brokers[i]), configs}
	v.describe(c.raw.Broker(int(id)).RetriableRequest(ctx, kmsg.NewPtrDescribeLogDirsRequest()))
	return v, nil
}

// configsOf are those of the one resource that was asked for.
func configsOf(described kadm.ResourceConfigs, err error) ([]Config, error) {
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
