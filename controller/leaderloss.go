package controller

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

// This file detects and explains the absence of an active controller.

// leaderLossLogInterval is the interval at which an observer repeats its warning.
const leaderLossLogInterval = time.Minute

// leaderContact tracks an observer's contact with the active controller. Only lost may be accessed
// from other goroutines.
type leaderContact struct {
	last, lastWarning time.Time
	lost              atomic.Bool
}

// recordFetch logs the loss and the return of the active controller. served is true if a leader
// served the fetch. Startup has its own message, so nothing is logged before the first contact.
func (l *leaderContact) recordFetch(opts Options, now time.Time, served bool) {
	if served {
		if l.lost.Swap(false) {
			opts.Logger.Info("active controller is reachable again", "duration", now.Sub(l.last).Round(time.Second))
		}
		l.last = now
		l.lastWarning = time.Time{}
		return
	}

	isLost := !l.last.IsZero() && now.Sub(l.last) > unreachableWarnDelay
	if isLost && now.Sub(l.lastWarning) >= leaderLossLogInterval {
		l.lost.Store(true)
		l.lastWarning = now
		opts.Logger.Warn("no active controller is reachable; leaders and metadata cannot change until a majority of the controllers is running",
			"duration", now.Sub(l.last).Round(time.Second))
	}
}

// isServedByLeader reports whether resp is a metadata fetch response without an error.
func isServedByLeader(resp kmsg.Response) bool {
	r, _ := resp.(*kmsg.FetchResponse)
	if r == nil || r.ErrorCode != 0 {
		return false
	}
	hasOnePartition := len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1
	return hasOnePartition && r.Topics[0].Partitions[0].ErrorCode == 0
}

// IsLeaderless reports whether this node has been without an active controller for several seconds.
func (ob *Observer) IsLeaderless() bool { return ob.contact.lost.Load() }

// IsLeaderless reports whether this node knows no active controller.
func (c *Controller) IsLeaderless() bool {
	id, _ := c.Leader()
	return id < 0
}

// UnresponsiveVoters returns the sorted node IDs of the voters that do not respond to this node
// before ctx is done.
func (ob *Observer) UnresponsiveVoters(ctx context.Context) []int32 {
	return unresponsiveVoters(ctx, ob.opts, ob.VoterAddresses())
}

// VoterAddresses returns the host:port of each voter's controller listener, by node ID.
func (ob *Observer) VoterAddresses() map[int32]string {
	voters := voterSet(ob.Image().Voters).withStaticAddresses(ob.opts.Config)
	addresses := voters.addressesByID()
	if len(voters) == 0 { // kraft.version 0 keeps the voters only in the config.
		// The config was validated at startup. The voters have no endpoints, because this node has
		// no such listener.
		configured, _ := configuredVoters(ob.opts.Config)
		for _, v := range configured {
			addresses[v.VoterID] = ob.opts.staticAddress(v.VoterID)
		}
	}
	return addresses
}

// UnresponsiveVoters is like [Observer.UnresponsiveVoters]. It never includes this node.
func (c *Controller) UnresponsiveVoters(ctx context.Context) []int32 {
	return unresponsiveVoters(ctx, c.opts, c.VoterAddresses())
}

// VoterAddresses is like [Observer.VoterAddresses]. It never includes this node.
func (c *Controller) VoterAddresses() map[int32]string {
	return c.fetchServer.voters().without(c.opts.NodeID).addressesByID()
}

func (v voterSet) addressesByID() map[int32]string {
	addresses := make(map[int32]string, len(v))
	for i := range v {
		addresses[v[i].VoterID] = voterAddress(&v[i])
	}
	return addresses
}

// unresponsiveVoters sends ApiVersions, which Apache Kafka's controllers also serve, to each voter.
func unresponsiveVoters(ctx context.Context, opts Options, voters map[int32]string) (ids []int32) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for id, address := range voters {
		wg.Go(func() {
			client := protocol.Client{
				ID:      strconv.Itoa(int(opts.NodeID)),
				Address: address,
				Dial:    opts.dialController(),
			}
			defer client.Close()
			if _, err := client.Do(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
				mu.Lock()
				defer mu.Unlock()
				ids = append(ids, id)
			}
		})
	}
	wg.Wait()
	slices.Sort(ids)
	return ids
}
