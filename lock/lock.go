package lock

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/topics"
)

const (
	// Topic is the topic whose offsets are the fencing tokens. The first Acquire creates it.
	Topic = topics.Locks
	// GroupPrefix precedes a lock's name in its group ID and transactional ID.
	GroupPrefix = topics.LockGroupPrefix
	// DefaultTTL is the TTL used if Options.TTL is zero.
	DefaultTTL = 15 * time.Second

	maxNameLength = 200
	maxTTL        = math.MaxInt32 * time.Millisecond / rebalanceTimeoutFactor
)

// Errors, for use with errors.Is.
var (
	// ErrHeld is returned by TryAcquire if another contender holds the lock or is acquiring it.
	ErrHeld = errors.New("lock is held by another contender")
	// ErrNotHeld is returned by Check and Break if the lock is not held with the given token.
	ErrNotHeld = errors.New("lock is not held with this token")
	// ErrLost is the cause of a Lock's context if the lease expired or was revoked.
	ErrLost = errors.New("lock lost")
	// ErrReleased is the cause of a Lock's context after Release.
	ErrReleased = errors.New("lock released")
	// ErrInvalidOptions reports a name, TTL or value that this package or the broker rejects.
	ErrInvalidOptions = errors.New("invalid lock options")
)

// Options configures Acquire and TryAcquire.
type Options struct {
	// Name identifies the lock: 1 to 200 ASCII letters, digits and the characters . _ - / :
	Name string
	// TTL is how long the lock stays unavailable after its holder fails. It must be within the
	// broker's group.min.session.timeout.ms and group.max.session.timeout.ms. Zero means DefaultTTL.
	TTL time.Duration
	// Value is published while the lock is held, such as the address of an elected leader. The
	// broker's offset.metadata.max.bytes limits its size.
	Value string
	// ClientOptions configures the connections: seed brokers, TLS and SASL. Each Lock has its own
	// client, because JoinGroup blocks a connection. It must not include consumer options or a
	// transactional ID.
	ClientOptions []kgo.Opt
	// Transactional initializes the transactional ID GroupPrefix+Name before the lock is granted,
	// which fences the Kafka writes of all previous holders. See Lock.Produce.
	Transactional bool
	// OnRetry, if not nil, is called with each transient error that delays the acquisition.
	OnRetry func(error)
}

// ValidateName returns ErrInvalidOptions if name is not a valid lock name.
func ValidateName(name string) error {
	invalid := func(r rune) bool {
		switch {
		case 'a' <= r && r <= 'z', 'A' <= r && r <= 'Z', '0' <= r && r <= '9':
			return false
		}
		return !strings.ContainsRune("._-/:", r)
	}
	if name == "" || len(name) > maxNameLength || strings.ContainsFunc(name, invalid) {
		return fmt.Errorf("%w: name %q must be 1 to %d letters, digits or characters of \"._-/:\"",
			ErrInvalidOptions, name, maxNameLength)
	}
	return nil
}

// Lock is a granted lock. It is safe for concurrent use. A lost Lock is never granted again: call
// Release and then Acquire, which returns a higher token.
type Lock struct {
	member   *member
	grant    grant
	producer *kgo.Client // nil unless Options.Transactional is set

	ctx    context.Context
	cancel context.CancelCauseFunc
	loops  sync.WaitGroup

	releaseOnce sync.Once
	releaseErr  error
	produceMu   sync.Mutex // serializes transactions
	closeOnce   sync.Once  // closes producer

	mu          sync.Mutex
	lease       lease
	generation  int32 // latest generation in which the member was assigned the partition
	renewalErr  error // error of the latest renewal
	expiryTimer *time.Timer
}

// Acquire waits until the lock is granted or ctx is done, retrying transient errors. Waiters are not
// served in order. ctx does not affect the returned Lock, which the caller must release.
func Acquire(ctx context.Context, options Options) (*Lock, error) {
	return acquire(ctx, options, true)
}

// TryAcquire is like Acquire, but returns ErrHeld instead of waiting for another contender.
func TryAcquire(ctx context.Context, options Options) (*Lock, error) {
	return acquire(ctx, options, false)
}

// Token returns the fencing token, which is not negative and is higher than the token of every
// previous holder.
func (l *Lock) Token() int64 { return l.grant.token }

// Context returns a context that is canceled when the lock is lost or released. context.Cause
// returns an error that wraps ErrLost, or ErrReleased.
func (l *Lock) Context() context.Context { return l.ctx }

// Expiry returns the earliest time at which the coordinator can expire the lease. Context is canceled
// a third of the TTL earlier. Break and deletion of Topic revoke the lock regardless of this time.
func (l *Lock) Expiry() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lease.expiry()
}

