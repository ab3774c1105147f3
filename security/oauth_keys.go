package security

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"minikafka/config"
)

// Fetch reads what is at an address, or gives up in time. Trust, if it has to do with TLS, is configured as for a listener (ssl.truststore.location …).
type Fetch func(address *url.URL, trust *config.Values) ([]byte, error)

// keyRing has the public keys by which tokens are signed. They are read when somebody logs in, and they are old or lack the token's:
// the issuer of tokens changes keys now and then. While they cannot be read, the old ones do.
type keyRing struct {
	read                   func() ([]byte, error)
	lasts, pause, maxPause time.Duration

	keys    atomic.Pointer[keySet]
	reading chan struct{} // a lock: whoever reads the keys has an element in it
	// Under reading: not before notBefore the keys are read again, as the last try was a moment ago. failure is what came of it.
	notBefore time.Time
	failures  int
	failure   error
}

// oldKeysAfter is how long a login waits for new keys, where an old one would do. A key that was taken back must not get in while
// somebody reads the new ones, and a provider that hangs must not keep everybody out.
const oldKeysAfter = time.Second

type keySet struct {
	keys []jose.JSONWebKey
	at   time.Time
}

func newKeyRing(v *config.Values, read func() ([]byte, error)) *keyRing {
	return &keyRing{read: read, reading: make(chan struct{}, 1), lasts: config.Get(v, config.OAuthJwksRefreshMs),
		pause: config.Get(v, config.OAuthJwksRetryBackoffMs), maxPause: config.Get(v, config.OAuthJwksRetryBackoffMaxMs)}
}

// matching are the keys that a token with this header may be signed by. A token need not name its key.
func (s *keySet) matching(id, algorithm string) (keys []any) {
	if s == nil {
		return nil
	}
	for i := range s.keys {
		if k := &s.keys[i]; (id == "" || k.KeyID == id) && (k.Algorithm == "" || k.Algorithm == algorithm) {
			keys = append(keys, k.Key)
		}
	}
	return keys
}

func (r *keyRing) find(id, algorithm string, now time.Time) ([]any, error) {
	set := r.keys.Load()
	found := set.matching(id, algorithm)
	patience := time.Duration(math.MaxInt64) // Fetch has a timeout of its own
	if len(found) > 0 {
		if now.Sub(set.at) < r.lasts {
			return found, nil
		}
		patience = oldKeysAfter
	}
	set, err := r.renew(set, now, patience)
	if found = set.matching(id, algorithm); len(found) > 0 {
		return found, nil
	}
	if err == nil {
		err = fmt.Errorf("there is no key with id %q for %s", id, algorithm)
	}
	return nil, err
}

// renew reads the keys, unless newer ones than seen are there. A caller that cannot wait for another's reading gets seen back.
func (r *keyRing) renew(seen *keySet, now time.Time, patience time.Duration) (*keySet, error) {
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case r.reading <- struct{}{}:
		defer func() { <-r.reading }()
	case <-timer.C:
		return seen, nil
	}
	if set := r.keys.Load(); set != seen {
		return set, nil
	}
	if now.Before(r.notBefore) {
		return seen, r.failure
	}
	keys, err := r.load()
	if err != nil {
		r.failure = fmt.Errorf("the keys of %s cannot be read: %w", config.OAuthJwksEndpointURL.Name(), err)
		r.notBefore = time.Now().Add(min(r.pause<<min(r.failures, 20), r.maxPause))
		r.failures++
		return seen, r.failure
	}
	r.failure, r.failures, r.notBefore = nil, 0, now.Add(r.maxPause)
	set := &keySet{keys, now}
	r.keys.Store(set)
	return set, nil
}

// load leaves out keys of other kinds and purposes.
func (r *keyRing) load() (keys []jose.JSONWebKey, err error) {
	text, err := r.read()
	if err != nil {
		return nil, err
	}
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, err
	}
	for _, raw := range set.Keys {
		var k jose.JSONWebKey
		if err := json.Unmarshal(raw, &k); err == nil && k.IsPublic() && (k.Use == "" || k.Use == "sig") {
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("there is no public key for signatures in it")
	}
	return keys, nil
}
