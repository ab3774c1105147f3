package controller

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

// link is a way to the active controller: some connections, each with one request in flight.
type link struct {
	id   string
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	busy chan struct{} // has a token for each connection in use

	mu   sync.Mutex         // of idle
	idle []*protocol.Client // connected or not; the one used last is the last
}

func newLink(o Options, connections int) *link {
	return &link{id: strconv.Itoa(int(o.NodeID)), dial: o.dialController(), busy: make(chan struct{}, connections)}
}

// take is a connection for the caller alone.
func (l *link) take(ctx context.Context) (*protocol.Client, error) {
	select {
	case l.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.idle); n > 0 {
		client := l.idle[n-1]
		l.idle = l.idle[:n-1]
		return client, nil
	}
	return &protocol.Client{ID: l.id, AskVersions: true, Dial: l.dial}, nil
}

func (l *link) giveBack(client *protocol.Client) {
	l.mu.Lock()
	l.idle = append(l.idle, client)
	l.mu.Unlock()
	<-l.busy
}

// close waits for the requests in flight, and closes the connections.
func (l *link) close() {
	for range cap(l.busy) {
		l.busy <- struct{}{}
	}
	for _, client := range l.idle {
		client.Close()
	}
	for range cap(l.busy) {
		<-l.busy
	}
}

// forwardedAtOnce is how many of its clients' requests a broker has with the active controller at a time. Apache Kafka's brokers
// have one. But our controller answers a topic's creation only when every live broker knows of it: one that hangs would
// hold up all changes.
const forwardedAtOnce = 8

// links are an observer's ways to the active controller, apart as those of Apache Kafka's brokers: a heartbeat never
// waits for a topic's creation.
type links struct{ heartbeat, isr, forwarding *link }

func newLinks(o Options) links {
	return links{heartbeat: newLink(o, 1), isr: newLink(o, 1), forwarding: newLink(o, forwardedAtOnce)}
}

func (l links) close() {
	l.heartbeat.close()
	l.isr.close()
	l.forwarding.close()
}

// of is the way for an API; inEnvelope: clients ask for it.
func (l links) of(key kmsg.Key) (to *link, inEnvelope bool) {
	switch key { //nolint:exhaustive // all others are clients'
	case kmsg.BrokerRegistration, kmsg.BrokerHeartbeat:
		return l.heartbeat, false
	case kmsg.AlterPartition, kmsg.AssignReplicasToDirs:
		return l.isr, false
	case kmsg.AllocateProducerIDs:
		return l.forwarding, false
	}
	return l.forwarding, true
}

// Times of requests to the active controller.
const (
	forwardTimeout = 30 * time.Second       // one try of what a client asks for
	linkAgain      = 50 * time.Millisecond  // between two tries
	deposedWithin  = 500 * time.Millisecond // until a controller that does not lead any more has said so
	linkPatience   = 60 * time.Second       // for all tries where the caller has no limit
	appliedWithin  = 500 * time.Millisecond // until what was changed is true here
)

// forwarder is a broker's way to the active controller, wherever that is.
type forwarder struct {
	o       Options
	leader  *leaderMark
	links   links
	applied *awaiting
	image   func() *metadata.Image
	// here answers in this process, while its controller is the active one; nil: it has none.
	here func(context.Context, kmsg.Request) (kmsg.Response, error)
}

// Request is Controller.Request, answered by the active controller, wherever it is. It tries until one answers or ctx
// ends. A change that a client asked for is true on this broker, too, when the answer comes.
func (ob *Observer) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return ob.way.request(ctx, req)
}

func (f *forwarder) request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	to, inEnvelope := f.links.of(kmsg.Key(req.Key()))
	patience, try := linkPatience, forwardTimeout
	if !inEnvelope {
		try = f.o.commitTimeout()
	}
	if to == f.links.heartbeat {
		// A retried heartbeat does not wait for a commit, but a retried registration writes a new record.
		if req.Key() == kmsg.BrokerHeartbeat.Int16() {
			try = f.o.heartbeatTimeout()
		}
		patience = try
	}
	if t, ok := req.(kmsg.TimeoutRequest); ok && inEnvelope && t.Timeout() > 0 {
		patience = min(patience, time.Duration(t.Timeout())*time.Millisecond)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		address, changed := f.leader.get()
		tried, cancel := context.WithTimeout(ctx, try)
		go f.abandon(tried, cancel, changed)
		resp, err := f.ask(tried, to, address, req, inEnvelope)
		cancel()
		if err == nil || errors.Is(err, errRefused) {
			return resp, err
		}
		timer := f.o.Clock.NewTimer(linkAgain)
		select {
		case <-changed:
		case <-timer.C():
		case <-ctx.Done():
			timer.Stop()
			return nil, errors.Join(ErrTimedOut, err)
		}
		timer.Stop()
	}
}

