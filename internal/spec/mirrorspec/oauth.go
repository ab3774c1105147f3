package mirrorspec

import (
	"context"
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"minikafka/internal/lib/bearer"
	"minikafka/internal/lib/certs"
)

const oauthBearer = "OAUTHBEARER"

// OAuth holds the settings of bearer.Client, and implements sasl.Mechanism. Tokens are never stored.
type OAuth struct {
	Endpoint      string            `json:"endpoint"`
	ClientID      string            `json:"clientId"`
	ClientSecret  string            `json:"clientSecret"`
	Scope         string            `json:"scope,omitempty"`
	Audience      string            `json:"audience,omitempty"`
	EscapesHeader bool              `json:"escapesHeader,omitempty"`
	TLS           TLS               `json:"tls,omitzero"`
	Extensions    map[string]string `json:"extensions,omitempty"` // The SASL extensions (KIP-342).
}

func (o *OAuth) client() bearer.Client {
	return bearer.Client{
		Endpoint: o.Endpoint, ID: o.ClientID, Secret: o.ClientSecret, Scope: o.Scope, Audience: o.Audience,
		EscapesHeader: o.EscapesHeader, TLS: certs.Client(o.TLS),
	}
}

// Name returns OAUTHBEARER.
func (*OAuth) Name() string { return oauthBearer }

// Authenticate starts a login to the source broker at address with a current token. The author of a mirror chooses
// both the endpoint and the source, so a token from a service of this host goes only to a source on this host.
func (o *OAuth) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	host, _, _ := net.SplitHostPort(address)
	client := o.client()
	client.OnlyRemote = !strings.EqualFold(host, "localhost") && !net.ParseIP(host).IsLoopback()
	token, err := client.Token(ctx)
	if err != nil {
		return nil, nil, err
	}
	return oauth.Auth{Token: token, Extensions: o.Extensions}.AsMechanism().Authenticate(ctx, address)
}
