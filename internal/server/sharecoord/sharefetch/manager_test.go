package sharefetch

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/membudget"
)

func TestAwaitSessionCapacityWaitsForDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		values := config.New(map[string]string{"group.share.max.share.sessions": "1"})
		m := NewManager(Options{
			Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler), Config: func() *config.Values { return values },
		})
		defer m.Close()
		await := func(ctx context.Context, member string) time.Duration {
			return m.AwaitSessionCapacity(ctx, "group", member, time.Minute)
		}
		open := func(conn context.Context, member string) error {
			_, err := m.OpenSession(conn, membudget.Client{}, "group", member)
			return err
		}

		// The second round checks that a removal does not end later waits.
		for range 2 {
			conn, disconnect := context.WithCancel(t.Context())
			require.Zero(t, await(conn, "first"), "below the limit")
			require.NoError(t, open(conn, "first"))
			require.Zero(t, await(conn, "first"), "a member may replace its session")

			require.Equal(t, time.Minute, await(t.Context(), "second"))
			require.ErrorIs(t, open(t.Context(), "second"), kerr.ShareSessionLimitReached)

			secondConn, disconnectSecond := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, disconnect)
			require.Equal(t, time.Second, await(secondConn, "second"))
			require.NoError(t, open(secondConn, "second"))

			require.Zero(t, await(conn, "third"), "a closed connection does not wait")
			disconnectSecond()
			synctest.Wait()
		}
	})
}
