package protocol

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Client is a connection to another node of the cluster, with one request in flight, as Apache Kafka's nodes have them
// among themselves. It connects at the first request and after an error. One goroutine at a time uses it.
type Client struct {
	// Dial connects to the node; nil: by TCP. A connection that wraps another has a method NetConn, as tls.Conn has.
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)
	Address string // host:port
	ID      string // the client id
	// AskVersions: the first request of a connection asks for the other node's versions, and those that follow are in
	// the highest one that both have. Followers do not ask: the metadata says which versions their leaders have.
	AskVersions bool
	// Timeout is how long an answer may take, and a connection; that twice as long after each attempt for which it was too short, up to
	// connectTimeout. A caller that sets it may pass one context to all requests, and is then spared the cost of a new deadline for each. Zero: as long as
	// the context lasts.
	Timeout time.Duration

	conn        net.Conn
	connecting  time.Duration // what was too short for the last attempt to connect; 0: nothing was
	correlation int32
	versions    map[int16][2]int16 // by key: lowest and highest
	buf         []byte

	watched  context.Context //nolint:containedctx // whose end ends what the connection waits for
	forget   func() bool     // ends that
	deadline time.Time       // the connection's, with a Timeout
}

// connectTimeout is Kafka's socket.connection.setup.timeout.ms. To find a name, to shake hands and to log in may take longer than any answer.
const connectTimeout = 10 * time.Second

// maxResponseBytes bounds an answer. The largest ones are fetches: their limit, and one batch that may exceed it.
const maxResponseBytes = 256 << 20

// ErrNoCommonVersion says that the other node does not have a version of the API that is wanted.
var ErrNoCommonVersion = errors.New("the other node has no version of this API that is known here")

// Do sends a request and reads its answer. Byte slices in the answer belong to the client, and are valid until the next
// request; strings are copies. After an error the connection is closed.
func (c *Client) Do(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp, err := c.do(ctx, req)
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("%s to %s: %w", kmsg.Key(req.Key()).Name(), c.Address, err)
	}
	return resp, nil
}

// Close closes the connection; the next request opens another.
func (c *Client) Close() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
	c.unwatch()
}

func (c *Client) do(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if c.Timeout == 0 {
		defer c.answered(ctx)
	}
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	if c.versions != nil {
		have, ok := c.versions[req.Key()]
		if !ok || have[0] > req.GetVersion() {
			return nil, fmt.Errorf("%w: versions %d to %d", ErrNoCommonVersion, have[0], have[1])
		}
		req.SetVersion(min(req.GetVersion(), have[1]))
	}
	return c.exchange(ctx, req)
}

func (c *Client) connect(ctx context.Context) error {
	if c.watched != nil && c.watched.Err() != nil {
		c.Close() // its deadline may be over at any moment
	}
	if session, ok := c.conn.(interface{ Expired() bool }); ok && session.Expired() {
		c.Close() // the other node would close it
	}
	if c.conn != nil {
		return nil
	}
	dial := c.Dial
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}
	dialing, cancel := ctx, func() {}
	if c.Timeout > 0 {
		c.connecting = max(c.Timeout, min(2*c.connecting, connectTimeout))
		dialing, cancel = context.WithTimeout(ctx, c.connecting)
	}
	defer cancel()
	conn, err := dial(dialing, "tcp", c.Address)
	if dialing.Err() == nil {
		c.connecting = 0
	}
	if err != nil {
		return err //nolint:wrapcheck // Do says what it was for
	}
	c.conn, c.versions = conn, nil
	if !c.AskVersions {
		return nil
	}
	return c.askVersions(ctx)
}

// askVersions asks in the newest version; a node that does not have it answers in version 0, and says which it has.
func (c *Client) askVersions(ctx context.Context) error {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = apiVersionsVersion, "minikafka", "4.4.0"
	resp, err := c.exchange(ctx, req)
	if err != nil {
		return err
	}
	versions := map[int16][2]int16{}
	for _, k := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		versions[k.ApiKey] = [2]int16{k.MinVersion, k.MaxVersion}
	}
	c.versions = versions
	return nil
}

// apiVersionsVersion is one that every Kafka from 2.4 on answers.
const apiVersionsVersion = 3

