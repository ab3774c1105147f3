package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// heartbeat takes a broker through its life: fenced → unfenced → in controlled shutdown → told to stop.
func (m *Machine) heartbeat(v View, req *kmsg.BrokerHeartbeatRequest) ([]metadata.Record, *kmsg.BrokerHeartbeatResponse) {
	resp := req.ResponseKind().(*kmsg.BrokerHeartbeatResponse)
	b, err := registered(v.Image, req.BrokerID, req.BrokerEpoch)
	if err != nil {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return nil, resp
	}
	session := v.Heartbeats.touch(b.ID, b.Epoch, req.CurrentMetadataOffset, v.Now)
	online := withoutOffline(b, req)
	records := directoryChanges(v, b, online, req)
	caughtUp := req.CurrentMetadataOffset >= session.registered
	resp.IsCaughtUp, resp.IsFenced = caughtUp, b.Fenced
	switch {
	case b.Fenced && req.WantShutdown, req.WantFence && req.WantShutdown:
		return m.stopNow(v, b, records, resp)
	case b.Fenced && !req.WantFence && caughtUp:
		resp.IsFenced = false
		return append(records, unfence(v, online)...), resp
	case b.Fenced:
		return records, resp
	case b.InControlledShutdown:
		if leadsAny(v.Image, b.ID) || !v.Heartbeats.seenByOthers(v.Image, b.ID, session.shutdownOffset) {
			return records, resp
		}
		return m.stopNow(v, b, records, resp)
	case req.WantFence:
		resp.IsFenced = true
		return append(records, FenceBroker(v, b)...), resp
	case req.WantShutdown && leadsAny(v.Image, b.ID):
		records = append(append(records, &metadata.BrokerRegistrationChangeRecord{
			BrokerID: b.ID, BrokerEpoch: b.Epoch, InControlledShutdown: metadata.ChangeShutdown,
		}), takeAway(v, b.ID, false)...)
		session.shutdownOffset = v.NextOffset + int64(len(records)) - 1
		return records, resp
	case req.WantShutdown:
		return m.stopNow(v, b, records, resp)
	}
	return records, resp
}

// stopNow fences a broker and tells it to stop. Its session ends here, so that its next life can register at once.
func (m *Machine) stopNow(v View, b *metadata.Broker, records []metadata.Record, resp *kmsg.BrokerHeartbeatResponse) ([]metadata.Record, *kmsg.BrokerHeartbeatResponse) {
	resp.IsFenced, resp.ShouldShutdown = true, true
	v.Heartbeats.end(b.ID)
	if b.Fenced {
		return records, resp
	}
	return append(records, FenceBroker(v, b)...), resp
}

// vanish takes the news that a broker's connection is closed, so that its next life need not wait for its session's end;
// ended: its process is gone, too, and others take its partitions at once.
func (m *Machine) HandleBrokerDisconnect(v View, id int32, epoch int64, ended bool) []metadata.Record {
	b, err := registered(v.Image, id, epoch)
	if err != nil {
		return nil
	}
	if !ended {
		v.Heartbeats.close(id, epoch)
		return nil
	}
	v.Heartbeats.end(id)
	if b.Fenced {
		return nil
	}
	return FenceBroker(v, b)
}

// fence takes the partitions from a broker, then its right to serve.
func FenceBroker(v View, b *metadata.Broker) []metadata.Record {
	return append(takeAway(v, b.ID, false),
		&metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.ChangeFence})
}

// unfence lets a broker serve, and gives leaders to the partitions that waited for it.
func unfence(v View, b *metadata.Broker) []metadata.Record {
	records := []metadata.Record{&metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.ChangeUnfence}}
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Leader == metadata.NoLeader {
				alive := func(id int32) bool { return canLead(v.Image, p, id) || id == b.ID && hasDirectory(b, p) }
				records = appendChange(records, changeOf(v, t, int32(i), alive).record())
			}
		}
	}
	return records
}

// finish does what is left of a large change of a broker, when the controller before this one ended between two parts. Where the broker's own
// record comes first, its next heartbeat changes nothing. Replicas that cannot lead leave their ISR, and partitions get leaders.
func ReconcilePartitions(v View) (records []metadata.Record) {
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			away := func(id int32) bool { return !canLead(v.Image, p, id) }
			if p.Leader != metadata.NoLeader && !slices.ContainsFunc(p.ISR, away) {
				continue
			}
			c := changeOf(v, t, int32(i), func(id int32) bool { return !away(id) })
			c.wanted.ISR = slices.DeleteFunc(slices.Clone(p.ISR), away)
			if r := c.record(); r != nil && (r.Leader != nil || p.Leader != metadata.NoLeader) {
				records = append(records, r)
			}
		}
	}
	return records
}

func isActive(image *metadata.Image, id int32) bool {
	b := image.Broker(id)
	return b != nil && b.Active()
}

// canLead says whether a replica's broker is active and has the replica's directory.
func canLead(image *metadata.Image, p *metadata.Partition, id int32) bool {
	b := image.Broker(id)
	return b != nil && b.Active() && hasDirectory(b, p)
}

func leadsAny(image *metadata.Image, id int32) bool {
	for t := range image.Topics() {
		for i := range t.Partitions {
			if t.Partitions[i].Leader == id {
				return true
			}
		}
	}
	return false
}

// takeAway takes a broker out of every ISR, and the leadership where it has it. One that stopped without flushing is
// not eligible any more, either.
func takeAway(v View, id int32, unclean bool) (records []metadata.Record) {
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			concerned := p.Leader == id || slices.Contains(p.ISR, id) || unclean && slices.Contains(p.ELR, id)
			if !concerned {
				continue
			}
			c := changeOf(v, t, int32(i), func(other int32) bool { return other != id && canLead(v.Image, p, other) }).without(id)
			if unclean {
				c.unclean = []int32{id}
			}
			records = appendChange(records, c.record())
		}
	}
	return records
}
