package lifecycle

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// offsetController responds with the offset committed, while the broker's image is at applied.
type offsetController struct {
	committed, applied atomic.Int64
	unreachable        atomic.Bool
}

func (c *offsetController) Image() *metadata.Image {
	image := metadata.Empty("")
	image.Offset = c.applied.Load()
	return image
}

func (c *offsetController) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if c.unreachable.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	resp := req.ResponseKind()
	if heartbeat, ok := resp.(*kmsg.BrokerHeartbeatResponse); ok {
		heartbeat.IsFenced = false
		heartbeat.UnknownTags.Set(uint32(privatetag.AppliedOffset), []byte{7: byte(c.committed.Load())})
	} else {
		resp.(*kmsg.BrokerRegistrationResponse).BrokerEpoch = 0
	}
	return resp, nil
}

func TestConfirmMetadataNeedsHeartbeatFromAfterTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(offsetController)
		mgr := New(kmsg.NewBrokerRegistrationRequest(), Options{
			Controller: c, HeartbeatInterval: 2 * time.Second, SessionTimeout: time.Minute,
			CordonDirs: func() [][16]byte { return nil }, OnRegistered: func(int64) {},
			Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler),
		})
		defer mgr.Stop()
		time.Sleep(time.Second)
		start := time.Now()
		require.True(t, mgr.ConfirmMetadata())
		require.Zero(t, time.Since(start), "it must not wait for the next periodic heartbeat")

		c.committed.Store(1)
		time.AfterFunc(time.Second, func() { c.applied.Store(1) })
		require.True(t, mgr.ConfirmMetadata())
		require.EqualValues(t, 1, c.applied.Load())

		c.unreachable.Store(true)
		require.False(t, mgr.MayBeFenced())
		require.False(t, mgr.ConfirmMetadata())
	})
}
