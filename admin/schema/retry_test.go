package schema

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/sr"

	"minikafka/admin"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/testutil/testtoken"
)

// pacedClient returns a client of an external registry that respond simulates. The status 0 is a refused connection.
func pacedClient(respond func() (status int, retryAfter string)) *Client {
	p := &pacer{RoundTripper: roundTripper(func(*http.Request) (*http.Response, error) {
		time.Sleep(10 * time.Millisecond)
		status, retryAfter := respond()
		if status == 0 {
			return nil, syscall.ECONNREFUSED
		}
		return &http.Response{
			StatusCode: status, Header: http.Header{"Retry-After": {retryAfter}},
			Body: io.NopCloser(strings.NewReader(`{"schema":"\"long\""}`)),
		}, nil
	})}
	c := newClient([]string{"http://registry"}, "the registry", p)
	c.pacer = p
	return c
}

// The tests of this file measure the simulated time of package synctest.
func TestRetriesFollowStatusAndRetryAfter(t *testing.T) {
	for _, c := range []struct {
		method, retryAfter string
		status, requests   int
		minTime, maxTime   time.Duration
	}{
		{status: 0, requests: 1}, {status: 401, requests: 1}, {status: 404, requests: 1}, {status: 501, requests: 1},
		{status: 408, requests: 4, minTime: 3500 * time.Millisecond, maxTime: 7 * time.Second},
		{status: 502, requests: 4, minTime: 3500 * time.Millisecond, maxTime: 7 * time.Second},
		{status: 429, requests: 4, minTime: 4 * time.Second, maxTime: 7 * time.Second},
		{status: 503, retryAfter: "30", requests: 4, minTime: 90 * time.Second, maxTime: 90 * time.Second},
		{
			status: 429, retryAfter: "Sat, 01 Jan 2000 00:01:00 GMT", requests: 4,
			minTime: time.Minute, maxTime: 66 * time.Second,
		},
		{status: 429, retryAfter: "3600", requests: 1},
		{method: http.MethodDelete, status: 504, requests: 1},
		{method: http.MethodDelete, status: 429, requests: 4, minTime: 4 * time.Second, maxTime: 7 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			requests, notices, start := 0, 0, time.Now()
			client := pacedClient(func() (int, string) { requests++; return c.status, c.retryAfter }).
				WithNotices(func(string) { notices++ })
			require.Error(t, client.send(t.Context(), request{method: c.method, path: []string{"subjects"}}, nil))
			require.Equal(t, c.requests, requests, c)
			require.Equal(t, requests > 1, notices > 0, c)
			require.WithinRange(t, time.Now(), start.Add(c.minTime), start.Add(c.maxTime+200*time.Millisecond), c)
		})
	}
}

func TestManyReadsAdaptToRateLimit(t *testing.T) {
	const reads = 3 * 301
	for _, perSecond := range []int{5, 25, 75} {
		for _, retryAfter := range []string{"", "1"} {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				used, rejected, start := map[int64]int{}, 0, time.Now()
				client := pacedClient(func() (int, string) {
					mu.Lock()
					defer mu.Unlock()
					if used[time.Now().Unix()]++; used[time.Now().Unix()] > perSecond {
						rejected++
						return http.StatusTooManyRequests, retryAfter
					}
					return http.StatusOK, ""
				})
				require.NoError(t, ForEachRequest(t.Context(), reads, func(ctx context.Context, _ int) error {
					return client.send(ctx, request{path: []string{"subjects"}}, nil)
				}))
				require.Less(t, rejected, reads/5, perSecond)
				require.Less(t, time.Since(start).Seconds(), 2.5*reads/float64(perSecond), perSecond)
			})
		}
	}
}

func TestDecoderOutlastsRejectionOfLookup(t *testing.T) {
	for status, retryAfter := range map[int]string{http.StatusTooManyRequests: "30", http.StatusBadGateway: ""} {
		synctest.Test(t, func(t *testing.T) {
			hasRejected := false
			d := &Decoder{Registry: pacedClient(func() (int, string) {
				if !hasRejected {
					hasRejected = true
					return status, retryAfter
				}
				return http.StatusOK, ""
			})}
			require.NoError(t, d.fetch(t.Context(), &schemaKey{id: 1}).err)
		})
	}
}

