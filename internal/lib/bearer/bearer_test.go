package bearer

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtoken"
)

func TestCachedRenewsAtHalfLifeAndOutlastsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetches, outage := 0, error(nil)
		get := func(after time.Duration) (int, error) {
			time.Sleep(after)
			return Cached(t.Context(), &fetches, func(context.Context) (int, time.Time, error) {
				fetches++
				return fetches, time.Now().Add(time.Hour), outage
			})
		}
		expect := func(after time.Duration, value, wantFetches int) {
			t.Helper()
			got, err := get(after)
			require.NoError(t, err)
			require.Equal(t, []int{value, wantFetches}, []int{got, fetches})
		}
		expect(0, 1, 1)
		expect(29*time.Minute, 1, 1)
		expect(time.Minute, 2, 2)
		outage = errors.New("down")
		expect(30*time.Minute, 2, 3)
		expect(0, 2, 3)
		_, err := get(30 * time.Minute)
		require.ErrorIs(t, err, outage, "an expired token must not be returned")
		outage = nil
		expect(failureBackoff, 5, 5)
	})
}

func TestCachedDoesNotWaitForHangingRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetches, respond := 0, make(chan struct{})
		get := func() (int, error) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*maxRenewalWait)
			defer cancel()
			return Cached(ctx, &fetches, func(context.Context) (int, time.Time, error) {
				if fetches++; fetches > 1 {
					<-respond
				}
				return fetches, time.Now().Add(time.Hour), nil
			})
		}
		for range 2 {
			got, err := get()
			require.NoError(t, err)
			require.Equal(t, 1, got)
			time.Sleep(45 * time.Minute)
		}
		_, err := get()
		require.ErrorIs(t, err, context.DeadlineExceeded, "an expired token must not be returned")
		close(respond)
		got, err := get()
		require.NoError(t, err)
		require.Equal(t, 2, got)
	})
}

func TestClientRequestsOneTokenAsKafkaClientsDo(t *testing.T) {
	issuer := testtoken.Start(t, time.Hour)
	c := Client{Endpoint: issuer.URL, ID: testtoken.ClientID, Secret: testtoken.Secret, Scope: "a b", Audience: "k"}
	for range 3 {
		token, err := c.Token(t.Context())
		require.NoError(t, err)
		require.Equal(t, issuer.Grants()[0].Token, token)
		require.WithinDuration(t, issuer.Grants()[0].Expiry, Expiry(token), 2*time.Millisecond)
	}
	require.Len(t, issuer.Grants(), 1)
	require.Equal(t, "audience=k&grant_type=client_credentials&scope=a+b", issuer.Grants()[0].Form.Encode())

	c.EscapesHeader = true
	_, err := c.Token(t.Context())
	require.ErrorContains(t, err, "status 401")
}

func TestClientRetriesOnlyOverloadedEndpoint(t *testing.T) {
	issuer := testtoken.Start(t, time.Hour)
	for status, wantRequests := range map[int]int32{
		http.StatusServiceUnavailable: 3, http.StatusTooManyRequests: 3, http.StatusUnauthorized: 1,
	} {
		var requests atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) <= 2 {
				w.WriteHeader(status)
				return
			}
			issuer.ServeHTTP(w, r)
		}))
		_, _, err := Client{Endpoint: server.URL, ID: testtoken.ClientID, Secret: testtoken.Secret}.fetch(t.Context())
		server.Close()
		require.Equal(t, status == http.StatusUnauthorized, err != nil, "status %d: %v", status, err)
		require.Equal(t, wantRequests, requests.Load(), status)
	}
}

func TestClientErrorsHoldNoSecrets(t *testing.T) {
	issuer := testtoken.Start(t, time.Hour)
	_, err := Client{Endpoint: issuer.URL + "?key=hunter2", ID: "alice", Secret: "hunter2"}.Token(t.Context())
	require.ErrorIs(t, err, ErrNoToken)
	require.EqualError(t, err, "failed to get a token from "+issuer.URL+": status 401 invalid_client wrong secret "+
		"[hidden] in Basic [hidden]; check the client ID, the client secret and the scope")

	for path, want := range map[string]string{
		"/redirect": "status 307", "/page": "cannot parse json", "/error": "status 500; try again",
		"/spaces": "invalid characters",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/redirect":
				http.Redirect(w, r, issuer.URL, http.StatusTemporaryRedirect)
			case "/error":
				http.Error(w, "private", http.StatusInternalServerError)
			case "/spaces":
				_, _ = w.Write([]byte(`{"access_token":"private\u0001"}`))
			default:
				_, _ = w.Write([]byte("<p>private"))
			}
		}))
		c := Client{Endpoint: server.URL + path, ID: testtoken.ClientID, Secret: testtoken.Secret}
		_, err := c.Token(t.Context())
		server.Close()
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "private")
		require.Equal(t, path == "/error", errors.Is(err, ErrUnavailable), path)
	}
	require.Empty(t, issuer.Grants())
}

func TestOnlyRemoteRejectsServicesOfThisHost(t *testing.T) {
	var isReached atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { isReached.Store(true) }))
	defer server.Close()
	_, err := Client{Endpoint: server.URL, ID: "id", Secret: "secret", OnlyRemote: true}.Token(t.Context())
	require.ErrorContains(t, err, "loopback or link-local")
	require.False(t, isReached.Load())

	// rejectLocal only parses the address.
	for _, address := range []string{"[::1]:1", "[::ffff:127.0.0.2]:1", "0.0.0.0:1", "169.254.1.1:1", "[fe80::1]:1"} {
		require.Error(t, rejectLocal("tcp", address, nil), address)
	}
	for _, address := range []string{"10.0.0.1:1", "192.0.2.1:1", "[2001:db8::1]:1"} {
		require.NoError(t, rejectLocal("tcp", address, nil), address)
	}
}