// watch has the connection's deadline end with ctx.
func (c *Client) watch(ctx context.Context) error {
	now := time.Now()
	if c.watched == ctx && c.deadline.Sub(now) > c.Timeout/8*7 {
		return nil
	}
	c.unwatch()
	c.deadline, _ = ctx.Deadline() // zero: none
	if c.Timeout > 0 {
		c.deadline = now.Add(c.Timeout)
	}
	if err := c.conn.SetDeadline(c.deadline); err != nil {
		return err //nolint:wrapcheck // Do says what it was for
	}
	conn := c.conn
	c.watched, c.forget = ctx, context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	return nil
}

func (c *Client) unwatch() {
	if c.forget != nil {
		c.forget()
		c.watched, c.forget = nil, nil
	}
}

// answered follows a request that has its context for itself. If that has ended, the connection's deadline may be over at any
// moment, which would end the next request.
func (c *Client) answered(ctx context.Context) {
	if c.unwatch(); ctx.Err() != nil {
		c.Close()
	}
}

// exchange writes one request and reads one answer.
func (c *Client) exchange(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if err := c.watch(ctx); err != nil {
		return nil, err
	}
	c.correlation++
	c.buf = kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.ID)).AppendRequest(c.buf[:0], req, c.correlation)
	var frame []byte
	_, err := c.conn.Write(c.buf)
	if err == nil {
		frame, err = c.read()
	}
	if err != nil {
		dropUnsent(c.conn)
		return nil, errors.Join(context.Cause(ctx), err)
	}
	if id := int32(binary.BigEndian.Uint32(frame)); id != c.correlation {
		return nil, fmt.Errorf("the answer has correlation id %d, not %d", id, c.correlation)
	}
	return ReadResponse(req, frame)
}

// dropUnsent makes the next Close a reset. After a plain one the kernel goes on sending for minutes. So a request that was given up could
// arrive long after its second try, and for example make a topic again that was deleted meanwhile. What has already reached
// the other machine cannot be taken back.
func dropUnsent(conn net.Conn) {
	switch c := conn.(type) {
	case *net.TCPConn:
		_ = c.SetLinger(0)
	case interface{ NetConn() net.Conn }: // a layer over another connection, as TLS is
		dropUnsent(c.NetConn())
	}
}

// ReadResponse decodes the answer to a request: correlation id, header and body. Byte slices in it are the frame's.
func ReadResponse(req kmsg.Request, frame []byte) (kmsg.Response, error) {
	if len(frame) < correlationBytes {
		return nil, fmt.Errorf("%w: %d bytes", ErrBadHeader, len(frame))
	}
	body := frame[correlationBytes:]
	if req.IsFlexible() && req.Key() != keyApiVersions {
		w := walk{b: body, memory: memoryBase}
		if err := w.layout(&layout{flexible: true}); err != nil {
			return nil, fmt.Errorf("%w: %s: %s", ErrBadHeader, err.Path, err.Reason)
		}
		body = w.b
	}
	resp := req.ResponseKind()
	if err := resp.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("reading the answer in version %d: %w", req.GetVersion(), err)
	}
	return resp, nil
}

const correlationBytes = 4

// read is the next answer, without its size. Nothing can lie behind it. The buffer grows with what arrives, not with what
// is announced.
func (c *Client) read() ([]byte, error) {
	c.buf = slices.Grow(c.buf[:0], responseStep)
	n, err := io.ReadAtLeast(c.conn, c.buf[:cap(c.buf)], sizeBytes)
	if err != nil {
		return nil, err //nolint:wrapcheck // Do says what it was for
	}
	c.buf = c.buf[:n]
	size := int(binary.BigEndian.Uint32(c.buf))
	if size < correlationBytes || size > maxResponseBytes || n > sizeBytes+size {
		return nil, fmt.Errorf("%w: %d", ErrFrameSize, size)
	}
	for end := sizeBytes + size; len(c.buf) < end; {
		from := len(c.buf)
		c.buf = slices.Grow(c.buf, min(end-from, max(from, responseStep)))
		c.buf = c.buf[:min(end, cap(c.buf))]
		if _, err := io.ReadFull(c.conn, c.buf[from:]); err != nil {
			return nil, err //nolint:wrapcheck // Do says what it was for
		}
	}
	return c.buf[sizeBytes:], nil
}

const (
	sizeBytes = 4
	// responseStep is how much a buffer grows at least.
	responseStep = 4 << 10
)
