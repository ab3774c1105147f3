package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
)

const (
	// waiterHeartbeatInterval bounds the handover time, because the classic group protocol reports a
	// rebalance only in heartbeat responses.
	waiterHeartbeatInterval = 200 * time.Millisecond
	holderHeartbeatInterval = 500 * time.Millisecond
	retryBackoff            = 50 * time.Millisecond
	maxRetryBackoff         = time.Second
)

func acquire(ctx context.Context, options Options, wait bool) (*Lock, error) {
	options.TTL = cmp.Or(options.TTL, DefaultTTL)
	if err := ValidateName(options.Name); err != nil {
		return nil, err
	}
	if options.TTL < time.Millisecond || options.TTL > maxTTL {
		return nil, fmt.Errorf("%w: TTL %v must be between 1ms and %v",
			ErrInvalidOptions, options.TTL, maxTTL.Truncate(time.Hour))
	}
	m, err := newMember(options)
	if err != nil {
		return nil, err
	}
	held, err := contendWithRetries(ctx, m, options, wait)
	if err != nil {
		_ = m.close() // If leaving fails, the session expires.
		return nil, fmt.Errorf("failed to acquire lock %q: %w", options.Name, err)
	}
	held.start()
	return held, nil
}

func contendWithRetries(ctx context.Context, m *member, options Options, wait bool) (*Lock, error) {
	var lastErr error
	var failedAt time.Time
	for backoff := retryBackoff; ctx.Err() == nil; {
		held, err := contend(ctx, m, options, wait)
		switch {
		case err == nil:
			return held, nil
		case errors.Is(err, ErrHeld) || isPermanent(err):
			return nil, err
		case isRemoved(err):
			m.reset()
		case needsRejoin(err) || ctx.Err() != nil:
		default:
			if m.stableAt.After(failedAt) && !m.assigned {
				backoff = retryBackoff
			}
			lastErr, failedAt = err, time.Now()
			if options.OnRetry != nil {
				options.OnRetry(err)
			}
			kclient.Sleep(ctx, backoff)
			backoff = min(2*backoff, maxRetryBackoff, max(m.ttl/renewalsPerTTL, retryBackoff))
		}
	}
	if lastErr != nil && !m.stableAt.After(failedAt) {
		return nil, fmt.Errorf("%w; last error: %w", context.Cause(ctx), lastErr)
	}
	return nil, context.Cause(ctx)
}

// contend takes part in one generation of the group. It returns the lock, or the error that ended
// the attempt.
func contend(ctx context.Context, m *member, options Options, wait bool) (*Lock, error) {
	if m.id == "" {
		// The group leader may be another client, which assigns the partition only if it exists.
		if _, err := m.ensureTopic(ctx); err != nil {
			return nil, err
		}
		// Joining would make the holder and all waiters rebalance twice. The check is only an
		// optimization, so its errors are left to the join.
		if !wait && m.isHeld(ctx, options.Name) {
			return nil, ErrHeld
		}
	}
	if err := m.rebalance(ctx); err != nil {
		return nil, err
	}
	if m.assigned {
		return requestGrant(ctx, m, options)
	}
	if !wait {
		return nil, ErrHeld
	}
	for kclient.Sleep(ctx, min(waiterHeartbeatInterval, m.ttl/renewalsPerTTL)) {
		if err := m.heartbeat(ctx); err != nil {
			return nil, err
		}
	}
	return nil, ctx.Err()
}

// requestGrant performs steps 2 and 3 of the protocol for a member that is assigned the partition.
// Every attempt produces a new token, so that no token predates the assignment that commits it.
func requestGrant(ctx context.Context, m *member, options Options) (_ *Lock, err error) {
	l := &Lock{member: m, generation: m.generation}
	l.grant, err = m.produceToken(ctx, options)
	if err != nil {
		return nil, err
	}
	if options.Transactional {
		l.producer, err = fencePreviousHolders(ctx, m, options)
		if err != nil {
			return nil, err
		}
		defer func() {
			if err != nil {
				l.producer.Close()
			}
		}()
	}
	l.lease = lease{ttl: m.ttl, committedAt: time.Now(), stableAt: m.stableAt}
	if err := m.commit(ctx, l.grant, l.generation); err != nil {
		return nil, err
	}
	if time.Until(l.lease.deadline()) <= 0 {
		return nil, errors.New("lease expired before the commit response arrived")
	}
	return l, nil
}

// fencePreviousHolders returns a client that has bumped the epoch of the lock's transactional ID.
func fencePreviousHolders(ctx context.Context, m *member, options Options) (*kgo.Client, error) {
	producer, err := kgo.NewClient(append(slices.Clone(options.ClientOptions), kgo.TransactionalID(m.group))...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidOptions, err)
	}
	ctx, cancel := context.WithTimeout(ctx, m.ttl)
	defer cancel()
	if _, _, err := producer.ProducerID(ctx); err != nil {
		producer.Close()
		return nil, explainDenial(err, m.group, "")
	}
	return producer, nil
}
