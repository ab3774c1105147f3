// Package mirror manages mirrors: read-only copies of another cluster's topics with the same offsets
// (ADR 0025). The partition leaders copy the records. This package does everything else as a Kafka
// client: it defines mirrors, runs the sync task that copies topics, configs, ACLs and group
// offsets, and switches topics between clusters.
//
// The state of every operation is in the configs that package mirrorspec defines, so an interrupted
// operation continues when it is run again.
package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/state"
	"minikafka/internal/mirrorspec"
)

const (
	// requestTimeout bounds a request to either cluster.
	requestTimeout = 15 * time.Second
	// minPollInterval and maxPollInterval bound the backoff while an operation waits for the brokers.
	minPollInterval = 20 * time.Millisecond
	maxPollInterval = 500 * time.Millisecond
	// progressInterval is the minimum time between two progress messages of one wait.
	progressInterval = 3 * time.Second
	// maxConcurrency limits the partitions or groups that are processed concurrently.
	maxConcurrency = 16
	// maxListedNames limits the names in one message.
	maxListedNames = 5
)

// ErrWaitExpired reports that the context's deadline passed while an operation waited for the
// brokers. Operations also return the error categories of package admin.
var ErrWaitExpired = errors.New("wait expired")

// Admin manages the mirrors whose destination is one cluster. It is safe for concurrent use.
type Admin struct {
	// Progress, if not nil, receives a line for each step and each long wait of an operation.
	Progress func(message string)
	// QuietPeriod is the time for which Promote requires unchanged end offsets of a source that
	// cannot be frozen.
	QuietPeriod time.Duration

	local *cluster
	store *state.Store
}

// NewAdmin returns an Admin for the cluster that client connects to. It has its own connections,
// because brokers identify a mirror's requests by the client ID. The caller must close it.
func NewAdmin(client *kgo.Client) (*Admin, error) {
	own, err := kgo.NewClient(append(slices.Clone(client.Opts()), kgo.ClientID(mirrorspec.ClientIDPrefix))...)
	if err != nil {
		return nil, err
	}
	return newAdmin(&cluster{own}), nil
}

// NewSharedAdmin returns an Admin that uses the connections of client and must not be closed. It
// cannot add partitions to a mirror topic, so it is not suitable for Promote.
func NewSharedAdmin(client *kgo.Client) *Admin { return newAdmin(&cluster{client}) }

func newAdmin(local *cluster) *Admin {
	return &Admin{QuietPeriod: 10 * time.Second, local: local, store: state.NewStore(local.client)}
}

// Close closes the connections.
func (a *Admin) Close() { a.local.close() }

func (a *Admin) progressf(format string, args ...any) {
	if a.Progress != nil {
		a.Progress(fmt.Sprintf(format, args...))
	}
}

// await calls check until it returns an empty description of the unmet condition. It retries errors
// unless they are permanent. At ctx's deadline it returns ErrWaitExpired with the last description.
func (a *Admin) await(ctx context.Context, check func() (pending string, err error)) error {
	last, reportedAt := "a response", time.Now()
	for backoff := minPollInterval; ; backoff = min(backoff*3/2, maxPollInterval) {
		switch pending, err := check(); {
		case err == nil && pending == "":
			return nil
		case err == nil:
			last = pending
		case isPermanent(err):
			return err
		case ctx.Err() == nil:
			last = "a successful request: " + err.Error()
		}
		if time.Since(reportedAt) >= progressInterval {
			a.progressf("waiting for %s", last)
			reportedAt = time.Now()
		}
		if sleep(ctx, backoff) {
			continue
		}
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return errorf(ErrWaitExpired, "timed out waiting for %s", last)
		}
		return ctx.Err()
	}
}

// retry calls attempt until it succeeds or fails permanently.
func (a *Admin) retry(ctx context.Context, attempt func() error) error {
	return a.await(ctx, func() (string, error) { return "", attempt() })
}

func isPermanent(err error) bool {
	if apiErr := new(kerr.Error); errors.As(err, &apiErr) {
		return !apiErr.Retriable && !errors.Is(err, kerr.BrokerNotAvailable)
	}
	return errors.Is(err, admin.ErrRejected) || errors.Is(err, admin.ErrNotFound) || errors.Is(err, admin.ErrInvalidArgument)
}

// sleep waits for d and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// categorizedError is a user-facing message that unwraps to an error category or a Kafka error.
type categorizedError struct {
	category error
	message  string
}

func (e *categorizedError) Error() string { return e.message }
func (e *categorizedError) Unwrap() error { return e.category }

func errorf(category error, format string, args ...any) error {
	return &categorizedError{category, fmt.Sprintf(format, args...)}
}

// apiError returns the error of a response entry with the broker's message, or nil if code is 0.
func apiError(code int16, message *string) error {
	err := kerr.TypedErrorForCode(code)
	switch {
	case err == nil:
		return nil
	case message == nil || *message == "":
		return err
	}
	return errorf(err, "%s: %s", err.Message, *message)
}

// listNames joins the first few names and counts the rest.
func listNames(names []string) string {
	if len(names) <= maxListedNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedNames], ", "), len(names)-maxListedNames)
}

// topicPartition names a partition.
type topicPartition struct {
	topic     string
	partition int32
}

func (tp topicPartition) String() string { return fmt.Sprintf("%s-%d", tp.topic, tp.partition) }
