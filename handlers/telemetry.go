package handlers

import (
	"context"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/telemetry"
)

// This file implements GetTelemetrySubscriptions v0 and PushTelemetry v0 (KIP-714). As in Apache
// Kafka, they need no ACL, and are served but not advertised while telemetry is disabled.

func isTelemetryAPI(key int16) bool {
	return key == kmsg.GetTelemetrySubscriptions.Int16() || key == kmsg.PushTelemetry.Int16()
}

func (r *Request) telemetryClient() *telemetry.Client {
	c := &telemetry.Client{ID: r.ClientID, Principal: r.Principal}
	c.Address, c.Port, _ = net.SplitHostPort(r.RemoteAddress)
	if r.Software != nil {
		c.SoftwareName = r.Software.Name
		c.SoftwareVersion = r.Software.Version
	}
	return c
}

func (h *Handlers) handleGetTelemetrySubscriptions(
	_ context.Context, r *Request, req *kmsg.GetTelemetrySubscriptionsRequest,
) Result {
	return Result{Response: h.Telemetry.GetSubscriptions(h.Clock.Now(), r.telemetryClient(), req)}
}

func (h *Handlers) handlePushTelemetry(_ context.Context, r *Request, req *kmsg.PushTelemetryRequest) Result {
	resp := kmsg.NewPtrPushTelemetryResponse()
	if e := h.Telemetry.Push(h.Clock.Now(), r.telemetryClient(), req); e != nil {
		resp.ErrorCode = e.Code
	}
	return Result{Response: resp}
}