// errRefused: the controller will not take the request, however often it is sent.
var errRefused = errors.New("the controller refuses the request")

// abandon ends a try when another controller has been active for a while. A deposed one answers at once, unless nobody hears it.
func (f *forwarder) abandon(tried context.Context, cancel func(), changed <-chan struct{}) {
	select {
	case <-changed:
	case <-tried.Done():
		return
	}
	timer := f.o.Clock.NewTimer(deposedWithin)
	defer timer.Stop()
	select {
	case <-timer.C():
		cancel()
	case <-tried.Done():
	}
}

// ask tries once. Unless it is errRefused, an error means that no active controller answered.
func (f *forwarder) ask(ctx context.Context, to *link, address string, req kmsg.Request, inEnvelope bool) (kmsg.Response, error) {
	switch address {
	case "":
		return nil, fmt.Errorf("%w: the active controller is not known", kerr.NotController)
	case inThisProcess:
		resp, err := f.here(ctx, req)
		if err != nil && ctx.Err() == nil && !errors.Is(err, kerr.NotController) || errors.Is(err, ErrClosed) {
			err = fmt.Errorf("%w: %w", errRefused, err)
		}
		return resp, err
	}
	resp, applied, err := to.ask(ctx, address, req, inEnvelope)
	if err != nil {
		return nil, err
	}
	if applied < 0 {
		applied = f.awaitTopics(ctx, req, resp)
	}
	f.applied.wait(ctx, f.o.Clock, applied+1, appliedWithin) // others may use the connection meanwhile
	return resp, nil
}

// awaitTopics is for Apache Kafka's controller, which does not say from which offset on a change is true. It waits until this
// broker's metadata shows the topics that were made or deleted, and returns that offset; -1: none is to be waited for.
func (f *forwarder) awaitTopics(ctx context.Context, req kmsg.Request, resp kmsg.Response) int64 {
	creation, creates := req.(*kmsg.CreateTopicsRequest)
	if creates && creation.ValidateOnly || !creates && req.Key() != kmsg.DeleteTopics.Int16() {
		return -1
	}
	for until := f.o.Clock.Now().Add(appliedWithin); ctx.Err() == nil && f.o.Clock.Now().Before(until); {
		end := f.applied.now() // before the image, so that no change slips between them
		image := f.image()
		if showsTopics(image, resp) {
			return image.Offset
		}
		f.applied.wait(ctx, f.o.Clock, end+1, until.Sub(f.o.Clock.Now()))
	}
	return -1
}

// showsTopics says that the image agrees with an answer to CreateTopics or DeleteTopics. Old versions have no topic ids.
func showsTopics(image *metadata.Image, resp kmsg.Response) bool {
	has := func(name *string, id metadata.UUID) bool {
		if id == (metadata.UUID{}) && name != nil {
			return image.TopicByName(*name) != nil
		}
		return image.TopicByID(id) != nil
	}
	if created, ok := resp.(*kmsg.CreateTopicsResponse); ok {
		return !slices.ContainsFunc(created.Topics, func(t kmsg.CreateTopicsResponseTopic) bool { return t.ErrorCode == 0 && !has(&t.Topic, t.TopicID) })
	}
	return !slices.ContainsFunc(resp.(*kmsg.DeleteTopicsResponse).Topics, func(t kmsg.DeleteTopicsResponseTopic) bool {
		return t.ErrorCode == 0 && has(t.Topic, t.TopicID)
	})
}

// inThisProcess is the active controller's address where that is this node.
const inThisProcess = "here"

