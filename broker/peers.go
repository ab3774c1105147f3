package broker

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/security"
)

// dialer connects to other nodes.
type dialer func(ctx context.Context, network, address string) (net.Conn, error)

// findPeers learns where brokers and controllers meet, and how to connect there.
func (b *Broker) findPeers() (err error) {
	if b.interBroker, err = config.InterBrokerListener(b.o.Config); err != nil {
		return err
	}
	b.dialBroker, b.dialController = b.o.Dial, b.o.Dial
	if config.IsBroker(b.o.Config) {
		if b.dialBroker, err = b.dialTo(b.interBroker); err != nil {
			return err
		}
	}
	if name := config.ControllerListener(b.o.Config); name != "" && !b.soleController() {
		if b.dialController, err = b.dialTo(name); err != nil {
			return err
		}
	}
	b.dialController = b.quorumTraffic.counting(b.dialController)
	return b.checkOwnCertificate()
}

// soleController says whether this node's configuration knows no other controller.
func (b *Broker) soleController() bool {
	return config.IsController(b.o.Config) && len(config.QuorumServers(b.o.Config)) <= 1 && !config.QuorumChanges(b.o.Config)
}

// dialTo connects to a listener of other nodes, as its security protocol wants it.
func (b *Broker) dialTo(listener string) (dialer, error) {
	protocol, err := config.ProtocolOf(b.o.Config, listener)
	if err != nil || protocol == config.Plaintext {
		return b.o.Dial, err
	}
	p := peer{b: b, listener: listener, protocol: protocol}
	if protocol != config.SASLPlaintext {
		if _, err = b.clientTLS(listener, ""); err != nil {
			return nil, fmt.Errorf("connections to other nodes' listener %s: %w", listener, err)
		}
	}
	if protocol != config.SSL {
		p.mechanism = config.Get(b.o.Config, config.SaslMechanismInterBrokerProtocol)
		if listener == config.ControllerListener(b.o.Config) {
			p.mechanism = config.Get(b.o.Config, config.SaslMechanismControllerProtocol)
		}
		if p.login, err = security.FindLogin(b.o.Config, listener, p.mechanism); err == nil {
			_, err = security.NewClient(p.mechanism, p.login)
		}
		if err != nil {
			return nil, fmt.Errorf("logging in to other nodes' listener %s: %w", listener, err)
		}
	}
	return p.dial, nil
}

// quorumUser is the user as whom controllers log in to each other by SCRAM; nil: they do not. This node lets in whoever knows the password that it uses itself:
// the password may have been changed while it was down, and then only the others can tell it.
func (b *Broker) quorumUser() *metadata.UserScramCredentialRecord {
	mechanism := config.Get(b.o.Config, config.SaslMechanismControllerProtocol)
	login, err := security.FindLogin(b.o.Config, config.ControllerListener(b.o.Config), mechanism)
	if err != nil || b.soleController() {
		return nil
	}
	return security.UserOf(mechanism, login)
}

// peer is how to connect to a listener of other nodes.
type peer struct {
	b         *Broker
	listener  string
	protocol  config.Protocol
	mechanism string
	login     security.Login
}

func (p peer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	nc, err := p.b.o.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	ready := nc
	if p.protocol != config.SASLPlaintext {
		ready, err = p.b.secure(ctx, nc, p.listener, address)
	}
	if err == nil && p.protocol != config.SSL {
		ready, err = p.logIn(ctx, ready)
	}
	if err != nil {
		_ = nc.Close()
		return nil, err
	}
	return ready, nil
}

// session is a connection on which this node has logged in until a time.
type session struct {
	net.Conn
	end time.Time
}

// NetConn is the connection below.
func (s session) NetConn() net.Conn { return s.Conn }

// Expired has protocol.Client connect anew.
func (s session) Expired() bool { return time.Now().After(s.end) }

// logIn has the other node know who this one is.
func (p peer) logIn(ctx context.Context, nc net.Conn) (net.Conn, error) {
	client := protocol.Client{ID: strconv.Itoa(int(p.b.nodeID)), Address: nc.RemoteAddr().String(),
		Dial: func(context.Context, string, string) (net.Conn, error) { return nc, nil }}
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.Version, hello.Mechanism = 1, p.mechanism
	resp, err := client.Do(ctx, hello)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return nil, fmt.Errorf("logging in with %s: %w", p.mechanism, err)
	}
	next, err := security.NewClient(p.mechanism, p.login)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	for challenge := []byte(nil); ; {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version = 2
		if req.SASLAuthBytes, err = next(challenge); err != nil {
			return nil, err
		}
		if len(req.SASLAuthBytes) == 0 { // the last answer was checked
			return nc, nil
		}
		resp, err := client.Do(ctx, req)
		if err != nil {
			return nil, err
		}
		answer := resp.(*kmsg.SASLAuthenticateResponse)
		if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
			return nil, fmt.Errorf("logging in with %s: %w", p.mechanism, err)
		}
		challenge = slices.Clone(answer.SASLAuthBytes)
		if ms := answer.SessionLifetimeMillis; ms > 0 {
			nc = session{nc, began.Add(time.Duration(ms) * time.Millisecond / 10 * 8)}
		}
		if len(challenge) == 0 {
			if p.mechanism != security.Plain {
				return nil, fmt.Errorf("logging in with %s: the other node has not proven that it knows the password", p.mechanism)
			}
			return nc, nil
		}
	}
}

// scramCredential is a security.Credentials.
func (b *Broker) scramCredential(mechanism, user string) (c security.ScramCredential, ok bool) {
	id := metadata.ScramSHA256
	if mechanism == security.ScramSHA512 {
		id = metadata.ScramSHA512
	}
	r := (*b.known.Load())().ScramCredential(id, user)
	if r == nil {
		return c, false
	}
	return security.ScramCredential{Salt: r.Salt, StoredKey: r.StoredKey, ServerKey: r.ServerKey, Iterations: int(r.Iterations)}, true
}

// delegationToken is the token of an id, and its secret; nil: there is none.
func (b *Broker) delegationToken(id string) (*metadata.DelegationTokenRecord, []byte) {
	secret := config.Get(b.o.Config, config.DelegationTokenSecretKey)
	token := (*b.known.Load())().DelegationToken(id)
	if secret == "" || token == nil {
		return nil, nil
	}
	return token, metadata.TokenHMAC(string(secret), id)
}

// clientTLS reads the stores anew: connections among nodes are few, and a certificate may have been replaced.
func (b *Broker) clientTLS(listener, host string) (*tls.Config, error) {
	return security.ClientTLS(b.values.Load().Listener(listener, ""), host, os.ReadFile)
}

func (b *Broker) secure(ctx context.Context, nc net.Conn, listener, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	c, err := b.clientTLS(listener, host)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(nc, c)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("SSL handshake with listener %s of %s: %w", listener, address, err)
	}
	return secure, nil
}

// checkOwnCertificate is for the listener where brokers meet.
func (b *Broker) checkOwnCertificate() error {
	for _, l := range b.listeners {
		if l.name != b.interBroker || l.door == nil || l.door.base == nil {
			continue
		}
		client, err := b.clientTLS(l.name, "")
		if err != nil {
			return err
		}
		return security.VerifyOwn(l.door.current.Load(), client)
	}
	return nil
}
