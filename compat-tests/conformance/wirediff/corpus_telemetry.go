package wirediff

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// telemetryScenario covers KIP-714. Without a telemetry plugin, Kafka serves its APIs although it
// does not advertise them.
func telemetryScenario(s *script) {
	get := func(instance byte) *kmsg.GetTelemetrySubscriptionsRequest {
		return &kmsg.GetTelemetrySubscriptionsRequest{ClientInstanceID: [16]byte{0: 7, 15: instance}}
	}
	// subscribe returns a valid push of the instance.
	subscribe := func(instance byte) *kmsg.PushTelemetryRequest {
		resp := s.sendUnrecorded(0, get(instance)).(*kmsg.GetTelemetrySubscriptionsResponse)
		return &kmsg.PushTelemetryRequest{
			ClientInstanceID: resp.ClientInstanceID,
			SubscriptionID:   resp.SubscriptionID,
			Metrics:          []byte{},
		}
	}
	for name, configs := range map[string][]string{
		"a":     {"metrics", "a.", "interval.ms", "600000", "match", "client_instance_id=BwAA.*"},
		"b":     {"metrics", "a.", "interval.ms", "200000", "match", "client_instance_id=BwAA.*Ag"},
		"other": {"metrics", "*", "interval.ms", "100", "match", "client_instance_id=BwAA.*,client_id=other"},
	} {
		s.sendUnrecorded(2, alterConfigs(kmsg.ConfigResourceTypeClientMetrics, s.scopedName(name), configs...))
	}
	s.createTopic("configured", 1) // The broker applies metadata in order.
	s.send("one subscription", 0, get(1))
	s.send("too early", 0, get(1))
	s.send("shortest interval", 0, get(2))
	s.send("no subscription", 0, &kmsg.GetTelemetrySubscriptionsRequest{ClientInstanceID: [16]byte{0: 200, 15: 1}})

	push := subscribe(3)
	s.send("push", 0, push)
	s.send("push too early", 0, push)
	push.Terminating = true
	s.send("terminate", 0, push)
	s.send("push after terminating", 0, push)
	s.send("no instance id", 0, &kmsg.PushTelemetryRequest{Metrics: []byte{}})

	push = subscribe(4)
	push.SubscriptionID++
	s.send("unknown subscription", 0, push)
	s.send("subscribe again", 0, get(4))
	push = subscribe(5)
	push.CompressionType = 9
	s.send("unknown compression", 0, push)
	push = subscribe(6)
	push.Metrics = make([]byte, 1<<20+1)
	s.send("too large", 0, push)
}
