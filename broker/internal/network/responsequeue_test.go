package network

import (
	"context"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
)

// A client may pipeline a Metadata request after a Produce request. The Metadata handler can block
// on the controller for ten seconds, and must not delay the Produce response.
func TestResponseIsFlushedBeforeNextHandlerBlocks(t *testing.T) {
	released, release := context.WithCancel(t.Context())
	h := startServer(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Result {
		if body.Key() == kmsg.Metadata.Int16() {
			<-released.Done()
		}
		return handlers.Result{Response: body.ResponseKind()}
	})
	defer release()
	nc := h.dial()
	require.NoError(t, nc.SetDeadline(time.Now().Add(time.Minute)))
	_, err := nc.Write(append(encodeRequest(1, produceRequest()), encodeRequest(2, metadataRequest())...))
	require.NoError(t, err)
	id, _ := readResponse(t, nc)
	require.EqualValues(t, 1, id)
	release()
	id, _ = readResponse(t, nc)
	require.EqualValues(t, 2, id)
}

// panickingResponse is a response that panics when encoded.
type panickingResponse struct{ *kmsg.ProduceResponse }

func (panickingResponse) AppendTo([]byte) []byte { panic("injected panic during encoding") }

// panickingRecords is a record source that panics when read.
type panickingRecords struct{}

func (panickingRecords) Size() int                         { return 10 }
func (panickingRecords) AppendTo([]byte) ([]byte, error)   { panic("injected panic during write") }
func (panickingRecords) FileRange() (uintptr, int64, bool) { return 0, 0, false }
func (panickingRecords) Release()                          {}

func TestResponseEncodeOrWritePanicClosesOnlyItsConnection(t *testing.T) {
	fetched := kmsg.NewPtrFetchResponse()
	fetched.Topics = []kmsg.FetchResponseTopic{{Partitions: make([]kmsg.FetchResponseTopicPartition, 1)}}
	responses := map[int32]kmsg.Response{
		1: panickingResponse{kmsg.NewPtrProduceResponse()},
		2: &protocol.FetchResponse{FetchResponse: fetched, Sources: []protocol.RecordSource{panickingRecords{}}},
	}
	h := startServer(t, func(_ context.Context, r *handlers.Request, _ kmsg.Request) handlers.Result {
		if r.CorrelationID == 7 {
			return handlers.Result{Response: responseWithClusterID("others")}
		}
		return handlers.Result{Async: func(context.Context) kmsg.Response { return responses[r.CorrelationID] }}
	})
	other := h.dial()
	for id := range responses {
		broken := h.dial()
		_, err := broken.Write(encodeRequest(id, produceRequest()))
		require.NoError(t, err)
		requireClosed(t, broken)
	}
	_, err := other.Write(encodeRequest(7, metadataRequest()))
	require.NoError(t, err)
	id, _ := readResponse(t, other)
	require.EqualValues(t, 7, id)
}

func TestIdleConnectionDoesNotRetainDeferredRequest(t *testing.T) {
	requests := make(chan weak.Pointer[handlers.Request], 1)
	h := startServer(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		requests <- weak.Make(r)
		return handlers.Result{Async: func(context.Context) kmsg.Response { return body.ResponseKind() }}
	})
	nc := h.dial()
	_, err := nc.Write(encodeRequest(1, metadataRequest()))
	require.NoError(t, err)
	readResponse(t, nc)
	request := <-requests
	require.Eventually(t, func() bool {
		runtime.GC()
		return request.Value() == nil
	}, time.Minute, 10*time.Millisecond)
}

func TestDeferredResponseSeesThatItsClientHasDisconnected(t *testing.T) {
	isDisconnected := make(chan bool, 1)
	h := startServer(t, func(_ context.Context, r *handlers.Request, body kmsg.Request) handlers.Result {
		return handlers.Result{Async: func(ctx context.Context) kmsg.Response {
			<-ctx.Done()
			isDisconnected <- r.Disconnected.Load()
			return body.ResponseKind()
		}}
	})
	nc := h.dial()
	_, err := nc.Write(encodeRequest(1, metadataRequest()))
	require.NoError(t, err)
	require.NoError(t, nc.Close())
	require.True(t, <-isDisconnected)
}
