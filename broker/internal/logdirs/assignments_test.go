package logdirs

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/replication"
)

// flakyController fails the first two AssignReplicasToDirs requests.
type flakyController struct {
	requests       []*kmsg.AssignReplicasToDirsRequest
	onFirstRequest func() // Called while the first request is in flight.
}

func (r *flakyController) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	r.requests = append(r.requests, req.(*kmsg.AssignReplicasToDirsRequest))
	resp := kmsg.NewPtrAssignReplicasToDirsResponse()
	switch len(r.requests) {
	case 1:
		r.onFirstRequest()
		return nil, errors.New("no controller is active")
	case 2:
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
	}
	return resp, nil
}

// If the loss of a log were not reported after a controller outage, its partition would keep a
// leader that cannot serve it. A retry must not overwrite a newer assignment.
func TestDirAssignmentIsRetriedWithLatestDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		assignment := func(topic byte, directory metadata.UUID) []replication.DirAssignment {
			return []replication.DirAssignment{{Topic: metadata.UUID{topic}, Directory: directory}}
		}
		controller := &flakyController{}
		m := NewAssignmentsManager(AssignmentOptions{
			Request: controller.Request, BrokerEpoch: func() int64 { return -1 },
			Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler),
		})
		defer m.Close()
		controller.onFirstRequest = func() { m.Enqueue(assignment(7, metadata.UUID{1})) }
		repeated := replication.DirAssignment{Topic: metadata.UUID{9}, IsRepeated: true} // It may be stale at a retry.
		m.Enqueue(append(assignment(7, metadata.LostDirectory), repeated))
		m.sender.Wait()
		require.Len(t, controller.requests, 3)
		last := controller.requests[2].Directories
		require.Len(t, last, 1)
		require.Equal(t, [16]byte{1}, last[0].ID)
		m.Enqueue(assignment(8, metadata.UUID{1}))
		m.sender.Wait()
		require.Len(t, controller.requests, 4)
		require.Equal(t, [16]byte{8}, controller.requests[3].Directories[0].Topics[0].TopicID)
	})
}