// ask has a connection for itself until the answer is there. applied: the metadata in which it is true; -1: any.
func (l *link) ask(ctx context.Context, address string, req kmsg.Request, inEnvelope bool) (resp kmsg.Response, applied int64, err error) {
	client, err := l.take(ctx)
	if err != nil {
		return nil, -1, err
	}
	defer l.giveBack(client)
	if client.Address != address {
		client.Close()
		client.Address = address
	}
	if asks, forwarded := ctx.Value(askerKey{}).(Asker); inEnvelope && forwarded {
		return askInEnvelope(ctx, client, asks, req)
	}
	resp, err = client.Do(ctx, req)
	if err == nil && topLevelCode(resp) == kerr.NotController.Code {
		client.Close()
		return nil, -1, kerr.NotController
	}
	applied = -1
	if created, ok := resp.(*kmsg.CreateTopicsResponse); ok {
		applied = appliedOf(&created.UnknownTags)
	}
	return resp, applied, err
}

// topLevelCode is the error code of an answer to one of a broker's own requests.
func topLevelCode(resp kmsg.Response) int16 {
	switch r := resp.(type) {
	case *kmsg.BrokerRegistrationResponse:
		return r.ErrorCode
	case *kmsg.BrokerHeartbeatResponse:
		return r.ErrorCode
	case *kmsg.AlterPartitionResponse:
		return r.ErrorCode
	case *kmsg.AllocateProducerIDsResponse:
		return r.ErrorCode
	case *kmsg.AssignReplicasToDirsResponse:
		return r.ErrorCode
	case *kmsg.CreateTopicsResponse: // of an internal topic
		if len(r.Topics) > 0 {
			return r.Topics[0].ErrorCode
		}
	}
	return 0
}

// AppliedTag is a tagged field of our answers to brokers: the offset of the metadata in which the change is true. Apache
// Kafka's brokers skip it.
const AppliedTag = 0x6d6b

// Applied is the last offset of the controller's metadata when it answered a heartbeat; -1: the answer is another, or does not say it.
func Applied(resp kmsg.Response) int64 {
	if beat, ok := resp.(*kmsg.BrokerHeartbeatResponse); ok {
		return appliedOf(&beat.UnknownTags)
	}
	return -1
}

// appliedOf is -1 where the answer does not say it.
func appliedOf(tags *kmsg.Tags) int64 {
	applied := int64(-1)
	tags.Each(func(key uint32, value []byte) {
		if key == AppliedTag && len(value) == 8 {
			applied = int64(binary.BigEndian.Uint64(value))
		}
	})
	return applied
}

func askInEnvelope(ctx context.Context, client *protocol.Client, asks Asker, req kmsg.Request) (resp kmsg.Response, applied int64, err error) {
	const size = 4
	envelope := kmsg.NewPtrEnvelopeRequest()
	envelope.RequestData = kmsg.NewRequestFormatter(kmsg.FormatterClientID(asks.ClientID)).AppendRequest(nil, req, 0)[size:]
	envelope.RequestPrincipal, envelope.ClientHostAddress = principalBytes(asks.Principal, asks.ByToken), asks.address()
	answered, err := client.Do(ctx, envelope)
	if err != nil {
		return nil, -1, err
	}
	wrapped := answered.(*kmsg.EnvelopeResponse)
	if err := kerr.ErrorForCode(wrapped.ErrorCode); err != nil {
		switch {
		case errors.Is(err, kerr.NotController):
			client.Close()
		case errors.Is(err, kerr.UnsupportedVersion):
			err = fmt.Errorf("%w: %w", errRefused, err)
		default: // something is wrong between the nodes: the client is told no more, as by Apache Kafka
			err = fmt.Errorf("%w: %w: %s", errRefused, kerr.UnknownServerError, err.Error())
		}
		return nil, -1, fmt.Errorf("forwarding %s: %w", kmsg.Key(req.Key()).Name(), err)
	}
	applied = appliedOf(&wrapped.UnknownTags)
	resp, err = protocol.ReadResponse(req, slices.Clone(wrapped.ResponseData))
	if err != nil {
		return nil, -1, fmt.Errorf("forwarding %s: %w", kmsg.Key(req.Key()).Name(), err)
	}
	return resp, applied, nil
}
