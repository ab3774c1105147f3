// Package bearer obtains OAuth 2 access tokens, and renews short-lived credentials before they expire.
// No error of this package contains a token or a client secret.
package bearer

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
)

const (
	// defaultLifetime is assumed for credentials that state none. It is short, because a program such as gcloud
	// prints a token from its own cache, which may be about to expire.
	defaultLifetime = 2 * time.Minute
	// failureBackoff is the time for which a failure is reused, so that a client's retries do not reach the issuer.
	failureBackoff = time.Second
	// maxRenewalWait is the time for which a renewal delays a caller that can still use the previous credentials.
	maxRenewalWait = time.Second
	// maxIdleTime is the time after which unused credentials, such as those of a rotated secret, may be dropped.
	maxIdleTime = 24 * time.Hour
)

// ErrNoToken starts the errors of obtaining a token. They do not wrap a network error, which a caller would
// attribute to the server that the token is for.
var ErrNoToken = errors.New("failed to get a token")

// ErrUnavailable is the ErrNoToken of a token endpoint that is unreachable or overloaded, so that a retry can succeed.
var ErrUnavailable = fmt.Errorf("%w", ErrNoToken)

// cache is shared by the process, because one command creates many Kafka clients from the same settings. Issuers
// limit and bill tokens, and a vendor's program takes seconds to print one.
//
//nolint:gochecknoglobals // See above.
var cache struct {
	sync.Mutex
	entries map[any]*entry
}

type entry struct {
	usedAt time.Time // Guarded by cache.
	group  singleflight.Group
	latest atomic.Pointer[credentials] // Nil until a fetch succeeds.

	// Only the one running call of group uses these fields.
	err     error // The error of the latest fetch.
	renewAt time.Time
}

type credentials struct {
	value  any
	expiry time.Time
}

// Cached returns the result of fetch, and reuses it for the first half of its lifetime. If a renewal fails or
// hangs, it returns the previous result until that expires. key must be comparable, and hold everything on which the
// result depends. fetch returns a zero expiry if that is unknown. It must bound its own duration, because it is not
// canceled with ctx: other callers may be waiting for it.
func Cached[T any](
	ctx context.Context, key any, fetch func(context.Context) (_ T, expiry time.Time, _ error),
) (value T, _ error) {
	e := findEntry(key)
	done := e.group.DoChan("", func() (any, error) {
		return e.get(func() (any, time.Time, error) { return fetch(context.WithoutCancel(ctx)) })
	})
	for timeout := time.After(maxRenewalWait); ; {
		select {
		case result := <-done:
			value, _ = result.Val.(T)
			return value, result.Err
		case <-timeout:
			if previous, ok := e.unexpired().(T); ok {
				return previous, nil
			}
		case <-ctx.Done():
			return value, ctx.Err()
		}
	}
}

func findEntry(key any) *entry {
	cache.Lock()
	defer cache.Unlock()
	e := cache.entries[key]
	if e == nil {
		if cache.entries == nil {
			cache.entries = map[any]*entry{}
		}
		maps.DeleteFunc(cache.entries, func(_ any, e *entry) bool { return time.Since(e.usedAt) > maxIdleTime })
		e = new(entry)
		cache.entries[key] = e
	}
	e.usedAt = time.Now()
	return e
}

func (e *entry) get(fetch func() (any, time.Time, error)) (any, error) {
	if !wallClock().Before(e.renewAt) {
		value, expiry, err := fetch()
		now := wallClock()
		e.err, e.renewAt = err, now.Add(failureBackoff)
		if err == nil {
			if !expiry.After(now) { // It is unknown, or this host's clock is ahead of the issuer's.
				expiry = now.Add(defaultLifetime)
			}
			e.latest.Store(&credentials{value, expiry})
			e.renewAt = now.Add(expiry.Sub(now) / 2)
		}
	}
	if e.err != nil && e.unexpired() == nil {
		return nil, e.err
	}
	return e.latest.Load().value, nil
}

// unexpired returns the latest credentials, or nil if there are none or they have expired.
func (e *entry) unexpired() any {
	if c := e.latest.Load(); c != nil && wallClock().Before(c.expiry) {
		return c.value
	}
	return nil
}

// wallClock returns the time without its monotonic reading, which stops while a laptop sleeps.
func wallClock() time.Time { return time.Now().Round(0) }

// Expiry returns the exp claim of a JWT without verifying it, or the zero time for any other token.
func Expiry(token string) time.Time {
	_, rest, _ := strings.Cut(token, ".")
	payload, _, _ := strings.Cut(rest, ".")
	var claims struct {
		Expiry float64 `json:"exp"`
	}
	text, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(payload, "="))
	if err != nil || json.Unmarshal(text, &claims) != nil || claims.Expiry <= 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(claims.Expiry * 1000))
}

// IsToken reports whether text can be one token. It rejects JSON, a quoted token and a sentence.
func IsToken(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' })
}
