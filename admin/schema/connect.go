package schema

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"minikafka/internal/kclient"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/spec/registryspec"
)

// The client properties for an external registry, with the names that Confluent's serializers use. The
// credentials can also have PropertyPrefix. TLS is configured by the ssl.* properties with PropertyPrefix.
const (
	PropertyPrefix            = "schema.registry."
	URLProperty               = PropertyPrefix + "url"
	UserInfoProperty          = "basic.auth.user.info"          // USER:PASSWORD.
	TokenProperty             = "bearer.auth.token"             //nolint:gosec // This is the name of a property.
	CredentialsSourceProperty = "basic.auth.credentials.source" //nolint:gosec // This is the name of a property.
	// InheritSASL is the CredentialsSourceProperty that selects the Kafka connection's login.
	InheritSASL = "SASL_INHERIT"
)

// BuiltIn returns a Client for a cluster's built-in registry. Its requests travel over the Kafka connection
// and have that connection's principal. They fail with ErrNoRegistry if the cluster has no registry.
func BuiltIn(cluster kmsg.Requestor) *Client {
	c := newClient([]string{registryspec.BaseURL}, "the built-in schema registry",
		kclient.RegistryTransport{Client: cluster})
	client, _ := cluster.(*kgo.Client)
	c.isReadOnly = client != nil && properties.IsReadOnlyClient(client)
	return c
}

// New returns a Client for the registry at URLProperty. It does not use the Kafka connection's credentials
// unless InheritSASL or InheritOAuth selects them, and never its TLS settings. It sends no request.
func New(props properties.Properties) (*Client, error) {
	urls, user, err := properties.ParseURLs(props[URLProperty])
	if errors.Is(err, properties.ErrMixedCredentials) {
		return nil, errors.New("the schema registry URLs have different credentials; set " + UserInfoProperty)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid schema registry URL: %w", err)
	}
	auth, err := credentials(props, user)
	if err != nil {
		return nil, err
	}
	transport, err := props.HTTPTransport(PropertyPrefix, maxConcurrentRequests)
	if err != nil {
		return nil, err
	}
	paced := &pacer{RoundTripper: transport}
	var authorized http.RoundTripper = paced
	if len(auth) == 0 {
		if authorized, err = withBearer(props, paced); err != nil {
			return nil, err
		}
	}
	c := newClient(urls, "the schema registry at "+strings.Join(urls, ","), authorized, auth...)
	c.isReadOnly, c.pacer = props.IsReadOnly(), paced
	return c, nil
}

// IsProperty reports whether a client property configures the registry.
func IsProperty(name string) bool {
	return strings.HasPrefix(name, PropertyPrefix) || strings.HasPrefix(name, "basic.auth.") ||
		strings.HasPrefix(name, "bearer.auth.")
}

// credentials returns the option for basic authentication, if any. user is from a URL and may be nil.
func credentials(props properties.Properties, user *url.Userinfo) ([]sr.ClientOpt, error) {
	property := func(name string) string { return cmp.Or(props[name], props[PropertyPrefix+name]) }
	userInfo, source := property(UserInfoProperty), property(CredentialsSourceProperty)
	name, password, ok := strings.Cut(userInfo, ":")
	// As in Confluent's clients, a source property selects the login, and the other login's properties are unused.
	selectsPassword := source == "USER_INFO" || source == InheritSASL
	selectsOAuth := slices.Contains([]string{OAuthBearer, InheritOAuth},
		strings.ToUpper(registryProperty(props, BearerSourceProperty)))
	switch {
	case !slices.Contains([]string{"", "URL", "USER_INFO", InheritSASL}, source):
		return nil, fmt.Errorf("invalid %s %q: must be URL, USER_INFO or %s",
			CredentialsSourceProperty, source, InheritSASL)
	case user != nil:
		name = user.Username()
		password, _ = user.Password()
	case userInfo != "" && property(TokenProperty) != "":
		return nil, fmt.Errorf("set only one of %s and %s", UserInfoProperty, TokenProperty)
	case property(TokenProperty) != "", selectsOAuth && !selectsPassword:
		return nil, nil
	case source == InheritSASL:
		name, password, ok = props.PasswordLogin()
		if !ok {
			return nil, fmt.Errorf("%s is %s, but the Kafka connection has no password", CredentialsSourceProperty,
				source)
		}
	case userInfo == "":
		return nil, nil
	case !ok:
		return nil, fmt.Errorf("invalid %s: must be USER:PASSWORD", UserInfoProperty)
	}
	return []sr.ClientOpt{sr.BasicAuth(name, password)}, nil
}
