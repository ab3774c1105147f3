package broker

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/replication"
)

// reluctant is a cluster whose controller answers the third request.
type reluctant struct {
	cluster
	asked []*kmsg.AssignReplicasToDirsRequest
	after func() // the first request
}

func (r *reluctant) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	r.asked = append(r.asked, req.(*kmsg.AssignReplicasToDirsRequest))
	resp := kmsg.NewPtrAssignReplicasToDirsResponse()
	switch len(r.asked) {
	case 1:
		r.after()
		return nil, errors.New("no controller is active")
	case 2:
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
	}
	return resp, nil
}

// A log that was lost while no controller was there would keep its leader, which cannot serve: others have its records. What is
// told late must not come after what is newer.
func TestTheControllerHearsInTheEndWhereALogIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		place := func(topic byte, directory metadata.UUID) []replication.Place {
			return []replication.Place{{Topic: metadata.UUID{topic}, Directory: directory}}
		}
		controller := &reluctant{}
		b := &Broker{o: Options{Logger: slog.New(slog.DiscardHandler), Clock: clock.Real()}, cluster: controller}
		controller.after = func() { b.placed(t.Context(), place(7, metadata.UUID{1})) }
		b.placed(t.Context(), place(7, metadata.LostDirectory))
		require.Len(t, controller.asked, 3)
		last := controller.asked[2].Directories
		require.Len(t, last, 1)
		require.Equal(t, [16]byte{1}, last[0].ID)
		b.placed(t.Context(), place(8, metadata.UUID{1}))
		require.Len(t, controller.asked, 4)
		require.Equal(t, [16]byte{8}, controller.asked[3].Directories[0].Topics[0].TopicID)
	})
}
