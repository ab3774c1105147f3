package controller

import (
	"context"
	"net/netip"
	"strings"

	"minikafka/protocol"
)

// ForwardedPrincipal identifies the client on whose behalf a broker sends a request (KIP-590). A
// remote controller authorizes the request against it.
type ForwardedPrincipal struct {
	Principal          string // Principal has the form "User:alice".
	Host               string // client's IP address
	ClientID           string
	TokenAuthenticated bool // the client authenticated with a delegation token
	// ChargeMutations is called on the active controller before partitions are created or deleted.
	// It returns false if the client's controller mutation quota is exceeded. Nil means no quota.
	ChargeMutations func(partitions int) bool
	// tokenID identifies the delegation token whose HMAC is in the request. It is empty if there is
	// none.
	tokenID string
}

type forwardedPrincipalKey struct{}

// OnBehalfOf returns a context that marks requests as forwarded for client. Without it, a request
// is the broker's own.
func OnBehalfOf(ctx context.Context, client ForwardedPrincipal) context.Context {
	return context.WithValue(ctx, forwardedPrincipalKey{}, client)
}

// address returns the client's IP address in the Envelope encoding.
func (c ForwardedPrincipal) address() []byte {
	ip, err := netip.ParseAddr(c.Host)
	if err != nil {
		return []byte{127, 0, 0, 1} // In-memory test connections have no IP address.
	}
	return ip.AsSlice()
}

// encodePrincipal encodes a principal for an Envelope as Apache Kafka does: version 0, type, name
// and the tokenAuthenticated flag.
func encodePrincipal(principal string, byToken bool) []byte {
	kind, name, _ := strings.Cut(principal, ":")
	b := protocol.AppendCompactString([]byte{0, 0}, kind)
	// The two zero bytes are the tokenAuthenticated flag and the number of tagged fields.
	b = append(protocol.AppendCompactString(b, name), 0, 0)
	if byToken {
		b[len(b)-2] = 1
	}
	return b
}

// ParsePrincipal decodes an Envelope's principal, such as "User:alice", and reports whether it
// authenticated with a delegation token. ok is false if b is malformed.
func ParsePrincipal(b []byte) (principal string, byToken, ok bool) {
	if len(b) < 2 || b[0] != 0 || b[1] != 0 {
		return "", false, false
	}
	r := protocol.NewFieldReader(b[2:])
	kind := r.CompactString()
	name := r.CompactString()
	byToken = r.Int8() != 0
	r.SkipTags()
	return kind + ":" + name, byToken, r.CheckFullyRead() == nil && kind != ""
}
