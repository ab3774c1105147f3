package network

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"

	"minikafka/internal/server/security"
)

const closedConnectionMessage = "connection closed"

// errUnacknowledgedProduce closes the connection of a Produce request with acks=0 that has failed.
var errUnacknowledgedProduce = errors.New("a Produce request with acks=0 failed")

// ErrInjectedDisconnect closes a connection because a fault rule says so. It is not the client's mistake.
var ErrInjectedDisconnect = errors.New("disconnect injected by the test API")

// logClose logs why the connection closed:
//   - a panic at ERROR;
//   - a failed authentication or other client misbehavior at WARN, as a rejection;
//   - a normal disconnect, and a failure that has its own line, at DEBUG;
//   - other errors, such as a client that exits during a request, at INFO.
func (c *conn) logClose(reason error) {
	log := c.group.log.With("remote", c.remote, "listener", c.listener, "reason", reason.Error())
	var panicked *panicError
	switch {
	case errors.As(reason, new(*authError)):
		c.group.counts.Rejected.Add(1)
		c.auditFailedLogin()
		c.reportClose("authentication", reason)
	case errors.As(reason, &panicked):
		log.Error("connection closed: a handler panicked", "stack", string(panicked.stack))
	case errors.Is(reason, ErrInjectedDisconnect):
		log.Debug(closedConnectionMessage)
	case errors.Is(reason, errUnacknowledgedProduce):
		c.group.counts.Rejected.Add(1)
		log.Debug(closedConnectionMessage)
	case errors.As(reason, new(*invalidRequestError)):
		c.group.counts.Rejected.Add(1)
		c.reportClose("invalid request", reason)
	case errors.Is(reason, errFrameTimeout), errors.Is(reason, errMemoryTimeout),
		errors.Is(reason, errReservationEvicted),
		errors.Is(reason, errSlowReader), errors.Is(reason, errConnectionEvicted):
		c.group.counts.Rejected.Add(1)
		c.reportClose("resource limit", reason)
	case errors.Is(reason, errSessionExpired):
		c.group.rejections.report(c.newRejection(slog.LevelInfo, closedConnectionMessage, "session", reason.Error()))
	case isNormalDisconnect(reason):
		log.Debug(closedConnectionMessage)
	default:
		if errors.Is(reason, io.ErrUnexpectedEOF) {
			c.group.counts.Rejected.Add(1)
		}
		c.group.rejections.log(c.newRejection(slog.LevelInfo, closedConnectionMessage, "network", reason.Error()))
	}
}

// reportClose reports a connection that the broker has closed because of err. kind classifies err.
func (c *conn) reportClose(kind string, err error) {
	reason := err.Error()
	if mismatch := c.describeProtocolMismatch(err); mismatch != "" {
		kind = "protocol mismatch"
		reason = mismatch
	}
	rejected := c.newRejection(slog.LevelWarn, closedConnectionMessage, kind, reason)
	rejected.login = c.describeLogin()
	c.group.rejections.report(rejected)
}

// describeProtocolMismatch explains an error before the first request, or returns "". The cases are:
//   - The client sends HTTP or TLS, whose first bytes were read as the size of a request.
//   - The client sends HTTP or Kafka's protocol, whose first bytes were read as a TLS record.
//   - The client aborts the TLS handshake because of the broker's certificate.
func (c *conn) describeProtocolMismatch(err error) string {
	const (
		sendsHTTP      = "the client sent an HTTP request, but this listener uses the Kafka protocol"
		distrustsChain = "the client does not trust this broker's certificate, or expects another host name in it; " +
			"check its CA certificate or truststore"
	)
	if c.requests.Load() > 0 {
		return ""
	}

	if e, ok := errors.AsType[*frameSizeError](err); ok {
		start := binary.BigEndian.AppendUint32(nil, uint32(e.size))
		const tlsHandshakeRecord, tlsMajorVersion = 0x16, 3
		switch {
		case start[0] == tlsHandshakeRecord && start[1] == tlsMajorVersion:
			return "the client uses TLS, but this listener does not; set security.protocol=" + c.securityProtocol()
		case isHTTPMethod(start):
			return sendsHTTP
		}
	}

	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && e.Conn != nil { // It was the first record.
		if isHTTPMethod(e.RecordHeader[:4]) {
			return sendsHTTP
		}
		return "the client does not use TLS, but this listener requires it; set security.protocol=" +
			c.securityProtocol()
	}

	// crypto/tls does not export the type of these alerts.
	alert, ok := errors.AsType[*net.OpError](err)
	switch {
	case ok && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate"):
		return fmt.Sprintf("%s (SSL handshake failed: %v)", distrustsChain, alert)
	case ok && alert.Op == "local error" && strings.Contains(alert.Err.Error(), "bad record MAC"):
		// In TLS 1.3, OpenSSL sends its alert unencrypted.
		return fmt.Sprintf("probably %s (SSL handshake failed: %v)", distrustsChain, alert)
	}
	return ""
}

// isHTTPMethod reports whether the first four bytes of a connection start an HTTP request.
func isHTTPMethod(start []byte) bool {
	methods := []string{"GET ", "HEAD", "POST", "PUT ", "PATC", "DELE", "OPTI", "CONN", "PRI "}
	return slices.Contains(methods, string(start))
}

// securityProtocol returns the value of security.protocol that the listener's clients need.
func (c *conn) securityProtocol() string {
	if c.security == nil {
		return "PLAINTEXT"
	}
	return c.security.listener.Protocol.String()
}

// describeLogin returns the user and mechanism of an unfinished SASL exchange, or "" if the client
// has named no user. Unlike the response, it distinguishes a wrong password from a password that is
// stored for the other SCRAM mechanism.
func (c *conn) describeLogin() string {
	if c.sasl == nil {
		return ""
	}
	user := security.ClaimedUser(c.sasl.exchange)
	if user == "" {
		return ""
	}
	mechanism := c.sasl.mechanism
	login := fmt.Sprintf("%.64s with %s", user, mechanism)

	var other string
	switch mechanism {
	case security.ScramSHA256:
		other = security.ScramSHA512
	case security.ScramSHA512:
		other = security.ScramSHA256
	default:
		return login
	}
	_, hasRequested := c.security.server.scramCredential(mechanism, user)
	_, hasOther := c.security.server.scramCredential(other, user)
	if hasOther && !hasRequested {
		login += ", who has a password only for " + other
	}
	return login
}
