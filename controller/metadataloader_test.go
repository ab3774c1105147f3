package controller

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/metadata"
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
