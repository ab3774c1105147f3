package handlers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

type countingClock struct {
	clock.Clock
	reads int
}

func (c *countingClock) Now() time.Time {
	c.reads++
	return c.Clock.Now()
}

func TestRequestsAreTimedOnlyWithRequestQuota(t *testing.T) {
	for key, reads := range map[string]int{"producer_byte_rate": 0, "request_percentage": 2} {
		image, delta, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{&metadata.ClientQuotaRecord{
			Entity: []metadata.QuotaEntity{{EntityType: metadata.QuotaUser}}, QuotaKey: key, Value: 1,
		}}, metadata.Position{})
		require.NoError(t, err)
		clk := &countingClock{Clock: clock.Real()}
		h := &Handlers{
			Clock:  clk,
			Quotas: security.NewQuotas(config.New(nil)),
			Image:  func() *metadata.Image { return image },
		}
		h.Quotas.OnMetadataUpdate(image, delta)
		api, _ := Lookup(kmsg.ApiVersions.Int16())
		h.Serve(t.Context(), api, &Request{Principal: security.Anonymous}, kmsg.NewPtrApiVersionsRequest())
		require.Equal(t, reads, clk.reads, key)
		h.Serve(
			t.Context(),
			api,
			&Request{Principal: security.Anonymous, Unauthenticated: true},
			kmsg.NewPtrApiVersionsRequest(),
		)
		require.Equal(t, reads, clk.reads, "unauthenticated requests must not be charged to a quota")
	}
}

func TestInterBrokerRequestsAreExemptFromRequestQuota(t *testing.T) {
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	for version, counts := range map[int16]bool{addPartitionsBatchVersion - 1: true, addPartitionsBatchVersion: false} {
		add.Version = version
		require.Equal(t, counts, countsTowardRequestQuota(add), "v%d", version)
	}
}
