package security

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/textfile"
)

// JWKSFetcher downloads the key set at address and must enforce its own timeout. For HTTPS, trust
// holds the same ssl.truststore.* configs as a listener.
type JWKSFetcher func(address *url.URL, trust *config.Values) ([]byte, error)

// jwksCache caches the public keys that verify token signatures. Issuers rotate keys, so
// authentication refreshes the cache when it is stale or lacks the token's key. Stale keys stay in
// use while refreshes fail.
type jwksCache struct {
	fetch                                func() ([]byte, error)
	refreshInterval, backoff, maxBackoff time.Duration

	keys atomic.Pointer[keySet]
	// Mutex held during a refresh; a channel, so that waiters can time out.
	refreshLock chan struct{}
	// Guarded by refreshLock. No refresh starts before nextRefresh; lastErr is the result of the
	// previous attempt.
	nextRefresh time.Time
	failures    int
	lastErr     error
}

// jwksRefreshWaitTimeout is how long authentication waits for a JWKS refresh in progress before it
// uses a stale key. The wait lets the refresh remove revoked keys; the limit keeps a hung identity
// provider from blocking all clients.
const jwksRefreshWaitTimeout = time.Second

type keySet struct {
	keys      []jwk
	fetchedAt time.Time
}

func newJWKSCache(v *config.Values, read func() ([]byte, error)) *jwksCache {
	return &jwksCache{
		fetch:           read,
		refreshLock:     make(chan struct{}, 1),
		refreshInterval: config.Get(v, config.OAuthJwksRefreshMs),
		backoff:         config.Get(v, config.OAuthJwksRetryBackoffMs),
		maxBackoff:      config.Get(v, config.OAuthJwksRetryBackoffMaxMs),
	}
}

// matchingKeys returns the usable keys with a token's key ID. An empty ID matches any key.
func (s *keySet) matchingKeys(id string) (keys []any) {
	if s == nil {
		return nil
	}
	for _, k := range s.keys {
		if k.err == nil && (id == "" || k.id == id) {
			keys = append(keys, k.key)
		}
	}
	return keys
}

// explainAbsence returns the reason why matchingKeys finds nothing.
func (s *keySet) explainAbsence(id string) error {
	if s != nil {
		for _, k := range s.keys {
			if id == "" || k.id == id {
				return fmt.Errorf("skipped JWKS key %q: %w", k.id, k.err)
			}
		}
	}
	return fmt.Errorf("no JWKS key with ID %q", id)
}

func (r *jwksCache) findKeys(id string, now time.Time) ([]any, error) {
	set := r.keys.Load()
	found := set.matchingKeys(id)
	timeout := time.Duration(math.MaxInt64) // The JWKSFetcher enforces its own timeout.
	if len(found) > 0 {
		if now.Sub(set.fetchedAt) < r.refreshInterval {
			return found, nil
		}
		timeout = jwksRefreshWaitTimeout
	}
	set, err := r.refresh(set, now, timeout)
	found = set.matchingKeys(id)
	if len(found) > 0 {
		return found, nil
	}
	if err == nil {
		err = set.explainAbsence(id)
	}
	return nil, err
}

// refresh reloads the keys unless the cache is already newer than seen. It returns seen if the wait
// for a concurrent refresh times out.
func (r *jwksCache) refresh(seen *keySet, now time.Time, timeout time.Duration) (*keySet, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case r.refreshLock <- struct{}{}:
		defer func() { <-r.refreshLock }()
	case <-timer.C:
		return seen, nil
	}
	if set := r.keys.Load(); set != seen {
		return set, nil
	}
	if now.Before(r.nextRefresh) {
		return seen, r.lastErr
	}
	keys, err := r.load()
	if err != nil {
		r.lastErr = fmt.Errorf("failed to load JWKS from %s: %w", config.OAuthJwksEndpointURL.Name(), err)
		r.nextRefresh = time.Now().Add(min(r.backoff<<min(r.failures, 20), r.maxBackoff))
		r.failures++
		return seen, r.lastErr
	}
	r.lastErr, r.failures, r.nextRefresh = nil, 0, now.Add(r.maxBackoff)
	set := &keySet{keys, now}
	r.keys.Store(set)
	return set, nil
}

// load fetches the key set. It fails unless a key is usable.
func (r *jwksCache) load() (keys []jwk, err error) {
	text, err := r.fetch()
	if err == nil {
		text, err = textfile.Decode("the key set", text)
	}
	if err != nil {
		return nil, err
	}
	var document struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(text, &document); err != nil {
		return nil, err
	}
	for _, raw := range document.Keys {
		keys = append(keys, parseJWK(raw))
	}
	if len(keys) == 0 {
		return nil, errors.New("JWKS contains no key")
	}
	if set := (&keySet{keys: keys}); set.matchingKeys("") == nil {
		return nil, fmt.Errorf("JWKS contains no public signature key: %w", set.explainAbsence(""))
	}
	return keys, nil
}
