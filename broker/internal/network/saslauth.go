package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/handlers"
	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/security"
)

// strangersFrame is the largest request, in bytes, of a client that has not logged in.
const strangersFrame = 16 << 10

// reauthenticationPause is the least time between two logins of a connection.
const reauthenticationPause = time.Second

// login is what a connection with SASL knows of its client. Only the connection's goroutine uses it.
type login struct {
	mechanism string
	exchange  security.Exchange // between SaslHandshake and the end of the exchange
	began     time.Time
	byToken   bool // the client has logged in with a delegation token
	// bare: the client's messages come without requests around them (SaslHandshake v0).
	bare    bool
	done    bool      // the client is who it says
	expires time.Time // when it must have logged in anew; zero: never
	// failure ends the connection once the answer that tells of it is written.
	failure error
}

const (
	saslHandshake    = int16(kmsg.SASLHandshake)
	saslAuthenticate = int16(kmsg.SASLAuthenticate)
)

// authenticate serves nothing but the login until the client has proven who it is.
func (c *conn) authenticate() error {
	limit, idle := c.frames.limit, c.frames.idleTimeout
	c.frames.limit, c.frames.idleTimeout = func(int16) int { return strangersFrame }, c.srv.limits.login
	end := time.Now().Add(c.srv.limits.login)
	for !c.login.done {
		c.frames.bare = c.login.bare
		frame, err := c.frames.next(c.beforeWait)
		switch bad := (*badRequest)(nil); {
		case errors.As(err, &bad):
			c.delayFailure()
			return &refused{err}
		case err != nil && security.Refusal(c.login.exchange) != nil:
			return &refused{security.Refusal(c.login.exchange)}
		case err != nil:
			return err
		case time.Now().After(end):
			return &refused{errors.New("it took too long")}
		}
		if err := c.strangerAsks(frame); err != nil {
			return err
		}
	}
	c.frames.limit, c.frames.idleTimeout, c.frames.bare = limit, idle, false
	return nil
}

// strangerAsks handles one frame of a client that has not logged in.
func (c *conn) strangerAsks(frame []byte) error {
	if c.login.bare {
		return c.takeBare(frame)
	}
	key := int16(binary.BigEndian.Uint16(frame))
	begun := c.login.exchange != nil
	switch {
	case key == saslAuthenticate && begun, key == saslHandshake && !begun, key == kmsg.ApiVersions.Int16() && !begun:
		return c.handle(key, frame)
	case begun:
		return c.outOfTurn(key, frame)
	}
	c.delayFailure()
	return &refused{fmt.Errorf("%s came before a login", kmsg.NameForKey(key))}
}

// outOfTurn answers a request that comes in the middle of a login with ILLEGAL_SASL_STATE, and ends the connection.
func (c *conn) outOfTurn(key int16, frame []byte) error {
	reason := &refused{fmt.Errorf("%s came in the middle of a login", kmsg.NameForKey(key))}
	c.delayFailure()
	h, _, err := protocol.ParseHeader(frame)
	api, ok := c.srv.dispatch.Lookup(key)
	if err != nil || !ok || h.Version < api.Min || h.Version > api.Max {
		return reason
	}
	if resp := api.Refused(h.Version, kerr.IllegalSaslState); resp != nil {
		return errors.Join(reason, c.answers.add(h, handlers.Answer{Now: resp}), c.answers.flush())
	}
	return reason
}

