package kclient

import (
	"context"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// franz-go connects to a broker a second time once it knows the broker's ID, even if that broker is
// its bootstrap server. The handshakes of TCP, TLS, ApiVersions and SASL then take longer than the
// requests of a short command. This file sends such requests on the connection that is already open.

type reusesSeedKey struct{}

// ReuseSeed returns a context with which Send prefers the connection to a client's only bootstrap
// server, for the idempotent requests that this server can answer. It suits a command that has just
// connected. A long-lived client would keep waiting for that server after it has frozen.
func ReuseSeed(ctx context.Context) context.Context {
	return context.WithValue(ctx, reusesSeedKey{}, true)
}

// reusableSeed returns the bootstrap server for req, or nil unless ReuseSeed applies.
func reusableSeed(ctx context.Context, client *kgo.Client, req kmsg.Request) *kgo.Broker {
	needsOwnConnection := req.Key() == kmsg.Fetch.Int16()
	if ctx.Value(reusesSeedKey{}) == nil || needsOwnConnection || !isIdempotent(req) {
		return nil
	}
	if seeds := client.SeedBrokers(); len(seeds) == 1 {
		return seeds[0]
	}
	return nil
}

// selectBroker returns the bootstrap server if ReuseSeed applies and broker id advertises its
// address. Otherwise, it returns that broker.
func selectBroker(ctx context.Context, client *kgo.Client, id int32, req kmsg.Request) *kgo.Broker {
	if seed := reusableSeed(ctx, client, req); seed != nil && advertisesSeed(ctx, client, id) {
		return seed
	}
	return client.Broker(int(id))
}

func advertisesSeed(ctx context.Context, client *kgo.Client, id int32) bool {
	// This sends no request if the client knows the brokers.
	known, err := client.RequestCachedMetadata(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}, 0)
	seeds, _ := client.OptValue(kgo.SeedBrokers).([]string)
	return err == nil && slices.ContainsFunc(known.Brokers, func(b kmsg.MetadataResponseBroker) bool {
		return b.NodeID == id && slices.Equal(seeds, []string{net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))})
	})
}

// Route returns a requestor that honors ReuseSeed for the requests that any broker can answer, as Send does.
func Route(client *kgo.Client) kmsg.Requestor { return routingClient{client} }

type routingClient struct{ *kgo.Client }

// Request implements kmsg.Requestor. If the bootstrap server fails, the client selects a broker and retries.
func (c routingClient) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if seed := reusableSeed(ctx, c.Client, req); seed != nil && suitsAnyBroker(req) {
		if resp, err := seed.Request(ctx, req); err == nil || ctx.Err() != nil {
			return resp, err
		}
	}
	return c.Client.Request(ctx, req)
}

func suitsAnyBroker(req kmsg.Request) bool {
	switch req := req.(type) {
	case *kmsg.MetadataRequest, *kmsg.DescribeClusterRequest:
		return true
	case *kmsg.DescribeConfigsRequest:
		return !slices.ContainsFunc(req.Resources, func(r kmsg.DescribeConfigsRequestResource) bool {
			return r.ResourceType != kmsg.ConfigResourceTypeTopic
		})
	}
	return false
}
