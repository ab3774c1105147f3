package handlers

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

func TestTooManyElementsResponseEncodesInEveryVersion(t *testing.T) {
	for _, a := range Table {
		for version := a.Min; version <= a.Max; version++ {
			rejected := a.TooManyElementsResponse(version)
			if a.Key == kmsg.Produce.Int16() {
				require.Nil(t, rejected, "a Produce request may have acks=0")
				continue
			}
			require.Equal(t, version, rejected.GetVersion())
			encoded := rejected.AppendTo(nil)
			require.Contains(t, string(encoded), "\x00\x2a", "INVALID_REQUEST in %s v%d", kmsg.NameForKey(a.Key),
				version)
			decoded := kmsg.ResponseForKey(a.Key)
			decoded.SetVersion(version)
			require.NoError(t, decoded.ReadFrom(encoded))
		}
	}
}

func TestDuplicateEntriesDoNotAmplifyResponse(t *testing.T) {
	topic := func(name string, partitions ...int32) kmsg.OffsetFetchRequestGroupTopic {
		return kmsg.OffsetFetchRequestGroupTopic{Topic: name, Partitions: partitions}
	}
	require.Equal(t, []kmsg.OffsetFetchRequestGroupTopic{topic("a", 1, 0, 2), topic("b", 0)},
		mergeOffsetFetchTopics([]kmsg.OffsetFetchRequestGroupTopic{
			topic("a", 1, 0, 1), topic("b", 0), topic("a", 2, 1),
		}))
	require.Nil(t, mergeOffsetFetchTopics(nil), "all topics")

	h := newAdminHandlers(t, nil)
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version = 4
	for _, name := range append(slices.Repeat([]string{"1"}, 50), "2") {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker,
			ResourceName: name,
		})
	}
	resources := decodeDescribeConfigs(t, h.handleDescribeConfigs(t.Context(), &Request{}, req).Response).Resources
	require.Len(t, resources, 1+maxDuplicates+1)
	require.Equal(t, "2", resources[len(resources)-1].ResourceName)
}

// Error metrics must find exactly the injected code in an error-only response.
func TestErrorCodesAreCountedForEveryAPI(t *testing.T) {
	for _, a := range slices.Concat(Table, ControllerTable) {
		for version := a.Min; version <= a.Max; version++ {
			codes := map[int16]bool{}
			successes := protocol.EachErrorCode(
				a.ErrorResponse(version, kerr.InvalidRequest), version, func(code int16) { codes[code] = true },
			)
			require.Equal(t, map[int16]bool{kerr.InvalidRequest.Code: true}, codes, "%s v%d", protocol.APIName(a.Key),
				version)
			require.Zero(t, successes)
		}
	}
}