// Release cancels Context, passes the lock to a waiter and closes the connections. Call it only after
// the protected work has stopped, and also if the lock was lost. If it returns an error, the lock
// becomes available when the TTL expires. Further calls return the same result.
func (l *Lock) Release() error {
	l.releaseOnce.Do(func() {
		l.cancel(ErrReleased)
		l.loops.Wait()
		l.expiryTimer.Stop()
		if l.producer != nil {
			l.closeOnce.Do(l.producer.Close)
		}
		l.releaseErr = l.member.close()
	})
	return l.releaseErr
}

// Producer returns the transactional client that the next holder fences, or nil unless
// Options.Transactional is set. Release closes it. The caller must treat a fencing error as loss of
// the lock; Produce does so.
func (l *Lock) Producer() *kgo.Client { return l.producer }

// Produce writes records in one transaction, which cannot commit once a later holder with
// Options.Transactional has been granted the lock. Consumers must use read_committed. Any failure,
// including cancellation of ctx, counts as loss of the lock, and the outcome of that transaction is
// unknown.
func (l *Lock) Produce(ctx context.Context, records ...*kgo.Record) error {
	if l.producer == nil {
		return fmt.Errorf("%w: Produce requires Options.Transactional", ErrInvalidOptions)
	}
	l.produceMu.Lock()
	defer l.produceMu.Unlock()
	if err := context.Cause(l.ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	// A transactional client abandons records that are in flight only when it is closed.
	defer context.AfterFunc(ctx, func() {
		l.markLost(fmt.Errorf("transaction failed: %w", context.Cause(ctx)))
		l.closeOnce.Do(l.producer.Close)
	})()
	err := l.producer.BeginTransaction()
	if err == nil {
		err = l.producer.ProduceSync(ctx, records...).FirstErr()
	}
	if err == nil {
		err = l.producer.EndTransaction(ctx, kgo.TryCommit)
	}
	if err != nil {
		// The next holder or the transaction timeout aborts the open transaction.
		l.markLost(fmt.Errorf("transaction failed: %w", err))
		return context.Cause(l.ctx)
	}
	return nil
}

// start begins to renew a lock that was just granted.
func (l *Lock) start() {
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	l.mu.Lock()
	l.expiryTimer = time.AfterFunc(time.Until(l.lease.deadline()), l.checkDeadline)
	l.mu.Unlock()
	l.loops.Go(l.runRenewals)
	l.loops.Go(l.runMembership)
}

// markLost stops both loops. The member neither leaves nor rejoins the group until Release, because
// either would let a successor start while the protected work is still running.
func (l *Lock) markLost(reason error) { l.cancel(fmt.Errorf("%w: %w", ErrLost, reason)) }

// checkDeadline marks the lock as lost if the deadline has passed, and otherwise rearms the timer.
func (l *Lock) checkDeadline() {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch remaining := time.Until(l.lease.deadline()); {
	case l.ctx.Err() != nil:
	case remaining > 0:
		l.expiryTimer.Reset(remaining)
	case l.renewalErr != nil:
		l.markLost(fmt.Errorf("lease was not renewed in time: %w", l.renewalErr))
	default:
		l.markLost(errors.New("lease was not renewed in time"))
	}
}

// runRenewals repeats the commit that granted the lock until the lock is lost or released.
func (l *Lock) runRenewals() {
	interval := l.member.ttl / renewalsPerTTL
	for delay := interval; kclient.Sleep(l.ctx, delay); {
		l.mu.Lock()
		generation := l.generation
		l.mu.Unlock()

		sent := time.Now()
		err := l.member.commit(l.ctx, l.grant, generation)
		if errors.Is(err, errTopicDeleted) || isRemoved(err) || isPermanent(err) {
			l.markLost(explainRemoval(err))
			return
		}
		l.mu.Lock()
		l.renewalErr, delay = err, retryBackoff
		if err == nil {
			l.lease.committedAt = sent
			delay = interval - time.Since(sent)
		}
		l.mu.Unlock()
	}
}

// runMembership takes part in the rebalances that waiters cause, until the lock is lost or released.
func (l *Lock) runMembership() {
	m := l.member
	for kclient.Sleep(l.ctx, min(holderHeartbeatInterval, m.ttl/renewalsPerTTL)) {
		err := m.heartbeat(l.ctx)
		for needsRejoin(err) {
			err = m.rebalance(l.ctx)
		}
		switch {
		case isRemoved(err) || isPermanent(err):
			l.markLost(explainRemoval(err))
		case err != nil:
		case !m.assigned:
			l.markLost(errors.New("the group leader revoked the assignment"))
		default:
			l.mu.Lock()
			l.generation = m.generation
			l.lease.stableAt = m.stableAt
			l.mu.Unlock()
		}
	}
}

func explainRemoval(err error) error {
	if isRemoved(err) {
		return fmt.Errorf("the lock was broken or its session expired (%s)", kerr.UnknownMemberID.Message)
	}
	return err
}