func TestBearerPropertiesSetTokenAndHeaders(t *testing.T) {
	issuer := testtoken.Start(t, time.Hour)
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, "[%q,%q,%q]", r.Header.Get("Authorization"), r.Header.Get("target-sr-cluster"),
			r.Header.Get("Confluent-Identity-Pool-Id"))
	}))
	defer registry.Close()
	headers := func(pairs ...string) (string, error) {
		props := properties.Properties{
			URLProperty: registry.URL, properties.TokenEndpointProperty: issuer.URL,
			"sasl.jaas.config": `M required clientId=alice clientSecret="` + testtoken.Secret +
				`" scope=kafka extension_identityPoolId=inherited;`,
		}
		props.SetPairs(pairs)
		var got []string
		c, err := New(props)
		if err == nil {
			err = c.send(t.Context(), request{path: []string{"subjects"}}, &got)
		}
		text := strings.Join(got, ",")
		for _, grant := range issuer.Grants() {
			text = strings.ReplaceAll(text, grant.Token, "<"+grant.Form.Get("scope")+">")
		}
		return text, err
	}
	const inherit, cluster = BearerSourceProperty + "=" + InheritOAuth, LogicalClusterProperty + "=lsrc"
	own := []string{
		BearerSourceProperty + "=OAUTHBEARER", TokenEndpointProperty + "=" + issuer.URL, ClientIDProperty + "=alice",
	}
	const password = UserInfoProperty + "=a:b"
	for want, pairs := range map[string][]string{
		"Bearer <kafka>,,inherited": {inherit, password},
		"Bearer <kafka>,,own": {
			inherit, properties.TokenCommandProperty + "=echo other", ClientIDProperty + "=alice",
			IdentityPoolProperty + "=own",
		},
		",,":                            nil,
		"Bearer static,lsrc,pool":       {TokenProperty + "=static", cluster, IdentityPoolProperty + "=pool"},
		"Bearer <kafka>,lsrc,inherited": {inherit, cluster},
		"Bearer <registry>,,pool":       {inherit, ScopeProperty + "=registry", IdentityPoolProperty + "=pool"},
		"Bearer <>,,":                   append(own, PropertyPrefix+ClientSecretProperty+"="+testtoken.Secret),
	} {
		got, err := headers(pairs...)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for want, pairs := range map[string][]string{
		ClientSecretProperty + " is not set": own,
		`"CUSTOM"`:                           {BearerSourceProperty + "=CUSTOM"},
		"set only one":                       {TokenProperty + "=static", password},
	} {
		_, err := headers(pairs...)
		require.ErrorContains(t, err, want)
	}
	for _, other := range []string{
		TokenEndpointProperty + "=" + issuer.URL, BearerSourceProperty + "=CUSTOM",
		inherit + " " + CredentialsSourceProperty + "=USER_INFO",
	} {
		got, err := headers(append(strings.Fields(other), password)...)
		require.NoError(t, err, other)
		require.Equal(t, "Basic YTpi,,", got, other)
	}
	_, err := headers(append(own, ClientSecretProperty+"=hunter2")...)
	require.ErrorIs(t, err, ErrDenied)
	require.NotErrorIs(t, err, admin.ErrUnavailable)
	require.NotContains(t, err.Error(), "hunter2")

	overloaded := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer overloaded.Close()
	_, err = headers(inherit, TokenEndpointProperty+"="+overloaded.URL)
	require.ErrorIs(t, err, admin.ErrUnavailable)
	require.NotErrorIs(t, err, ErrDenied)
}

func TestRejectionDoesNotQuoteToken(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, fmt.Sprintf(`{"message":"invalid: %s"}`, r.Header.Get("Authorization")), status)
		}))
		t.Cleanup(registry.Close)
		c, err := New(properties.Properties{URLProperty: registry.URL, TokenProperty: "hunter2"})
		require.NoError(t, err)
		require.ErrorContains(t, c.send(t.Context(), request{path: []string{"subjects"}}, nil), "Bearer [hidden]")
	}
}

func TestLostSubjectIsNotRetried(t *testing.T) {
	lost := &sr.ResponseError{StatusCode: http.StatusInternalServerError, ErrorCode: sr.ErrStoreError.Code}
	r := request{path: []string{"subjects", "gone", "versions"}}
	require.False(t, r.isRetriable(lost))
	r.method = http.MethodPost
	require.True(t, r.isRetriable(lost))
}

func TestDecoderDoesNotMultiplyRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Decoder{Registry: pacedClient(func() (int, string) { return http.StatusTooManyRequests, "100" })}
		entry := d.lookup(t.Context(), &schemaKey{id: 1})
		require.ErrorIs(t, entry.err, admin.ErrUnavailable)
		require.Less(t, time.Until(entry.expires), 100*time.Second)
	})
}
