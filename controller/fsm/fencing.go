package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// brokerHeartbeat handles BrokerHeartbeat. It renews the session, records changes of the log
// directories and the replica report, and then moves the broker through these states:
//
//   - A fenced broker is unfenced once it has replayed its registration, unless it must stay
//     fenced.
//   - An active broker is fenced if mustFence says so.
//   - An active broker that asks to shut down and leads partitions enters controlled shutdown,
//     which moves them. It may stop once it leads none and the other brokers have that change.
//   - A broker that asks to shut down may stop immediately if it is fenced, is being fenced, or
//     leads nothing.
//
// If an active broker's state does not change, its report may trigger elections.
func (m *Machine) brokerHeartbeat(
	v View, req *kmsg.BrokerHeartbeatRequest,
) ([]metadata.Record, *kmsg.BrokerHeartbeatResponse) {
	resp := req.ResponseKind().(*kmsg.BrokerHeartbeatResponse)
	b, err := registeredBroker(v.Image, req.BrokerID, req.BrokerEpoch)
	if err != nil {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return nil, resp
	}

	session := v.Heartbeats.recordHeartbeat(b.ID, b.Epoch, req.CurrentMetadataOffset, v.Now)
	// online is b without the directories that this heartbeat reports as failed.
	online := withoutOfflineDirs(b, req)
	records := logDirChangeRecords(v, b, online, req)
	caughtUp := req.CurrentMetadataOffset >= session.registrationOffset
	resp.IsCaughtUp = caughtUp
	resp.IsFenced = b.Fenced

	// The report lists the leaders that the broker cannot reach and the ends of the logs that may
	// need to be compared (progress.go).
	mayElect := session.recordReport(req)
	if newEvidence(v).report(b.ID).support == reportsSupported {
		privatetag.ComparesLogs.Set(&resp.UnknownTags)
	}
	if latency := v.Heartbeats.peerSyncLatency(v.Image, b.ID); latency > 0 {
		privatetag.SyncLatency.Response().Set(&resp.UnknownTags, int64(latency))
	}
	hasComparisons := v.Heartbeats.hasComparisons(v.Image)

	wantFence := v.Heartbeats.mustFence(v, b, req.WantFence)
	switch {
	case req.WantShutdown && b.Fenced, req.WantShutdown && wantFence:
		return m.approveShutdown(v, b, records, resp)
	case b.Fenced && !wantFence && caughtUp:
		resp.IsFenced = false
		return append(records, unfenceBroker(v, online)...), resp
	case b.Fenced:
		return records, resp
	case b.InControlledShutdown:
		mayStop := !leadsAnyPartition(v.Image, b.ID) &&
			v.Heartbeats.otherBrokersCaughtUp(v.Image, b.ID, session.shutdownOffset)
		if !mayStop {
			return records, resp
		}
		return m.approveShutdown(v, b, records, resp)
	case wantFence:
		resp.IsFenced = true
		return append(records, FenceBroker(v, b)...), resp
	case req.WantShutdown && leadsAnyPartition(v.Image, b.ID):
		records = append(records, &metadata.BrokerRegistrationChangeRecord{
			BrokerID:             b.ID,
			BrokerEpoch:          b.Epoch,
			InControlledShutdown: metadata.ChangeShutdown,
		})
		records = append(records, removeFromISRs(v, b.ID, false /* unclean */)...)
		session.shutdownOffset = v.NextOffset + int64(len(records)) - 1
		return records, resp
	case req.WantShutdown:
		return m.approveShutdown(v, b, records, resp)
	case len(records) > 0:
		return records, resp // v is out of date for elections. The next heartbeat repeats the report.
	case mayElect || hasComparisons:
		return electFromReports(v), resp
	}
	return records, resp
}

// approveShutdown fences a broker and sets ShouldShutdown in the heartbeat response. It removes the
// session so that the broker's next incarnation can register immediately.
func (m *Machine) approveShutdown(
	v View, b *metadata.Broker, records []metadata.Record, resp *kmsg.BrokerHeartbeatResponse,
) ([]metadata.Record, *kmsg.BrokerHeartbeatResponse) {
	resp.IsFenced = true
	resp.ShouldShutdown = true
	v.Heartbeats.removeSession(b.ID)
	if b.Fenced {
		return records, resp
	}
	return append(records, FenceBroker(v, b)...), resp
}