// takeBare handles a message without a request around it. The answer to a wrong one is the end of the connection.
func (c *conn) takeBare(message []byte) error {
	answer, err := c.step(message)
	if err != nil {
		c.delayFailure()
		return &refused{err}
	}
	if err := c.answers.flush(); err != nil { // the handshake's, if the client has not waited for it
		return err
	}
	return c.answers.sink.writeBytes(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
}

// logsIn answers SaslHandshake and SaslAuthenticate of a connection with SASL.
func (c *conn) logsIn(req kmsg.Request) kmsg.Response {
	if r, ok := req.(*kmsg.SASLHandshakeRequest); ok {
		return c.beginLogin(r)
	}
	r := req.(*kmsg.SASLAuthenticateRequest)
	resp := r.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	text := ""
	resp.ErrorMessage, resp.SASLAuthBytes = &text, []byte{}
	if c.login.exchange == nil {
		resp.ErrorCode, text = kerr.IllegalSaslState.Code, "SaslAuthenticate request received after successful authentication"
		return resp
	}
	answer, err := c.step(r.SASLAuthBytes)
	if err != nil {
		when := "authentication"
		if c.login.done {
			when = "re-authentication"
		}
		resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
		text = "Authentication failed during " + when + " due to invalid credentials with SASL mechanism " + c.login.mechanism
		if told := (*security.AuthenticationError)(nil); errors.As(err, &told) {
			text = told.Text
		}
		c.login.failure = &refused{err}
		c.delayFailure()
		return resp
	}
	resp.SASLAuthBytes = answer
	if c.login.exchange == nil && !c.login.expires.IsZero() {
		resp.SessionLifetimeMillis = max(0, c.login.expires.Sub(c.srv.clock.Now()).Milliseconds())
	}
	return resp
}

// beginLogin answers SaslHandshake. A client that has logged in may do so anew when its session has an end, and not all the time.
func (c *conn) beginLogin(req *kmsg.SASLHandshakeRequest) kmsg.Response {
	l := c.login
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.SupportedMechanisms = []string{}
	now := c.srv.clock.Now()
	if l.done && (l.expires.IsZero() || now.Sub(l.began) < reauthenticationPause || req.Version == 0) {
		resp.ErrorCode = kerr.IllegalSaslState.Code
		return resp
	}
	resp.SupportedMechanisms = c.door.mechanisms.Names
	exchange := c.door.mechanisms.Begin(req.Mechanism)
	if exchange == nil {
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		l.failure = &refused{errors.New("the client wants a SASL mechanism that is not enabled (sasl.enabled.mechanisms)")}
		c.delayFailure()
		return resp
	}
	if l.done && l.mechanism != req.Mechanism {
		exchange = otherMechanism{}
	}
	l.mechanism, l.exchange, l.began, l.bare = req.Mechanism, exchange, now, req.Version == 0
	return resp
}

// otherMechanism refuses who changes the mechanism from one login to the next.
type otherMechanism struct{}

func (otherMechanism) Next([]byte) ([]byte, *security.Identity, error) {
	return nil, nil, errors.New("the client logs in anew with another SASL mechanism")
}

// step gives the exchange a message. When it is complete the client is who it says.
func (c *conn) step(message []byte) (answer []byte, err error) {
	l := c.login
	answer, who, err := l.exchange.Next(message)
	if err != nil || who == nil {
		return answer, err
	}
	principal := "User:" + who.Name
	switch {
	case l.done && principal != c.principal:
		dotted := strings.NewReplacer("User:", "User.") // Kafka's text has them so
		return nil, &security.AuthenticationError{
			Text: "Cannot change principals during re-authentication from " + dotted.Replace(c.principal) + ": " + dotted.Replace(principal)}
	case who.Name == "*":
		return nil, errors.New("the name * means everybody")
	}
	lifetime := config.Get(c.door.config().Listener(c.listener, l.mechanism), config.ConnectionsMaxReauthMs)
	if l.expires = who.Expires; !who.ByToken && !who.Expires.IsZero() { // another's clock says when
		l.expires = l.expires.Add(clock.Ahead(c.srv.clock))
	}
	if end := l.began.Add(lifetime); lifetime > 0 && (l.expires.IsZero() || end.Before(l.expires)) {
		l.expires = end
	}
	c.principal, l.exchange, l.bare, l.done, l.byToken = principal, nil, false, true, who.ByToken
	return answer, nil
}

// proof is how the client has shown who it is.
func (c *conn) proof() security.Proof {
	switch {
	case c.login != nil && c.login.byToken:
		return security.TokenProof
	case c.login != nil && c.login.done, c.principal != security.Anonymous:
		return security.OwnProof
	}
	return security.NoProof
}

// mayAsk is an error when a client must log in anew before anything else.
func (c *conn) mayAsk(key int16, frame []byte) error {
	l := c.login
	switch {
	case l.exchange != nil && key != saslAuthenticate:
		return c.outOfTurn(key, frame)
	case l.exchange == nil && key != saslHandshake && !l.expires.IsZero() && c.srv.clock.Now().After(l.expires):
		return errSessionOver
	}
	return nil
}

var errSessionOver = errors.New("the login is over (connections.max.reauth.ms, or the credential's own end)")

// delayFailure has a client wait for the answer to a wrong login: whoever tries passwords has few tries.
func (c *conn) delayFailure() {
	timer := time.NewTimer(config.Get(c.door.config(), config.ConnectionFailedAuthenticationDelayMs))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.stopped:
	case <-c.ctx.Done():
	}
}

// scramCredential is a security.Credentials.
func (s *Server) scramCredential(mechanism, user string) (c security.ScramCredential, ok bool) {
	id := metadata.ScramSHA256
	if mechanism == security.ScramSHA512 {
		id = metadata.ScramSHA512
	}
	r := s.opts.Image().ScramCredential(id, user)
	if r == nil {
		return c, false
	}
	return security.ScramCredential{Salt: r.Salt, StoredKey: r.StoredKey, ServerKey: r.ServerKey, Iterations: int(r.Iterations)}, true
}

// delegationToken is the token of an id, and its secret; nil: there is none.
func (s *Server) delegationToken(id string) (*metadata.DelegationTokenRecord, []byte) {
	secret := config.Get(s.opts.StaticConfig, config.DelegationTokenSecretKey)
	token := s.opts.Image().DelegationToken(id)
	if secret == "" || token == nil {
		return nil, nil
	}
	return token, metadata.TokenHMAC(string(secret), id)
}
