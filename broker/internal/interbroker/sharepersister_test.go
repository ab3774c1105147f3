package interbroker

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/sharecoord"
	"minikafka/protocol"
)

// The coordinator closes the connection if decoding a request would take too much memory for its size.
func TestShareStateWritesStayWithinDecodingLimits(t *testing.T) {
	for name, state := range map[string]sharecoord.State{
		"start offset":    {EpochLimit: 1},
		"acknowledgement": {EpochLimit: 1, Batches: make([]sharecoord.StateBatch, 1)},
		"truncation":      {EpochLimit: 1, TruncateAt: new(int64(0))},
	} {
		t.Run(name, func(t *testing.T) {
			var queued []*shareStateCall
			for i := range int32(maxPartitionsPerRequest) {
				key := sharecoord.Key{Group: "g", Partition: i}
				queued = append(queued, &shareStateCall{
					Request:   sharecoord.Request{Operation: sharecoord.Write, Key: key, State: state},
					persister: &SharePersister{},
					done:      func(sharecoord.Response) {},
				})
			}
			remaining := sendShareStateBatch(func(req kmsg.Request) (kmsg.Response, error) {
				req.SetVersion(1)
				_, err := protocol.CheckRequest(req.Key(), 1, req.AppendTo(nil), maxPartitionsPerRequest)
				require.NoError(t, err)
				return req.ResponseKind(), nil
			}, queued)
			require.Less(t, len(remaining), len(queued))
		})
	}
}
