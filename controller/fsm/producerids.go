package fsm

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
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
	resp.ProducerIDLen = producerIDBlockSize
	return []metadata.Record{&metadata.ProducerIdsRecord{
		BrokerID:       req.BrokerID,
		BrokerEpoch:    req.BrokerEpoch,
		NextProducerID: v.Image.NextProducerID + producerIDBlockSize,
	}}, resp
}
