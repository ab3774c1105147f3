// Package testtoken provides an OAuth token endpoint for tests.
package testtoken

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"
)

// The only credentials that an Issuer accepts. Form encoding would change Secret.
const (
	ClientID = "alice"
	Secret   = "s3cr+t/=" //nolint:gosec // It protects nothing.
)

// Issuer issues unsigned JWTs for the principal ClientID with the client credentials grant.
type Issuer struct {
	URL string // The token endpoint.

	lifetime time.Duration
	mu       sync.Mutex
	grants   []Grant
}

// Grant describes one issued token.
type Grant struct {
	Form   url.Values
	Token  string
	Expiry time.Time
}

// Start runs an Issuer until the test ends.
func Start(t testing.TB, lifetime time.Duration) *Issuer {
	i := &Issuer{lifetime: lifetime}
	server := httptest.NewServer(i)
	t.Cleanup(server.Close)
	i.URL = fmt.Sprint(server.URL, "/token/", time.Now().UnixNano()) // Clients cache tokens by URL, and ports recur.
	return i
}

// ServeHTTP responds as text/plain, which Kafka's clients accept. Its rejection repeats the secret.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	id, secret, _ := r.BasicAuth()
	if id != ClientID || secret != Secret || r.PostFormValue("grant_type") != "client_credentials" {
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = fmt.Fprintf(w, `{"error":"invalid_client","error_description":%q}`, //nolint:gosec // It is not a page.
			"wrong secret "+secret+" in "+r.Header.Get("Authorization"))
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	expiry := time.Now().Add(i.lifetime)
	if n := len(i.grants); n > 0 && expiry.Sub(i.grants[n-1].Expiry) < time.Millisecond {
		expiry = i.grants[n-1].Expiry.Add(time.Millisecond) // Only the expiry distinguishes two tokens.
	}
	i.grants = append(i.grants, Grant{r.PostForm, JWT(expiry), expiry})
	_, _ = fmt.Fprintf(w, `{"access_token":%q,"token_type":"Bearer","expires_in":%d}`,
		JWT(expiry), int(i.lifetime.Seconds()))
}

// Grants returns the tokens that have been issued, oldest first.
func (i *Issuer) Grants() []Grant {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Clone(i.grants)
}

// Properties returns the lines of a Java client's file for a SASL_PLAINTEXT listener.
func (i *Issuer) Properties() string {
	return "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n" +
		"sasl.oauthbearer.token.endpoint.url=" + i.URL + "\n" +
		"sasl.oauthbearer.client.credentials.client.id=" + ClientID + "\n" +
		"sasl.oauthbearer.client.credentials.client.secret=" + Secret + "\n"
}

// JWT returns an unsigned token for ClientID.
func JWT(expiry time.Time) string {
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"sub":%q,"exp":%.3f}`, ClientID, float64(expiry.UnixMilli())/1000)
	return encode([]byte(`{"alg":"none"}`)) + "." + encode(claims) + "."
}

// BrokerConfigs returns the configs with which a broker's listener SASL_PLAINTEXT accepts the tokens, and closes a
// connection whose token has expired.
func BrokerConfigs() []string {
	return []string{
		"sasl.enabled.mechanisms=OAUTHBEARER", "connections.max.reauth.ms=3600000",
		"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=" +
			"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required " +
			`unsecuredLoginStringClaim_sub="node" unsecuredValidatorPrincipalClaimName="sub";`,
	}
}
