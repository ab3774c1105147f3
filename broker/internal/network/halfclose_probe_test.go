package network

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
)

// A client that sends its requests one behind the other may ask for a topic behind its records: the controller can take ten seconds
// for that, and the records are acknowledged before.
func TestAnswerDoesNotWaitForTheHandlerOfTheNextRequest(t *testing.T) {
	released, release := context.WithCancel(t.Context())
	h := serve(t, func(_ context.Context, _ *handlers.Request, body kmsg.Request) handlers.Answer {
		if body.Key() == kmsg.Metadata.Int16() {
			<-released.Done()
		}
		return handlers.Answer{Now: body.ResponseKind()}
	})
	defer release()
	nc := h.dial()
	require.NoError(t, nc.SetDeadline(time.Now().Add(5*time.Second)))
	_, err := nc.Write(append(request(1, produceRequest()), request(2, metadataRequest())...))
	require.NoError(t, err)
	id, _ := answerOf(t, nc)
	require.EqualValues(t, 1, id)
	release()
	id, _ = answerOf(t, nc)
	require.EqualValues(t, 2, id)
}

// unwritable is an answer that cannot be encoded.
type unwritable struct{ *kmsg.ProduceResponse }

func (unwritable) AppendTo([]byte) []byte { panic("while it is encoded") }

// unreadable are records that cannot be read.
type unreadable struct{}

func (unreadable) Size() int                         { return 10 }
func (unreadable) AppendTo([]byte) ([]byte, error)   { panic("while it is written") }
func (unreadable) FileRange() (uintptr, int64, bool) { return 0, 0, false }
func (unreadable) Release()                          {}

func TestAnswerThatPanicsWhileItIsEncodedOrWrittenEndsOnlyItsConnection(t *testing.T) {
	fetched := kmsg.NewPtrFetchResponse()
	fetched.Topics = []kmsg.FetchResponseTopic{{Partitions: make([]kmsg.FetchResponseTopicPartition, 1)}}
	answers := map[int32]kmsg.Response{
		1: unwritable{kmsg.NewPtrProduceResponse()},
		2: &protocol.FetchResponse{FetchResponse: fetched, Sources: []protocol.RecordSource{unreadable{}}},
	}
	h := serve(t, func(_ context.Context, r *handlers.Request, _ kmsg.Request) handlers.Answer {
		if r.CorrelationID == 7 {
			return handlers.Answer{Now: clusterNamed("others")}
		}
		return handlers.Answer{Later: func(context.Context) kmsg.Response { return answers[r.CorrelationID] }}
	})
	other := h.dial()
	for id := range answers {
		broken := h.dial()
		_, err := broken.Write(request(id, produceRequest()))
		require.NoError(t, err)
		requireClosed(t, broken)
	}
	_, err := other.Write(request(7, metadataRequest()))
	require.NoError(t, err)
	id, _ := answerOf(t, other)
	require.EqualValues(t, 7, id)
}
