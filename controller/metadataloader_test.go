package controller

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

// In an idle cluster, no record follows the snapshot until this node has started.
func TestInitialImageIsCompleteIfSnapshotCoversEntireLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		image, _, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{
			&metadata.FeatureLevelRecord{Name: "transaction.version", FeatureLevel: 2},
		}, metadata.Position{Offset: 9, Epoch: 1})
		require.NoError(t, err)
		highWatermark := make(chan int64, 1)
		highWatermark <- 10
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		o := Options{Logger: slog.New(slog.DiscardHandler)}
		require.NoError(t, newMetadataLoader(nil, image, 10).awaitInitialImage(ctx, o, highWatermark))
	})
}

// A slow replay must not be reported as a lost quorum, whose recovery procedure can discard metadata.
func TestInitialImageWaitLogsItsCause(t *testing.T) {
	for committed, want := range map[int64]string{
		0:  "waiting for an active controller",
		10: "waiting for an active controller",
		25: `"replaying the metadata log" appliedOffset=10 highWatermark=25`,
	} {
		synctest.Test(t, func(t *testing.T) {
			loader := newMetadataLoader(nil, metadata.Empty("c"), 10)
			loader.committed.advance(committed)
			ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
			defer cancel()
			var logged strings.Builder
			o := Options{Logger: slog.New(slog.NewTextHandler(&logged, nil))}
			require.ErrorIs(t, loader.awaitInitialImage(ctx, o, nil), context.DeadlineExceeded)
			require.Contains(t, logged.String(), want)
			require.Equal(t, 1, strings.Count(logged.String(), "\n"))
		})
	}
}
