package security

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"minikafka/config"
	"minikafka/metadata"
)

// Exchange is one SASL authentication, of one client.
type Exchange interface {
	// Next takes a message of the client's and returns the answer to it. who is nil until the client has proven who it is. An error
	// ends the exchange; clients may read an *AuthenticationError.
	Next(message []byte) (answer []byte, who *Identity, err error)
}

// Identity is who a client has proven to be.
type Identity struct {
	Name    string    // without "User:"
	Expires time.Time // when its credential does; zero: never
	ByToken bool      // a delegation token has proven it
}

// Proof is how a client has shown who it is.
type Proof int8

// How clients have.
const (
	NoProof    Proof = iota // nobody has asked
	OwnProof                // with what is the client's own: a password, a certificate
	TokenProof              // with a delegation token, which somebody made for it
)

// AuthenticationError is a refusal in Kafka's words.
type AuthenticationError struct {
	Text   string
	Reason string // for the log, where it says more than the text; "": the text
}

func (e *AuthenticationError) Error() string { return cmp.Or(e.Reason, e.Text) }

// errOtherName: nobody may act for somebody else.
var errOtherName = &AuthenticationError{Text: "Authentication failed: Client requested an authorization id that is different from username"}

// Names of the mechanisms.
const (
	Plain       = "PLAIN"
	ScramSHA256 = "SCRAM-SHA-256"
	ScramSHA512 = "SCRAM-SHA-512"
	OAuthBearer = "OAUTHBEARER"
)

// Mechanisms are those that a listener has enabled.
type Mechanisms struct {
	Names []string
	begin map[string]func() Exchange
}

// Begin starts an exchange; nil: the mechanism is not enabled.
func (m *Mechanisms) Begin(mechanism string) Exchange {
	if begin := m.begin[mechanism]; begin != nil {
		return begin()
	}
	return nil
}

// Unsecured says whether anybody can log in as whom he likes, by a token that nobody signed.
func (m *Mechanisms) Unsecured() bool {
	o, ok := m.Begin(OAuthBearer).(*oauth)
	if !ok {
		return false
	}
	_, ok = o.tokens.(*unsecuredTokens)
	return ok
}

// Credentials finds a user's credential for a SCRAM mechanism.
type Credentials func(mechanism, user string) (c ScramCredential, ok bool)

// Sources are where the mechanisms look for what they check logins against.
type Sources struct {
	Users Credentials
	// Token is the delegation token of an id, and its secret; nil: there is none.
	Token func(id string) (token *metadata.DelegationTokenRecord, secret []byte)
	Fetch Fetch // for the keys of OAUTHBEARER
}

// NewMechanisms reads what a listener's configuration enables.
func NewMechanisms(v *config.Values, listener string, from Sources) (*Mechanisms, error) {
	m := &Mechanisms{Names: config.Get(v.Listener(listener, ""), config.SaslEnabledMechanisms), begin: map[string]func() Exchange{}}
	if len(m.Names) == 0 {
		return nil, errors.New("sasl.enabled.mechanisms is empty")
	}
	for _, name := range m.Names {
		begin, err := newMechanism(v, listener, name, from)
		if err != nil {
			return nil, err
		}
		m.begin[name] = begin
	}
	slices.Sort(m.Names)
	return m, nil
}

func newMechanism(v *config.Values, listener, name string, from Sources) (func() Exchange, error) {
	handler := mechanismConfig(listener, name, config.SaslServerCallbackHandlerClass.Name())
	class, _ := v.Raw(handler)
	if class != "" && name != OAuthBearer {
		return nil, fmt.Errorf("%s: %s cannot be loaded here: take the line away, and the users of sasl.jaas.config count", handler, class)
	}
	switch name {
	case Plain:
		login, err := FindLogin(v, listener, name)
		if err != nil {
			return nil, err
		}
		passwords := login.users()
		return func() Exchange { return &plain{passwords: passwords} }, nil
	case ScramSHA256, ScramSHA512:
		return newScram(name, from), nil
	case OAuthBearer:
		login, err := FindLogin(v, listener, name)
		if err != nil {
			return nil, err
		}
		tokens, err := newTokens(v.Listener(listener, name), class, login, from.Fetch)
		return func() Exchange { return &oauth{tokens: tokens} }, err
	}
	return nil, fmt.Errorf("sasl.enabled.mechanisms: %s is not served here: choose among %s", name,
		strings.Join([]string{Plain, ScramSHA256, ScramSHA512, OAuthBearer}, ", "))
}

// mechanismConfig is the name of a config that has no effect without listener and mechanism.
func mechanismConfig(listener, mechanism, name string) string {
	return "listener.name." + strings.ToLower(listener) + "." + strings.ToLower(mechanism) + "." + name
}

// FindLogin is the JAAS configuration of a mechanism on a listener. Those of a JAAS file have become properties by now
// (cmd/minikafka).
func FindLogin(v *config.Values, listener, mechanism string) (Login, error) {
	name := mechanismConfig(listener, mechanism, "sasl.jaas.config")
	text, ok := v.Raw(name)
	if !ok {
		return Login{}, fmt.Errorf("%s needs %s, or a JAAS file with a section KafkaServer that KAFKA_OPTS names (-Djava.security.auth.login.config=)",
			mechanism, name)
	}
	login, err := ParseLogin(text)
	if err != nil && v.FromProvider(name) {
		err = ErrInvalidResolvedJAAS
	}
	if err != nil {
		return Login{}, fmt.Errorf("%s: %w", name, err)
	}
	return login, nil
}

// ClientExchange is the other side: this node logs in to another one. The first message is the answer to none.
type ClientExchange func(message []byte) (answer []byte, err error)

// NewClient logs in with the user and the password of a JAAS configuration.
func NewClient(mechanism string, login Login) (ClientExchange, error) {
	user, password := login.Options["username"], login.Options["password"]
	if cmp.Or(user, password) == "" {
		return nil, fmt.Errorf("the JAAS configuration for %s has no username and password: this node needs them to log in to others", mechanism)
	}
	switch mechanism {
	case Plain:
		return func([]byte) ([]byte, error) { return []byte("\x00" + user + "\x00" + password), nil }, nil
	case ScramSHA256, ScramSHA512:
		return scramClient(mechanism, user, password)
	}
	return nil, fmt.Errorf("%s is not served among nodes: set sasl.mechanism.inter.broker.protocol, or sasl.mechanism.controller.protocol, to %s, %s or %s",
		mechanism, Plain, ScramSHA256, ScramSHA512)
}
