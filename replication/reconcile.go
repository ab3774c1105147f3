package replication

import (
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
)

// facts returns the input of recovery.Step. log is nil if it is missing or not open yet.
func (p *Partition) facts(state *metadata.Partition, log *logstore.Log, role *replicaRole) recovery.Facts {
	m, c := p.manager, p.config.Load()
	f := recovery.Facts{
		Self: m.o.NodeID, Partition: state, Log: logFacts(log), Now: p.now(),
		AnyDirOffline: m.anyDirOffline(), SelfRepair: m.selfRepairEnabled(),
		MinISR: int(c.minInsync), AllowsUncleanElection: c.allowsUncleanElection,
	}
	if role != nil {
		f.IsOffline = role.offlineErr != nil
		f.MayEndWithGap = role.mirror != nil
		f.IgnoresPowerLoss = role.isCopy() || role.isTruncating()
	}
	return f
}

func logFacts(log *logstore.Log) recovery.LogFacts {
	if log == nil {
		return recovery.LogFacts{}
	}
	c := log.Condition()
	return recovery.LogFacts{
		Exists: true, IsOnline: log.CheckOnline() == nil,
		End: log.LogEndOffset(), HighWatermark: log.HighWatermark(), LatestEpoch: log.LatestEpoch(),
		HasCorruptRange: c.Corruption != nil,
		IsCorrupt:       c.IsCorrupt, IsUnreadable: c.IsUnreadable, ReliesOnPeer: c.ReliesOnPeer,
		HasLostEnd: c.HasLostEnd, EndUnconfirmed: c.EndUnconfirmed, EndsBelowCheckpoint: c.EndsBelowCheckpoint,
		HasValidEnd: c.HasValidEnd, ValidEnd: c.ValidEnd,
		TailStart: c.UnconfirmedTail.Start, TailEnd: c.UnconfirmedTail.End,
	}
}

// peerFetched returns the event for a follower's fetch. The caller holds mu.
func (p *Partition) peerFetched(f FollowerFetch) recovery.PeerFetched {
	e := recovery.PeerFetched{Replica: f.Replica, Offset: f.Offset, LastEpoch: f.LastEpoch, Retained: f.Retained}
	if p.isr != nil {
		e.IsLeading, e.IsPrefix = true, p.isFollowerLogPrefix(f)
		e.ElectedEnd = min(p.isr.epochStart, p.log.LogEndOffset())
		e.ElectedEpoch = p.log.EpochAt(e.ElectedEnd - 1)
	}
	return e
}
