package properties

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"minikafka/internal/lib/bearer"
	"minikafka/internal/lib/certs"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/textfile"
	"minikafka/internal/lib/vfs"
)

// The Java client's properties for the client credentials grant.
//
//nolint:gosec // These are the names of properties.
const (
	TokenEndpointProperty = "sasl.oauthbearer.token.endpoint.url"
	ClientIDProperty      = "sasl.oauthbearer.client.credentials.client.id"
	ClientSecretProperty  = "sasl.oauthbearer.client.credentials.client.secret"
	ScopeProperty         = "sasl.oauthbearer.scope"
)

const loginHandlerProperty = "sasl.login.callback.handler.class"

// OAuth is a login with a bearer token.
type OAuth struct {
	// Token returns a current token. It is safe for concurrent use.
	Token      func(context.Context) (string, error)
	Extensions map[string]string // The SASL extensions (KIP-342).
	client     *bearer.Client    // Nil unless Token uses the client credentials grant.
}

// OAuth returns the login that the properties of Java, Strimzi or librdkafka, or TokenCommandProperty, describe.
// It recognizes their options and never loads a class. It contacts no server. ssl, which may be nil, holds the
// default ssl.* properties for the token endpoint; those of p apply only to the brokers.
func (p Properties) OAuth(ssl Properties) (login OAuth, err error) {
	p = p.Canonical()
	options, err := p.jaasOptions()
	if err != nil {
		return login, err
	}
	if login.Extensions, err = p.extensions(options); err != nil {
		return login, err
	}
	endpoint := cmp.Or(p[TokenEndpointProperty], options["oauth.token.endpoint.uri"])
	file := options["oauth.access.token.location"]
	if u, err := url.Parse(endpoint); err == nil && u.Scheme == "file" {
		file = vfs.FromURLPath(cmp.Or(u.Path, u.Opaque))
	}
	switch token := options["oauth.access.token"]; {
	case p[TokenCommandProperty] != "":
		login.Token = tokenCommand(p[TokenCommandProperty]).token
	case file != "":
		login.Token = func(context.Context) (string, error) { return readToken(file) }
	case token != "":
		login.Token = func(context.Context) (string, error) { return token, nil }
	default:
		client, err := p.oauthClient(endpoint, options)
		if err != nil {
			return login, err
		}
		if client.TLS, err = p.endpointTLS(ssl, options); err != nil {
			return login, fmt.Errorf("invalid TLS settings for the token endpoint: %w", err)
		}
		login.client, login.Token = &client, client.Token
	}
	return login, nil
}

// readToken reads the file for each login, because another process renews it.
func readToken(file string) (string, error) {
	text, err := textfile.ReadFile(file, textfile.MaxConfigBytes)
	token := strings.TrimSpace(string(text))
	if err == nil && !bearer.IsToken(token) {
		err = fmt.Errorf("%s must contain only the token", file)
	}
	if err != nil {
		return "", fmt.Errorf("%w: %s", bearer.ErrNoToken, err.Error())
	}
	return token, nil
}

// extensions returns the SASL extensions in the forms of Java, Strimzi and librdkafka.
func (p Properties) extensions(options map[string]string) (map[string]string, error) {
	extensions := map[string]string{}
	for option, value := range options {
		for _, prefix := range []string{"extension_", "oauth.sasl.extension."} {
			if name, ok := strings.CutPrefix(option, prefix); ok {
				extensions[name] = value
			}
		}
	}
	// A backslash protects a comma, as in a list of identity pools.
	list := strings.ReplaceAll(p["sasl.oauthbearer.extensions"], `\,`, "\x00")
	for pair := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(strings.ReplaceAll(pair, "\x00", ","), "=")
		if !ok {
			return nil, errors.New("invalid sasl.oauthbearer.extensions: must be NAME=VALUE[,NAME=VALUE…]")
		}
		extensions[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return extensions, nil
}

// oauthClient returns the settings of the client credentials grant. As in Java, a property overrides a JAAS option.
func (p Properties) oauthClient(endpoint string, options map[string]string) (c bearer.Client, err error) {
	if strings.HasPrefix(endpoint, "localhost:") { // librdkafka accepts that, and Google documents it.
		endpoint = "http://" + endpoint
	}
	c = bearer.Client{
		Endpoint:      endpoint,
		ID:            cmp.Or(p[ClientIDProperty], options["clientId"], options["oauth.client.id"]),
		Secret:        cmp.Or(p[ClientSecretProperty], options["clientSecret"], options["oauth.client.secret"]),
		Scope:         cmp.Or(p[ScopeProperty], options["scope"], options["oauth.scope"]),
		Audience:      options["oauth.audience"],
		EscapesHeader: strings.EqualFold(p["sasl.oauthbearer.header.urlencode"], "true"),
	}
	if setting := p.otherGrant(options, c.Endpoint != ""); setting != "" {
		return c, unsupportedf("%s is not supported; log in with a client ID and secret, or set %s in a profile to a "+
			"command that prints a token", setting, TokenCommandProperty)
	}
	for _, required := range [][2]string{
		{c.Endpoint, TokenEndpointProperty},
		{c.ID, ClientIDProperty + ", or clientId in sasl.jaas.config"},
		{c.Secret, ClientSecretProperty + ", or clientSecret in sasl.jaas.config"},
	} {
		if required[0] == "" {
			return c, fmt.Errorf("OAUTHBEARER needs %s", required[1])
		}
	}
	return c, c.Validate()
}

// endpointTLS adds the TLS settings of Java, Strimzi and librdkafka for the token endpoint to defaults.
func (p Properties) endpointTLS(defaults Properties, options map[string]string) (certs.Client, error) {
	ssl, own := defaults.Canonical(), Properties{
		"ssl.ca.location": p["https.ca.location"], "ssl.ca.pem": p["https.ca.pem"],
	}
	for option, value := range options {
		if name := strings.TrimPrefix(option, "oauth."); strings.HasPrefix(name, "ssl.") {
			own[name] = value
		}
	}
	ssl.Override(own)
	return ssl.inlineTLS()
}

// otherGrant returns the setting that selects another way to get a token, or "". Ignoring that setting could log in
// as another principal.
func (p Properties) otherGrant(options map[string]string, hasEndpoint bool) string {
	for _, name := range []string{
		"sasl.oauthbearer.assertion.file", "sasl.oauthbearer.assertion.private.key.file",
		"sasl.oauthbearer.assertion.private.key.pem", "oauth.client.assertion", "oauth.client.assertion.location",
		"oauth.refresh.token", "oauth.refresh.token.location", "oauth.password.grant.username",
		"unsecuredLoginStringClaim_sub",
	} {
		if p[name]+options[name] != "" {
			return name
		}
	}
	for _, setting := range [][2]string{
		{"sasl.oauthbearer.grant.type", "client_credentials"},
		{"sasl.oauthbearer.metadata.authentication.type", "none"},
		{"enable.sasl.oauthbearer.unsecure.jwt", "false"},
	} {
		if value := p[setting[0]]; value != "" && !strings.EqualFold(value, setting[1]) {
			return setting[0] + "=" + humanize.Name(value)
		}
	}
	class := cmp.Or(p["sasl.oauthbearer.jwt.retriever.class"], p[loginHandlerProperty])
	isKnown := strings.HasPrefix(class, "org.apache.kafka.") || strings.HasPrefix(class, "io.strimzi.")
	if class != "" && !isKnown && !hasEndpoint {
		return "the Java class " + humanize.Name(class)
	}
	return ""
}
