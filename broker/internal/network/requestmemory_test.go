package network

import (
	"context"
	"io"
	"net"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller"
	"minikafka/handlers"
	"minikafka/protocol"
)

// absentController answers nobody.
type absentController struct{ asked chan struct{} }

func (a *absentController) Request(ctx context.Context, _ kmsg.Request) (kmsg.Response, error) {
	a.asked <- struct{}{}
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestWhoWaitsForTheControllerHoldsUpNobodyElse: a request for 50,000 topics takes most of the memory that there is for such.
func TestWhoWaitsForTheControllerHoldsUpNobodyElse(t *testing.T) {
	absent := &absentController{make(chan struct{}, 1)}
	patient := &patientController{Controller: absent, waiting: &budget{limit: requestPoolBytes}}
	refused := make(chan error, 1)
	h := serve(t, func(ctx context.Context, _ *handlers.Request, body kmsg.Request) handlers.Answer {
		if create, ok := body.(*kmsg.CreateTopicsRequest); ok {
			if _, err := patient.Request(ctx, create); ctx.Err() == nil {
				refused <- err
			}
		}
		return handlers.Answer{Now: body.ResponseKind()}
	}, func(srv *ListenerGroup, _ *gate) { srv.pools[requestPool].limit = requestPoolBytes })

	create, ask := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewPtrMetadataRequest()
	create.Version, ask.Version = 7, 9
	for i := range 50_000 {
		name := strconv.Itoa(i)
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: name})
		ask.Topics = append(ask.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	waits := h.dial()
	_, err := waits.Write(request(1, create))
	require.NoError(t, err)
	<-absent.asked

	other := h.dial()
	_, err = other.Write(request(2, ask))
	require.NoError(t, err)
	id, _ := answerOf(t, other)
	require.EqualValues(t, 2, id)

	_, err = other.Write(request(3, create))
	require.NoError(t, err)
	require.ErrorIs(t, <-refused, controller.ErrTimedOut, "those who wait are bounded, too")
	require.NoError(t, waits.Close())
}

// TestALargeBufferWithASmallAnswerIsWrittenAtOnceAndCounted: who may see nothing of 10,000 topics is told of none.
func TestALargeBufferWithASmallAnswerIsWrittenAtOnceAndCounted(t *testing.T) {
	here, peer := net.Pipe()
	u := &unreadAnswers{limit: largeBuffer}
	a := newAnswers(t.Context(), newSink(here, time.Minute), func(error) { _ = here.Close() })
	a.unread, a.memory.encoded = u, largeBuffer
	ended := make(chan error, 1)
	go func() {
		ended <- a.add(protocol.Header{Key: int16(kmsg.Metadata)}, handlers.Answer{Now: kmsg.NewPtrMetadataResponse()})
	}()
	require.Eventually(t, func() bool {
		u.mu.Lock()
		defer u.mu.Unlock()
		return u.bytes == largeBuffer
	}, 5*time.Second, time.Millisecond)
	require.NoError(t, peer.Close())
	require.Error(t, <-ended)
}

// TestMemoryComesBackFromCoordinatorsThatDoNotAnswer, in time for those who wait for it.
func TestMemoryComesBackFromCoordinatorsThatDoNotAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, peer := net.Pipe()
		defer func() { _ = peer.Close() }()
		a := newAnswers(t.Context(), newSink(here, time.Minute), func(error) {})
		a.unread = &unreadAnswers{limit: largeBuffer}
		asking := &budget{limit: requestPoolBytes}
		named, err := newLargeWork(t.Context(), asking, requestPoolBytes, time.Second)
		require.NoError(t, err)
		a.memory = heldMemory{named: named, asked: true, encoded: largeBuffer}
		require.NoError(t, a.add(protocol.Header{Key: int16(kmsg.DescribeGroups)}, handlers.Answer{Later: func(ctx context.Context) kmsg.Response {
			<-ctx.Done()
			return kmsg.NewPtrDescribeGroupsResponse()
		}}))
		require.NoError(t, reserveBytes(t.Context(), asking, 1, frameTimeout))
		_, err = io.ReadFull(peer, make([]byte, frameSizeBytes))
		require.NoError(t, err)
	})
}

// TestASmallAnswerKeepsNoLargeBuffer: small ones are not counted while they wait for a slow peer.
func TestASmallAnswerKeepsNoLargeBuffer(t *testing.T) {
	w := &answer{memory: heldMemory{encoded: largeBuffer}}
	w.encode(kmsg.NewPtrDescribeGroupsResponse())
	require.LessOrEqual(t, cap(w.pooled), smallBuffer)
	require.Len(t, w.parts[0].Bytes, len(w.pooled))
}

// TestLargeAnswersAreMadeOneAfterTheOtherUnlessOneIsStuck, with two processors.
func TestLargeAnswersAreMadeOneAfterTheOtherUnlessOneIsStuck(t *testing.T) {
	begun := make(chan time.Time, 2)
	h := serve(t, func(ctx context.Context, r *handlers.Request, body kmsg.Request) handlers.Answer {
		begun <- time.Now()
		if r.CorrelationID == 1 {
			<-ctx.Done()
		}
		return handlers.Answer{Now: body.ResponseKind()}
	}, func(srv *ListenerGroup, _ *gate) {
		srv.making, srv.pools[responsePool].limit = newLanes(2), responsePoolBytes
		srv.dispatch.ResponseMemory = func(kmsg.Request) int { return largeBuffer }
	})
	stuck, other, sent := h.dial(), h.dial(), time.Now()
	_, err := stuck.Write(request(1, kmsg.NewPtrMetadataRequest()))
	require.NoError(t, err)
	<-begun
	_, err = other.Write(request(2, kmsg.NewPtrMetadataRequest()))
	require.NoError(t, err)
	id, _ := answerOf(t, other)
	require.EqualValues(t, 2, id)
	require.GreaterOrEqual(t, (<-begun).Sub(sent), peersPatience)
}
