package controller

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/protocol"
)

// Apache Kafka's controller answers before a broker has fetched the change, and does not name its offset.
func TestTopicsOfApacheKafkasControllerAreTrueHereWhenTheyAreAnswered(t *testing.T) {
	name := "t"
	answered := make(chan struct{}, 1)
	w := &wire{t: t, envelope: func(r *kmsg.EnvelopeRequest) *kmsg.EnvelopeResponse {
		h, _, _ := protocol.ParseHeader(r.RequestData)
		var inner kmsg.Response = &kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{Topic: name}}}
		if h.Key == int16(kmsg.DeleteTopics) {
			inner = &kmsg.DeleteTopicsResponse{Topics: []kmsg.DeleteTopicsResponseTopic{{Topic: &name}}}
		}
		answered <- struct{}{}
		return &kmsg.EnvelopeResponse{ResponseData: inner.AppendTo(protocol.AppendResponseHeader(nil, h))}
	}}
	c := open(t, testOptions(t, newDataDir(t)))
	boot(t, c)
	w.connect(c)
	ob := observe(t, w, newDataDir(t), nil)
	hands := clock.NewManual(time.Unix(1, 0)) // nobody is given up before it moves
	way := *ob.way
	way.o.Clock = hands

	// found is the topic as this broker has it when the answer comes. The change comes later than the controller's answer.
	found := func(req kmsg.Request, change func()) *metadata.Topic {
		topic := make(chan *metadata.Topic)
		go func() {
			if _, err := way.request(OnBehalfOf(t.Context(), Asker{Principal: "User:a", Host: "10.0.0.1"}), req); err != nil {
				t.Error(err)
			}
			topic <- ob.Image().TopicByName(name)
		}()
		<-answered
		time.Sleep(20 * time.Millisecond)
		change()
		return <-topic
	}
	require.Nil(t, found(&kmsg.CreateTopicsRequest{ValidateOnly: true}, func() {}))
	require.NotNil(t, found(&kmsg.CreateTopicsRequest{}, func() {
		for _, topic := range []string{"other", name} {
			_, err := createTopic(c, topic, 1)
			require.NoError(t, err)
		}
	}))
	require.Nil(t, found(&kmsg.DeleteTopicsRequest{}, func() { deleteTopic(t, c, name) }))
	require.NoError(t, ob.Close())
	require.NoError(t, c.Close())
}

// While a transaction of the metadata is open, more is applied than the image shows.
func TestWhoAwaitsTopicsRestsUntilMoreIsApplied(t *testing.T) {
	looks := 0
	f := &forwarder{o: Options{Clock: clock.Real()}, applied: &awaiting{end: 5}, image: func() *metadata.Image {
		looks++
		return metadata.Empty("c")
	}}
	made := &kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{Topic: "t"}}}
	require.EqualValues(t, -1, f.awaitTopics(t.Context(), &kmsg.CreateTopicsRequest{}, made))
	require.LessOrEqual(t, looks, 1)
}
