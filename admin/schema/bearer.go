package schema

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"minikafka/internal/kclient/properties"
)

// The client properties for a bearer token, in addition to TokenProperty.
//
//nolint:gosec // These are the names of properties.
const (
	BearerSourceProperty   = "bearer.auth.credentials.source"
	TokenEndpointProperty  = "bearer.auth.issuer.endpoint.url"
	ClientIDProperty       = "bearer.auth.client.id"
	ClientSecretProperty   = "bearer.auth.client.secret"
	ScopeProperty          = "bearer.auth.scope"
	LogicalClusterProperty = "bearer.auth.logical.cluster"
	IdentityPoolProperty   = "bearer.auth.identity.pool.id"
)

// The values of BearerSourceProperty.
const (
	StaticToken = "STATIC_TOKEN"
	OAuthBearer = "OAUTHBEARER"
	// InheritOAuth selects the Kafka connection's OAuth settings, which the properties bearer.auth.* override.
	InheritOAuth = "SASL_OAUTHBEARER_INHERIT"
)

// registryProperty returns a property that can also have PropertyPrefix.
func registryProperty(props properties.Properties, name string) string {
	return strings.TrimSpace(cmp.Or(props[name], props[PropertyPrefix+name]))
}

// bearerSource returns BearerSourceProperty or the source that the other properties imply, or "" if there is none.
func bearerSource(props properties.Properties) string {
	switch source := registryProperty(props, BearerSourceProperty); {
	case source != "":
		return strings.ToUpper(source)
	case registryProperty(props, TokenProperty) != "":
		return StaticToken
	case registryProperty(props, TokenEndpointProperty) != "":
		return OAuthBearer
	}
	return ""
}

// bearerTransport adds a current token, and Confluent Cloud's headers, to each request.
type bearerTransport struct {
	http.RoundTripper
	token         func(context.Context) (string, error)
	cluster, pool string
}

// withBearer returns next with the login that the properties bearer.auth.* select, if any.
func withBearer(props properties.Properties, next http.RoundTripper) (http.RoundTripper, error) {
	t := bearerTransport{
		RoundTripper: next,
		cluster:      registryProperty(props, LogicalClusterProperty),
		pool:         registryProperty(props, IdentityPoolProperty),
	}
	switch source := bearerSource(props); source {
	case "":
		return next, nil
	case StaticToken:
		token := registryProperty(props, TokenProperty)
		if token == "" {
			return nil, fmt.Errorf("%s %s needs %s", BearerSourceProperty, source, TokenProperty)
		}
		t.token = func(context.Context) (string, error) { return token, nil }
	case OAuthBearer, InheritOAuth:
		login, err := oauthLogin(props, source)
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", BearerSourceProperty, source, err)
		}
		t.token, t.pool = login.Token, cmp.Or(t.pool, login.Extensions["identityPoolId"])
	default:
		return nil, fmt.Errorf("unsupported %s %q: must be %s, %s or %s",
			BearerSourceProperty, source, StaticToken, OAuthBearer, InheritOAuth)
	}
	return t, nil
}

// oauthLogin translates the properties bearer.auth.* to those of a Kafka client.
func oauthLogin(props properties.Properties, source string) (properties.OAuth, error) {
	client, own, ssl := props.Canonical(), properties.Properties{}, properties.Properties{}
	if source == OAuthBearer {
		client = properties.Properties{"https.ca.location": props["https.ca.location"]}
		for name, value := range props { // As in Confluent's client, they apply to the token endpoint too.
			if strings.HasPrefix(name, PropertyPrefix+"ssl.") {
				ssl[strings.TrimPrefix(name, PropertyPrefix)] = value
			}
		}
	}
	for _, names := range [][2]string{
		{TokenEndpointProperty, properties.TokenEndpointProperty}, {ClientIDProperty, properties.ClientIDProperty},
		{ClientSecretProperty, properties.ClientSecretProperty}, {ScopeProperty, properties.ScopeProperty},
	} {
		if value := registryProperty(props, names[0]); value != "" {
			own[names[1]] = value
		} else if source == OAuthBearer && names[0] != ScopeProperty {
			return properties.OAuth{}, fmt.Errorf("%s is not set", names[0])
		}
	}
	client.Override(own) // A client ID also replaces an inherited token command.
	return client.OAuth(ssl)
}

func (t bearerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	token, err := t.token(req.Context())
	if err != nil {
		return nil, err // The body is in memory, so it needs no Close.
	}
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+token)
	for name, value := range map[string]string{"target-sr-cluster": t.cluster, "Confluent-Identity-Pool-Id": t.pool} {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
	resp, err := t.RoundTripper.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusUnauthorized && resp.StatusCode != http.StatusForbidden {
		return resp, err
	}
	// JWT libraries quote the token that they reject, and errors quote the response.
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes)) // The status alone suffices.
	_ = resp.Body.Close()
	resp.Body = io.NopCloser(strings.NewReader(strings.ReplaceAll(string(body), token, "[hidden]")))
	return resp, nil
}