// HandleBrokerDisconnect records that a broker's heartbeat connection closed, so that its next
// incarnation can register before the session expires. If the broker's process has exited, it also
// returns the records that fence the broker. A stale broker epoch is ignored.
func (m *Machine) HandleBrokerDisconnect(v View, id int32, epoch int64, exited bool) []metadata.Record {
	b, err := registeredBroker(v.Image, id, epoch)
	if err != nil {
		return nil
	}
	v.Heartbeats.markDisconnected(id, epoch, exited)
	if !exited || b.Fenced {
		return nil
	}
	return FenceBroker(v, b)
}

// FenceBroker returns the records that remove a broker from all ISRs, elect new leaders for its
// partitions, and then mark it as fenced.
func FenceBroker(v View, b *metadata.Broker) []metadata.Record {
	return append(removeFromISRs(v, b.ID, false /* unclean */),
		&metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.ChangeFence})
}

// unfenceBroker returns the records that unfence a broker and elect leaders for offline partitions.
func unfenceBroker(v View, b *metadata.Broker) []metadata.Record {
	records := []metadata.Record{&metadata.BrokerRegistrationChangeRecord{
		BrokerID:    b.ID,
		BrokerEpoch: b.Epoch,
		Fenced:      metadata.ChangeUnfence,
	}}
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Leader != metadata.NoLeader {
				continue
			}
			isAvailable := func(id int32) bool {
				isUnfencedNow := id == b.ID && p.IsReplicaDirOnline(b) // The image still shows b as fenced.
				return isUnfencedNow || v.Image.IsReplicaAvailable(p, id)
			}
			records = appendPartitionChange(records, newPartitionChange(v, t, int32(i), isAvailable).buildRecord())
		}
	}
	return records
}

// ReconcilePartitions returns the records that remove unavailable replicas from ISRs and elect
// leaders for offline partitions. A new active controller calls it because its predecessor may have
// failed partway through a broker state change that spanned several batches. If the broker's own
// record was already written, further heartbeats would not complete the change.
func ReconcilePartitions(v View) (records []metadata.Record) {
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			unavailable := func(id int32) bool { return !v.Image.IsReplicaAvailable(p, id) }
			if p.Leader != metadata.NoLeader && !slices.ContainsFunc(p.ISR, unavailable) {
				continue
			}
			c := newPartitionChange(v, t, int32(i), func(id int32) bool { return !unavailable(id) })
			c.target.ISR = slices.DeleteFunc(slices.Clone(p.ISR), unavailable)
			record := c.buildRecord()
			if record == nil {
				continue
			}
			if staysOffline := p.Leader == metadata.NoLeader && record.Leader == nil; !staysOffline {
				records = append(records, record)
			}
		}
	}
	return records
}

func isBrokerActive(image *metadata.Image, id int32) bool {
	b := image.Broker(id)
	return b != nil && b.Active()
}

func anyPartition(image *metadata.Image, matches func(topic string, p metadata.Partition) bool) bool {
	for t := range image.Topics() {
		if slices.ContainsFunc(t.Partitions, func(p metadata.Partition) bool { return matches(t.Name, p) }) {
			return true
		}
	}
	return false
}

func leadsAnyPartition(image *metadata.Image, id int32) bool {
	return anyPartition(image, func(_ string, p metadata.Partition) bool { return p.Leader == id })
}

// HasProvisionalELR reports whether a leader other than except cannot commit until its ELR is
// cleared (docs/design/replication.md).
func HasProvisionalELR(image *metadata.Image, except int32) bool {
	return anyPartition(image, func(topic string, p metadata.Partition) bool {
		hasOtherLeader := p.Leader != metadata.NoLeader && p.Leader != except
		return hasOtherLeader && len(p.ELR) > 0 && len(p.ISR) >= p.EffectiveMinISR(minISR(image, topic))
	})
}

// removeFromISRs returns the records that remove a broker from every ISR and elect new leaders for
// its partitions. After an unclean shutdown the broker is also removed from every ELR.
func removeFromISRs(v View, id int32, unclean bool) (records []metadata.Record) {
	e := newEvidence(v)
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			leavesELR := unclean && slices.Contains(p.ELR, id)
			affected := p.Leader == id || slices.Contains(p.ISR, id) || leavesELR
			// A comparison may be waiting for this broker, and no further heartbeat need arrive.
			if _, isCompared := e.comparison(t, int32(i)); !affected && !isCompared {
				continue
			}

			isAvailable := func(other int32) bool { return other != id && v.Image.IsReplicaAvailable(p, other) }
			c := newPartitionChange(v, t, int32(i), isAvailable).removeFromISR(id)
			c.provisionalELR = append(slices.Clone(p.ELR), id)
			if unclean || e.isLastUnconfirmedReplica(t, int32(i), id) {
				c.uncleanShutdown = []int32{id}
			}
			records = appendPartitionChange(records, c.buildRecord())
		}
	}
	return records
}
