package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/time/rate"

	"minikafka/internal/kclient"
)

const (
	// maxRetries and firstBackoff, which doubles with each retry, are the defaults of Confluent's clients.
	maxRetries   = 3
	firstBackoff = time.Second
	// maxPause is the longest Retry-After that is awaited. During a longer one, requests fail without being sent.
	maxPause = 2 * time.Minute
	// slowRate is the number of requests per second after the first status 429. Confluent Cloud allows 75 reads.
	slowRate = 64
	// noticeInterval is the minimum time between two notices about a wait.
	noticeInterval = 5 * time.Second
)

// errPaused reports that the caller cannot wait as long as the registry demands.
var errPaused = errors.New("it limits the rate of requests")

// noRetries is the key of a context whose caller has a usable result without the response.
type noRetries struct{}

// pacer is the transport of an external registry. It is unlimited until the registry responds with status 429.
// Then all requests pause, and resume at a rate that halves with each such pause and grows with each success.
type pacer struct {
	http.RoundTripper
	accepted atomic.Uint64 // The number of responses with another status than 429.

	mu        sync.Mutex
	limiter   *rate.Limiter // Nil before the first status 429.
	slowedAt  time.Time     // Requests that were sent earlier do not lower the rate again.
	resumeAt  time.Time
	noticedAt time.Time
}

func (p *pacer) RoundTrip(req *http.Request) (*http.Response, error) {
	sentAt := time.Now()
	resp, err := p.RoundTripper.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var pause time.Duration
	switch resp.StatusCode {
	case http.StatusTooManyRequests:
		pause = max(retryAfter(resp.Header), firstBackoff)
		if p.limiter == nil {
			p.limiter, p.slowedAt = rate.NewLimiter(slowRate, 1), time.Now()
		} else if sentAt.After(p.slowedAt) {
			p.limiter.SetLimit(max(p.limiter.Limit()/2, 1))
			p.slowedAt = time.Now()
		}
	case http.StatusServiceUnavailable:
		pause = retryAfter(resp.Header)
	default:
		p.accepted.Add(1)
		if p.limiter != nil { // At full use, this adds one request per second each second.
			p.limiter.SetLimit(p.limiter.Limit() + 1/p.limiter.Limit())
		}
	}
	if end := time.Now().Add(pause); end.After(p.resumeAt) {
		p.resumeAt = end
	}
	return resp, nil
}

// retryAfter returns the wait that a response demands as seconds or as a date, or 0.
func retryAfter(header http.Header) time.Duration {
	if seconds, err := strconv.ParseUint(header.Get("Retry-After"), 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	end, err := http.ParseTime(header.Get("Retry-After"))
	if err != nil {
		return 0
	}
	if now, err := http.ParseTime(header.Get("Date")); err == nil { // The two clocks may differ.
		return end.Sub(now)
	}
	return time.Until(end)
}

func (p *pacer) state() (pause time.Duration, _ *rate.Limiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Until(p.resumeAt), p.limiter
}

// WithNotices returns a Client that calls notify with a sentence while it waits for the registry.
func (c *Client) WithNotices(notify func(string)) *Client {
	verbose := *c
	verbose.notify = notify
	return &verbose
}

func (c *Client) noticeWait(reason string, wait time.Duration) {
	c.pacer.mu.Lock()
	isDue := time.Since(c.pacer.noticedAt) >= noticeInterval
	if isDue {
		c.pacer.noticedAt = time.Now()
	}
	c.pacer.mu.Unlock()
	if isDue && c.notify != nil {
		c.notify(fmt.Sprintf("retrying: %s %s; waiting %v", c, reason, max(wait.Round(time.Second), time.Second)))
	}
}

// awaitTurn waits until the next request may be sent. It returns errPaused immediately if that would take longer than
// maxPause or than ctx allows.
func (c *Client) awaitTurn(ctx context.Context) error {
	for hasPermit := false; ; {
		switch pause, limiter := c.pacer.state(); {
		case pause > max(min(maxPause, timeLeft(ctx)), 0):
			return fmt.Errorf("%w; try again in %v", errPaused, max(pause.Round(time.Second), time.Second))
		case pause > 0:
			c.noticeWait("limits the rate of requests", pause)
			if !kclient.Sleep(ctx, pause) {
				return ctx.Err()
			}
			hasPermit = false
		case hasPermit || limiter == nil:
			return nil
		case limiter.Wait(ctx) != nil:
			return cmp.Or(ctx.Err(), errPaused)
		default:
			hasPermit = true // A pause may have started during the wait.
		}
	}
}

func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return time.Hour
}

// retry calls send until its result is final. A failure to connect is final, so that a wrong address fails quickly.
func (c *Client) retry(ctx context.Context, r *request, send func() error) error {
	if c.pacer == nil {
		return send()
	}
	// A caller with little time, such as the lookup of a record's schema, spends about a twentieth of it on backoff.
	first := min(firstBackoff, timeLeft(ctx)/128)
	accepted := c.pacer.accepted.Load()
	for retries := 0; ; retries++ {
		if err := c.awaitTurn(ctx); err != nil {
			return err
		}
		err := send()
		resp, ok := errors.AsType[*sr.ResponseError](err)
		if !ok || !r.isRetriable(resp) || ctx.Value(noRetries{}) != nil {
			return err
		}
		// While the registry serves other requests, a 429 only means that the rate is still too high.
		if now := c.pacer.accepted.Load(); resp.StatusCode == http.StatusTooManyRequests && now != accepted {
			accepted, retries = now, 0
		}
		if retries == maxRetries {
			return err
		}
		backoff := first << retries
		backoff -= rand.N(max(backoff/2, 1)) //nolint:gosec // Jitter needs no secrecy.
		if pause, _ := c.pacer.state(); pause > backoff {
			continue
		}
		if first == firstBackoff {
			c.noticeWait(fmt.Sprint("responded with status ", resp.StatusCode), backoff)
		}
		if !kclient.Sleep(ctx, backoff) {
			return err
		}
	}
}

// isRetriable reports whether the status is one that Confluent's clients retry, and a repetition is harmless.
func (r *request) isRetriable(resp *sr.ResponseError) bool {
	switch resp.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable,
		http.StatusGatewayTimeout:
		isLost := resp.ErrorCode == sr.ErrStoreError.Code && r.onlyReads() // See errStorage.
		// The first request may have taken effect, and a second deletion of "latest" would remove another version.
		return r.method != http.MethodDelete && !isLost
	}
	return false
}
