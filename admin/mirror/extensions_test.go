package mirror

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/mirrorspec"
)

// brokerWithoutExtensions ignores the tags of mirrors.
type brokerWithoutExtensions struct{ received []kmsg.Request }

func (b *brokerWithoutExtensions) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	b.received = append(b.received, req)
	return req.ResponseKind(), nil
}

func TestStatusOfBrokerWithoutExtensionIsAnError(t *testing.T) {
	_, err := readBrokerStatus(t.Context(), &brokerWithoutExtensions{})
	require.ErrorIs(t, err, errUnsupported)
}

type failingBroker struct{ err error }

func (b failingBroker) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	return nil, b.err
}

func TestBrokerWithoutDescribeClusterIsUnsupported(t *testing.T) {
	_, err := readBrokerStatus(t.Context(), failingBroker{errors.New("broker is too old")})
	require.ErrorIs(t, err, errUnsupported)
	_, err = readBrokerStatus(t.Context(), failingBroker{errors.New("request failed")})
	require.ErrorContains(t, err, "request failed")
}

func TestReleaseOnBrokerWithoutExtensionFailsAndDeletesNothing(t *testing.T) {
	broker := &brokerWithoutExtensions{}
	require.ErrorIs(t, sendRelease(t.Context(), broker, mirrorspec.Releases{"t": {0: 1}}), errUnsupported)
	require.Len(t, broker.received, 1)
	require.Empty(t, broker.received[0].(*kmsg.DeleteRecordsRequest).Topics)
}
