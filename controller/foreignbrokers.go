package controller

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
)

// A sole voter that has lost its disk creates a new cluster. Only the surviving brokers know of the
// previous one, and their metadata fetches show it. The controller reports them but keeps serving:
// the same fetch can come from a misconfigured broker, which must not stop an intact cluster.

const (
	// foreignBrokerExpiry is how long a foreign broker is reported after its last fetch. A running
	// broker repeats a rejected fetch every second.
	foreignBrokerExpiry = 30 * time.Second
	maxForeignBrokers   = 16
)

// foreignBrokers tracks the unregistered brokers that have fetched with another metadata history.
type foreignBrokers struct {
	mu        sync.Mutex
	lastFetch map[int32]time.Time
}

// record notes a fetch, and reports whether the broker is new.
func (f *foreignBrokers) record(id int32, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expireLocked(now)
	_, known := f.lastFetch[id]
	if !known && len(f.lastFetch) == maxForeignBrokers {
		return false
	}
	if f.lastFetch == nil {
		f.lastFetch = map[int32]time.Time{}
	}
	f.lastFetch[id] = now
	return !known
}

func (f *foreignBrokers) list(now time.Time) []int32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expireLocked(now)
	return slices.Sorted(maps.Keys(f.lastFetch))
}

func (f *foreignBrokers) expireLocked(now time.Time) {
	maps.DeleteFunc(f.lastFetch, func(_ int32, t time.Time) bool { return now.Sub(t) > foreignBrokerExpiry })
}

// detectForeignBroker examines the fetch of an unregistered broker. A sole voter starts every epoch
// of its cluster itself, so a later epoch belongs to another history, as another cluster ID does.
func (c *Controller) detectForeignBroker(req *kmsg.FetchRequest) {
	id := req.ReplicaState.ID
	leader := c.replica.leader.Load()
	if id < 0 || leader.id != c.opts.NodeID || c.fetchServer.voters().isMultiVoter() {
		return
	}
	isOtherCluster := req.ClusterID != nil && *req.ClusterID != c.opts.ClusterID
	isLaterEpoch := len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1 &&
		req.Topics[0].Partitions[0].CurrentLeaderEpoch > leader.epoch
	if !isOtherCluster && !isLaterEpoch {
		return
	}
	if isNew := c.foreignBrokers.record(id, clock.WithoutOffset(c.opts.Clock).Now()); isNew {
		c.opts.Logger.Error("a broker has metadata that the only controller lacks and cannot join; "+
			"if this controller has lost its disk, stop it and restore the disk", "broker", id)
	}
}

// ForeignBrokers returns the sorted IDs of up to 16 running brokers that cannot join, because they
// have the metadata of another cluster or of a later epoch. Only a sole voter detects them.
func (c *Controller) ForeignBrokers() []int32 {
	image := c.Image()
	ids := c.foreignBrokers.list(clock.WithoutOffset(c.opts.Clock).Now())
	return slices.DeleteFunc(ids, func(id int32) bool { return image.Broker(id) != nil })
}
