package dynamicconfig

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/lib/clock"
)

func TestHangingReadFailsReloadAndDoesNotBlockShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Reloader{clock: clock.Real()}
		var reads atomic.Int32
		unblock, want := make(chan struct{}), new(config.Values)
		read := func(context.Context) (*config.Values, error) {
			reads.Add(1)
			<-unblock
			return want, nil
		}
		_, err := r.readProviders(t.Context(), read)
		require.ErrorContains(t, err, "takes more than 1m0s")
		stopped, stop := context.WithCancel(t.Context())
		stop()
		_, err = r.readProviders(stopped, read)
		require.ErrorIs(t, err, context.Canceled)

		close(unblock)
		got, err := r.readProviders(t.Context(), read)
		require.NoError(t, err)
		require.Same(t, want, got)
		require.EqualValues(t, 1, reads.Load())
	})
}
