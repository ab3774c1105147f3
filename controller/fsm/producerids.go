package fsm

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// producerIDBlockSize is the number of producer IDs allocated to a broker per request, as in Kafka.
const producerIDBlockSize = 1000

func (m *Machine) allocateProducerIDs(
	v View, req *kmsg.AllocateProducerIDsRequest,
) ([]metadata.Record, *kmsg.AllocateProducerIDsResponse) {
	resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
	if _, err := registeredBroker(v.Image, req.BrokerID, req.BrokerEpoch); err != nil {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return nil, resp
	}
	resp.ProducerIDStart = v.Image.NextProducerID
	if v.InheritsLog {
		resp.ProducerIDStart = max(resp.ProducerIDStart, ClockFloor(v.WallTime))
	}
	resp.ProducerIDLen = producerIDBlockSize
	return []metadata.Record{&metadata.ProducerIdsRecord{
		BrokerID:       req.BrokerID,
		BrokerEpoch:    req.BrokerEpoch,
		NextProducerID: resp.ProducerIDStart + producerIDBlockSize,
	}}, resp
}

// maxProducerIDFloor keeps issued IDs within the range of mirrorspec.IsIssuableProducerID. It is
// reached in 2057.
const maxProducerIDFloor = 1_000_000_000_000

// ClockFloor returns the number of milliseconds since 2026, or 0 if that is out of range.
//
// An inherited log may have lost allocations, and a leader drops the batches of a reused producer
// ID as duplicates. The floor exceeds the lost IDs as long as the clock is correct and the cluster
// uses fewer than 1,000 IDs per second on average (docs/design/quorum.md).
func ClockFloor(now time.Time) int64 {
	floor := now.Sub(time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)).Milliseconds()
	if floor < 0 || floor > maxProducerIDFloor {
		return 0
	}
	return floor
}
