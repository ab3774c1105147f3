package handlers

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

func brokersImage(t *testing.T, records ...metadata.Record) *metadata.Image {
	image, _, err := metadata.Apply(&metadata.Image{}, records, metadata.Position{})
	require.NoError(t, err)
	return image
}

func TestAutoAdvertisedAddressAppliesOnlyToSingleBroker(t *testing.T) {
	register := func(id int32) metadata.Record {
		return &metadata.RegisterBrokerRecord{
			BrokerID:  id,
			EndPoints: []metadata.BrokerEndpoint{{Name: "L", Host: "registered", Port: 1}},
		}
	}
	p := endpointResolver{"L", &AutoAdvertisedAddress{NodeID: 1, Host: "localhost", Port: 9092}}
	image := brokersImage(t, register(1))
	e, ok := p.resolve(image, image.Broker(1))
	require.True(t, ok)
	require.Equal(t, "localhost", e.Host)
	require.EqualValues(t, 9092, e.Port)

	image = brokersImage(t, register(1), register(2))
	for _, id := range []int32{1, 2} {
		e, _ = p.resolve(image, image.Broker(id))
		require.Equal(t, "registered", e.Host)
	}
	_, ok = endpointResolver{"OTHER", p.autoAddress}.resolve(image, image.Broker(1))
	require.False(t, ok)
}
