package fsm

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// producerIDBlock is the number of producer ids that a broker gets at once, Kafka's number.
const producerIDBlock = 1000

func (m *Machine) allocateProducerIDs(v View, req *kmsg.AllocateProducerIDsRequest) ([]metadata.Record, *kmsg.AllocateProducerIDsResponse) {
	resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
	if _, err := registered(v.Image, req.BrokerID, req.BrokerEpoch); err != nil {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return nil, resp
	}
	resp.ProducerIDStart, resp.ProducerIDLen = v.Image.NextProducerID, producerIDBlock
	return []metadata.Record{&metadata.ProducerIdsRecord{
		BrokerID: req.BrokerID, BrokerEpoch: req.BrokerEpoch, NextProducerID: v.Image.NextProducerID + producerIDBlock,
	}}, resp
}
