package network

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

// This file closes connections whose SCRAM credential or delegation token has been deleted,
// changed or expired. Apache Kafka keeps them open.

var errCredentialRevoked = errors.New("credential was deleted, changed or expired")

// credentialChangeGrace is how long a connection that changed its own user's credentials may send
// further AlterUserScramCredentials requests. Each mechanism needs a separate request, so without
// it a password change could apply to only one of them.
const credentialChangeGrace = 5 * time.Second

// sessionCredential is the stored credential that a connection authenticated with. It is safe for
// concurrent use.
type sessionCredential struct {
	server    *Server
	identity  *security.Identity
	mechanism int8
	// interNode is true for the user that nodes authenticate as on this listener.
	interNode bool
	// validAt is the offset of the latest metadata image in which a SCRAM credential was valid.
	validAt atomic.Int64
	// graceUntil is the end of the credentialChangeGrace period, or nil.
	graceUntil atomic.Pointer[time.Time]
	// timer closes the connection when its token expires or its grace period ends.
	timer clock.Timer
}

// watchCredential starts tracking the credential of a newly authenticated identity. It returns an
// error if the credential was revoked during the SASL exchange.
func (c *conn) watchCredential(identity *security.Identity) error {
	if identity.StoredKey == nil && !identity.TokenAuthenticated {
		return nil // Other credentials are not stored in the metadata.
	}
	s := c.security.server
	cred := &sessionCredential{server: s, identity: identity, mechanism: scramMechanismID(identity.StoredMechanism)}
	cred.interNode = !identity.TokenAuthenticated && s.isInterNodeUser(c.listener, c.sasl.mechanism, identity.Name)
	cred.validAt.Store(-2) // An empty image has offset -1.
	cred.timer = c.group.clock.AfterFunc(time.Hour, c.closeIfRevoked)
	cred.timer.Stop()
	// Publish before checking, so that a concurrent revocation is seen here or by CloseRevoked.
	c.credential.Swap(cred).stopTimer()
	if cred.isRevoked() {
		return errCredentialRevoked
	}
	return nil
}

func (cred *sessionCredential) stopTimer() {
	if cred != nil {
		cred.timer.Stop()
	}
}

// isInterNodeUser reports whether other nodes authenticate to a listener as the given user.
func (s *Server) isInterNodeUser(listener, mechanism, user string) bool {
	v := s.opts.StaticConfig
	interBroker, _ := config.InterBrokerListener(v) // Bind has already validated it.
	if listener != interBroker && listener != config.ControllerListener(v) {
		return false
	}
	jaas, err := security.FindJAASEntry(v, listener, mechanism)
	return err == nil && jaas.Options["username"] == user
}

// isRevoked reports whether the credential is no longer valid. For a valid token, it schedules
// another check at the token's expiry.
func (cred *sessionCredential) isRevoked() bool {
	image := cred.server.opts.Image()
	if cred.identity.TokenAuthenticated {
		token := image.DelegationToken(cred.identity.TokenID)
		if token == nil {
			return true
		}
		remaining := time.UnixMilli(min(token.ExpirationTimestamp, token.MaxTimestamp)).
			Sub(cred.server.opts.Clock.Now())
		if remaining > 0 {
			cred.timer.Reset(remaining)
		}
		return remaining <= 0
	}
	if cred.validAt.Load() == image.Offset {
		return false
	}
	stored := image.ScramCredential(cred.mechanism, cred.identity.Name)
	if stored != nil && bytes.Equal(stored.StoredKey, cred.identity.StoredKey) {
		cred.validAt.Store(image.Offset)
		return false
	}
	// Nodes read their password at startup. Closing their connections when it is rotated would
	// partition the cluster until every node has restarted.
	return !cred.interNode || !cred.server.hasOtherNodes(image)
}

func (s *Server) hasOtherNodes(image *metadata.Image) bool {
	for b := range image.Brokers() {
		if b.ID != s.opts.NodeID {
			return true
		}
	}
	return s.opts.DelayListening // Set unless this node is the only controller.
}

func (cred *sessionCredential) remainingGrace() time.Duration {
	if until := cred.graceUntil.Load(); until != nil {
		return until.Sub(cred.server.opts.Clock.Now())
	}
	return 0
}

// checkCredential returns an error if the connection must not handle a request because its
// credential has been revoked.
func (c *conn) checkCredential(key int16) error {
	cred := c.credential.Load()
	if cred == nil {
		return nil
	}
	if cred.isRevoked() && (key != kmsg.AlterUserSCRAMCredentials.Int16() || cred.remainingGrace() <= 0) {
		return errCredentialRevoked
	}
	return nil
}

// startGraceIfOwnUser starts the credentialChangeGrace period if req changes the connection's user.
func (c *conn) startGraceIfOwnUser(req *kmsg.AlterUserSCRAMCredentialsRequest) {
	cred := c.credential.Load()
	if cred == nil || cred.identity.TokenAuthenticated || cred.isRevoked() {
		return
	}
	own := false
	for _, d := range req.Deletions {
		own = own || d.Name == cred.identity.Name
	}
	for _, u := range req.Upsertions {
		own = own || u.Name == cred.identity.Name
	}
	if own {
		cred.graceUntil.Store(new(c.group.clock.Now().Add(credentialChangeGrace)))
	}
}

// closeIfRevoked closes the connection after its in-flight requests if its credential has been
// revoked. It may be called from any goroutine.
func (c *conn) closeIfRevoked() {
	cred := c.credential.Load()
	if cred == nil || c.ctx.Err() != nil || !cred.isRevoked() {
		return
	}
	if grace := cred.remainingGrace(); grace > 0 {
		cred.timer.Reset(grace)
		return
	}
	c.revoked.Store(true)
	c.stop()
}

// CloseRevoked is a metadata.Subscriber that closes the connections whose credentials are no longer
// valid.
func (s *Server) CloseRevoked(_ *metadata.Image, delta *metadata.Delta) {
	if !delta.Credentials {
		return
	}
	for _, l := range s.allListeners() {
		l.mu.Lock()
		for c := range l.conns {
			c.closeIfRevoked()
		}
		l.mu.Unlock()
	}
}

// WatchUser returns a function that reports whether a user's credential for a SASL mechanism has
// been changed or deleted since this call.
func (s *Server) WatchUser(mechanism, user string) (revoked func() bool) {
	if mechanism == security.Plain { // It may be verified against the strongest stored credential.
		for _, stored := range []string{security.ScramSHA256, security.ScramSHA512} {
			if _, ok := s.scramCredential(stored, user); ok {
				mechanism = stored
			}
		}
	}
	if mechanism != security.ScramSHA256 && mechanism != security.ScramSHA512 {
		return func() bool { return false } // Other credentials change only with a restart.
	}
	before, _ := s.scramCredential(mechanism, user)
	return func() bool {
		now, ok := s.scramCredential(mechanism, user)
		// The credential may have reached this node only during the login.
		hasChanged := ok && before.StoredKey != nil && !bytes.Equal(before.StoredKey, now.StoredKey)
		return !ok || hasChanged
	}
}
