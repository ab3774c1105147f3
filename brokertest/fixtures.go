package brokertest

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/internal/testutil/testcluster"
)

// fixtures provides the setup methods of both Broker and Cluster. They act as a super user on the first listener,
// whatever its security protocol is. They fail the test on error, or after Options.Timeout.
type fixtures struct {
	t        testing.TB
	setup    testcluster.Fixtures
	reporter *failureReporter
	since    time.Time // The start of t's findings; zero if t has started the brokers.

	tlsConfig    *tls.Config // Nil without TLS.
	login        plain.Auth  // The user of ClientOptions; zero without SASL.
	forbidsReset bool        // See AttachOptions.AllowReset.
}

// newFixtures returns the fixtures of brokers that t has just started.
func newFixtures(t testing.TB, setup testcluster.Fixtures) fixtures {
	t.Helper()
	reporter := newFailureReporter(setup)
	since := reporter.watch(t, time.Time{})
	return fixtures{t: t, setup: setup, reporter: reporter, since: since}
}

// forTest returns the same fixtures for a test that begins to use the brokers now.
func (f fixtures) forTest(t testing.TB) fixtures {
	t.Helper()
	f.t = t
	f.setup.T = t
	f.since = f.reporter.watch(t, time.Now())
	return f
}

// fields is the JSON object of a request to the test kit; see docs/reference/test-kit.md.
type fields = testcluster.Fields

// call runs an operation of the test kit, and decodes its result into response, which may be nil.
func (f fixtures) call(path string, request fields, response any) {
	f.t.Helper()
	f.setup.Call(path, request, response)
}

// Client returns a client for any other setup, which is closed when the test finishes. It is a super user
// without TLS and SASL, so opts must not configure those. Unlike the setup methods, it meets injected faults.
func (f fixtures) Client(opts ...kgo.Opt) *kgo.Client {
	f.t.Helper()
	client := f.setup.NewClient(opts...)
	f.t.Cleanup(client.Close)
	return client
}

// AdvanceClock moves the brokers' clock forward by d, in whole milliseconds. See [Clock].
func (f fixtures) AdvanceClock(d time.Duration) {
	f.t.Helper()
	f.call("/clock", fields{"advanceMs": d.Milliseconds()}, nil)
}

// CreateUser sets the password of a user for SCRAM-SHA-256 and SCRAM-SHA-512.
func (f fixtures) CreateUser(name, password string) {
	f.t.Helper()
	for _, mechanism := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		f.setup.WithClient("creating user "+name, func(ctx context.Context, client *kgo.Client) error {
			user := kadm.UpsertSCRAM{User: name, Password: password, Mechanism: mechanism, Iterations: 4096}
			altered, err := kadm.NewClient(client).AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{user})
			return cmp.Or(err, altered.Error(), awaitMetadata(ctx, client))
		})
	}
}

// Allow creates the ACLs with which a principal, such as "User:alice", may perform all operations on the topics,
// and on every group and transactional ID. For other ACLs, use package kadm with Client.
func (f fixtures) Allow(principal string, topics ...string) {
	f.t.Helper()
	f.setup.WithClient("creating ACLs for "+principal, func(ctx context.Context, client *kgo.Client) error {
		acls := kadm.NewACLs().Allow(principal).AllowHosts("*").Operations(kadm.OpAll).
			MaybeTopics(topics...).Groups("*").TransactionalIDs("*").ResourcePatternType(kadm.ACLPatternLiteral)
		results, err := kadm.NewClient(client).CreateACLs(ctx, acls)
		if i := slices.IndexFunc(results, func(r kadm.CreateACLsResult) bool { return r.Err != nil }); i >= 0 {
			return fmt.Errorf("%w: %s", results[i].Err, results[i].ErrMessage)
		}
		return cmp.Or(err, awaitMetadata(ctx, client))
	})
}

// awaitMetadata waits until every broker has applied the changes that any broker had applied before the call.
func awaitMetadata(ctx context.Context, client *kgo.Client) error {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "brokertest", "1"
	var highest int64 // A broker reports its metadata offset as the features' epoch. The first pass finds the highest.
	for brokers := slices.Repeat(client.SeedBrokers(), 2); len(brokers) > 0; {
		if resp, err := req.RequestWith(ctx, brokers[0]); err != nil {
			return err
		} else if resp.FinalizedFeaturesEpoch >= highest {
			highest, brokers = resp.FinalizedFeaturesEpoch, brokers[1:]
		} else {
			time.Sleep(time.Millisecond)
		}
	}
	return nil
}
