package security

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/xdg-go/scram"

	"minikafka/internal/server/metadata"
)

// ScramCredential holds the salt and derived keys that the server stores instead of a password.
type ScramCredential struct {
	Salt, StoredKey, ServerKey []byte
	Iterations                 int
}

// Bounds of the SCRAM iteration count. The minimum is also the default.
const (
	MinScramIterations = 4096
	MaxScramIterations = 16384
)

//nolint:gochecknoglobals // read-only table
var scramHashes = map[string]scram.HashGeneratorFcn{ScramSHA256: scram.SHA256, ScramSHA512: scram.SHA512}

// scramServer implements SCRAM (RFC 5802). franz-go sends an authorization ID in its first message
// but omits it from the GS2 header repeated in its final message. Kafka does not compare the
// headers, but the scram library does. The server therefore runs two conversations with the same
// nonce: with the header as sent, and without the authorization ID.
type scramServer struct {
	mechanism       string
	newConversation func(scram.CredentialLookup) *scram.ServerConversation
	users           func(name string) ScramCredential
	tokens          func(id string) (ScramCredential, *Identity)
	// asSent and withoutAuthzID are the SCRAM conversations for the GS2 header with and without the
	// authorization ID. Both are nil before the first client message.
	asSent, withoutAuthzID *scram.ServerConversation
	// credential is the credential that the client must prove. It is looked up once, because both
	// conversations must use the same salt.
	credential *ScramCredential
	// The client requested delegation token authentication.
	tokenAuth bool
	// Owner of the delegation token; nil if the token is unknown.
	tokenOwner *Identity
	// The "r=" attribute of the server-first message, which the client must repeat.
	nonceAttribute string
}

// errInvalidCredentials is deliberately vague, so that it does not reveal whether a user exists.
var errInvalidCredentials = errors.New("unknown user, wrong password, or malformed SCRAM message")

// errNonceMismatch reports a client-final message with the wrong nonce. Kafka's ScramSaslServer
// also requires an exact match, which fails for clients that prepend their nonce a second time.
var errNonceMismatch = errors.New(
	"invalid nonce in the final SCRAM message; if the client uses librdkafka, upgrade it to 2.6.1 or later")

func newScramServerFactory(mechanism string, sources CredentialSources) func() SASLServer {
	// To hinder username enumeration, an unknown user gets a stable fake salt and fails at the same
	// step as a wrong password.
	decoys := sources.Decoys
	if decoys == nil {
		decoys = sync.OnceValue(func() *ScramDecoys { return NewScramDecoys(metadata.Empty("")) })
	}
	users := func(name string) ScramCredential {
		decoy := decoys().credential(mechanism, name) // Always computed, to keep the timing equal.
		if c, ok := sources.Users(mechanism, name); ok && c.Iterations >= MinScramIterations {
			return c
		}
		return decoy
	}
	return func() SASLServer {
		nonce := rand.Text()
		return &scramServer{
			mechanism: mechanism,
			users:     users,
			tokens: func(id string) (ScramCredential, *Identity) {
				return delegationTokenCredential(mechanism, sources.Token, id)
			},
			newConversation: func(lookup scram.CredentialLookup) *scram.ServerConversation {
				server, _ := scramHashes[mechanism].NewServer(lookup) // NewServer never fails.
				return server.WithNonceGenerator(func() string { return nonce }).NewConversation()
			},
		}
	}
}

func (c ScramCredential) toStoredCredentials() scram.StoredCredentials {
	return scram.StoredCredentials{
		KeyFactors: scram.KeyFactors{Salt: string(c.Salt), Iters: c.Iterations},
		StoredKey:  c.StoredKey,
		ServerKey:  c.ServerKey,
	}
}

func (s *scramServer) Next(message []byte) ([]byte, *Identity, error) {
	if s.asSent == nil {
		response, err := s.handleClientFirst(message)
		return response, nil, err
	}
	if fields := strings.SplitN(string(message), ",", 3); len(fields) == 3 && fields[1] != s.nonceAttribute {
		return nil, nil, errNonceMismatch
	}
	conversation := s.asSent
	if bytes.HasPrefix(message, []byte("c=biws,")) { // "biws" is the base64 GS2 header "n,,".
		conversation = s.withoutAuthzID
	}
	response, err := conversation.Step(string(message))
	if err != nil || !conversation.Valid() {
		return nil, nil, errInvalidCredentials
	}
	switch {
	case s.tokenAuth && s.tokenOwner == nil:
		return nil, nil, errInvalidCredentials
	case s.tokenAuth:
		return []byte(response), s.tokenOwner, nil
	}
	return []byte(response), &Identity{
		Name: conversation.Username(), StoredKey: s.credential.StoredKey, StoredMechanism: s.mechanism,
	}, nil
}

func (s *scramServer) handleClientFirst(message []byte) ([]byte, error) {
	// Split the client-first message into the channel binding flag, the authorization ID and the
	// rest.
	parts := bytes.SplitN(message, []byte(","), 3)
	s.tokenAuth = len(parts) == 3 && slices.Contains(strings.Split(string(parts[2]), ","), "tokenauth=true")
	s.asSent, s.withoutAuthzID = s.newConversation(s.lookup), s.newConversation(s.lookup)
	// Reject a message that is malformed or uses channel binding, which is not supported.
	if len(parts) != 3 || string(parts[0]) != "n" {
		return nil, errInvalidCredentials
	}
	response, err := s.asSent.Step(string(message))
	if err != nil {
		return nil, errInvalidCredentials
	}
	if authzID := s.asSent.AuthzID(); authzID != "" && authzID != s.asSent.Username() {
		return nil, errAuthzIDMismatch
	}
	if _, err := s.withoutAuthzID.Step("n,," + string(parts[2])); err != nil {
		return nil, errInvalidCredentials
	}
	s.nonceAttribute, _, _ = strings.Cut(response, ",")
	return []byte(response), nil
}

// lookup returns the credential of a user or, with token authentication, of a delegation token ID.
func (s *scramServer) lookup(name string) (scram.StoredCredentials, error) {
	if s.credential == nil {
		s.credential = new(ScramCredential)
		if s.tokenAuth {
			*s.credential, s.tokenOwner = s.tokens(name)
		} else {
			*s.credential = s.users(name)
		}
		if s.tokenAuth && s.tokenOwner == nil {
			// Like an existing token, an unknown token gets a new salt in each exchange.
			key := []byte(rand.Text())
			*s.credential = ScramCredential{
				Salt:       []byte(rand.Text()),
				StoredKey:  key,
				ServerKey:  key,
				Iterations: MinScramIterations,
			}
		}
	}
	return s.credential.toStoredCredentials(), nil
}

func newScramClient(mechanism, user, password string) (SASLClient, error) {
	// Like Kafka, skip SASLprep.
	client, err := scramHashes[mechanism].NewClientUnprepped(user, password, "")
	if err != nil {
		return nil, errors.New("invalid SCRAM username")
	}
	conversation := client.NewConversation()
	return func(message []byte) ([]byte, error) {
		response, err := conversation.Step(string(message))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", mechanism, err)
		}
		return []byte(response), nil
	}, nil
}
