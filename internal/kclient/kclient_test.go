package kclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestBatchLimitsOperationsButNeverSplitsResource(t *testing.T) {
	large := ConfigChange{Ops: make([]ConfigOp, maxOpsPerRequest+1)}
	half := ConfigChange{Ops: make([]ConfigOp, maxOpsPerRequest/2)}
	require.Len(t, nextBatch([]ConfigChange{large, half}), 1)
	require.Len(t, nextBatch([]ConfigChange{half, half, half}), 2)
}

func TestResponseErrorKeepsCodeAndMessage(t *testing.T) {
	require.NoError(t, ResponseError(0, new("ignored")))
	require.Same(t, kerr.InvalidConfig, ResponseError(kerr.InvalidConfig.Code, nil))
	require.Same(t, kerr.InvalidConfig, ResponseError(kerr.InvalidConfig.Code, new("")))
	err := ResponseError(kerr.InvalidConfig.Code, new("too large"))
	require.ErrorIs(t, err, kerr.InvalidConfig)
	require.EqualError(t, err, "INVALID_CONFIG: too large")
	require.Same(t, io.EOF, WithMessage(io.EOF, "ignored"))
}

func TestPolicyClassifiesErrors(t *testing.T) {
	own := errors.New("own")
	p := Policy{Retriable: []error{kerr.TopicAlreadyExists}, Permanent: []error{own}}
	for err, permanent := range map[error]bool{
		io.EOF: false, context.DeadlineExceeded: false, kerr.NotController: false, kerr.BrokerNotAvailable: false,
		kerr.TopicAlreadyExists: false, kerr.InvalidConfig: true, kgo.ErrClientClosed: true, own: true,
	} {
		require.Equal(t, permanent, p.IsPermanent(fmt.Errorf("wrapped: %w", err)), err)
	}
	require.False(t, p.IsPermanent(nil))
	require.False(t, IsRetriable(io.EOF), "the request may have taken effect")
}

func TestRetryStopsAtEachLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run := func(p Policy, err error) (attempts int, elapsed time.Duration) {
			start := time.Now()
			require.Equal(t, err, Retry(t.Context(), p, func(context.Context) error { attempts++; return err }))
			return attempts, time.Since(start)
		}
		attempts, _ := run(Policy{}, kerr.InvalidConfig)
		require.Equal(t, 1, attempts)
		attempts, _ = run(Policy{RetryIf: func(err error) bool { return IsRetriable(err) }}, io.EOF)
		require.Equal(t, 1, attempts)
		attempts, elapsed := run(Policy{MaxAttempts: 4, MaxBackoff: 300 * time.Millisecond}, io.EOF)
		require.Equal(t, 4, attempts)
		require.Equal(t, 600*time.Millisecond, elapsed)
		_, elapsed = run(Policy{MaxElapsed: time.Second}, io.EOF)
		require.Equal(t, 1500*time.Millisecond, elapsed)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		attempts = 0
		err := Retry(ctx, Policy{}, func(ctx context.Context) error {
			if attempts++; attempts == 1 {
				return kerr.NotController
			}
			<-ctx.Done()
			return ctx.Err()
		})
		require.ErrorIs(t, err, kerr.NotController, "the deadline does not hide the cause")
	})
}
