package handlers

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/server/metadata"
)

// timeoutController counts requests and fails each with a timeout.
type timeoutController struct{ requests int }

func (s *timeoutController) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	s.requests++
	return nil, controller.ErrTimedOut
}

// With the controller unavailable, each attempt takes ten seconds, and a request may have 50,000
// keys.
func TestFindCoordinatorCreatesInternalTopicOncePerRequest(t *testing.T) {
	unavailable := &timeoutController{}
	h := &Handlers{
		Logger:     slog.New(slog.DiscardHandler),
		Controller: unavailable,
		Config:     func() *config.Values { return config.New(nil) },
		Image:      func() *metadata.Image { return &metadata.Image{} },
	}
	for i, kind := range []int8{keyTypeGroup, keyTypeTransaction} {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version, req.CoordinatorType, req.CoordinatorKeys = 4, kind, []string{"a", "b", "c"}
		resp := h.handleFindCoordinator(t.Context(), &Request{}, req).Response.(*kmsg.FindCoordinatorResponse)
		require.Len(t, resp.Coordinators, 3)
		for _, c := range resp.Coordinators {
			require.Equal(t, kerr.CoordinatorNotAvailable.Code, c.ErrorCode)
		}
		require.Equal(t, i+1, unavailable.requests)
	}
}
