package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/term"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/cli/project"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
)

// defaultClientID applies unless --command-config sets client.id.
const defaultClientID = "minikafka"

const (
	// bootstrapTimeout bounds the initial request to the bootstrap servers.
	bootstrapTimeout = 5 * time.Second
	// requestTimeout bounds an administrative operation.
	requestTimeout = 10 * time.Second
	// diagnosisTimeout bounds the health check that explains a failed operation.
	diagnosisTimeout = 6 * time.Second
	// retryTimeout bounds dialing and retrying an unreachable broker.
	retryTimeout = 3 * time.Second
	// waitNoticeDelay is how long an operation runs before a "waiting" notice is printed.
	waitNoticeDelay = 1500 * time.Millisecond
)

// session holds the Kafka client and the I/O streams of a running command.
type session struct {
	*admin.Cluster
	ctx         context.Context
	client      *kgo.Client
	props       properties.Properties
	profile     string // The profile that props are based on, or empty.
	output      string // Value of the --output flag.
	in          io.Reader
	out         *bufio.Writer
	stderr      io.Writer
	servers     string
	hasPinged   bool
	isDryRun    bool  // Unlike DryRun, it is also true for diff.
	connectErr  error // The complete error of connect, or nil.
	unreachable atomic.Pointer[unreachableBroker]
	// Set by long-running commands, which report broker outages and keep retrying.
	reportOutages atomic.Bool
	// registryErr is the error of resolving the properties of the schema registry, or nil.
	registryErr error
	required    []admin.ACL // The operations that the command needs, without a principal; see requireAccess.
	noticeMu    sync.Mutex  // Serializes printAsyncNotice.
	guard       guard
	project     *project.Broker  // That of the directory, unless the user has named a broker; may be nil.
	timeouts    []runningTimeout // Those of the active calls of withTimeout, outermost first.
}

// unreachableBroker records a failed connection to a broker's advertised address.
type unreachableBroker struct {
	id      int32
	address string
	cause   error
}

func (a *unreachableBroker) String() string {
	return fmt.Sprintf("waiting for broker %d at %s: %v", a.id, a.address, a.cause)
}

// openSession creates a session and pings the bootstrap servers, so that connection errors surface
// immediately.
func (o *commonFlags) openSession(cmd *cobra.Command) (*session, error) {
	props, profile, err := o.withServiceFlags(cmd).clientConfig()
	if err != nil {
		return nil, err
	}
	s := &session{
		ctx:      cmd.Context(),
		props:    props,
		profile:  profile,
		isDryRun: isDryRun(cmd),
		in:       cmd.InOrStdin(),
		out:      bufio.NewWriter(cmd.OutOrStdout()),
		stderr:   cmd.ErrOrStderr(),
	}
	if err := s.resolveProperties(); err != nil {
		return nil, err
	}
	if o.namesNoBroker {
		if err := s.useProject(); err != nil {
			return nil, err
		}
	}
	// The clients would fail at their first write; see properties.ReadOnlyProperty. This says why, before any work.
	if props.IsReadOnly() && !isReadOnly(cmd) && !s.isDryRun && !o.onlyReads {
		return nil, readOnlyError(cmd)
	}
	if err := props.CheckLogin(); err != nil {
		return nil, usageError("%w", err)
	}
	if o.registry != "" { // Unlike a property, the flag is meant for this command.
		if _, err := s.registry(); err != nil {
			return nil, err
		}
	}
	s.servers = props["bootstrap.servers"]
	s.guard = newGuard(cmd, s.describeTarget())
	props["client.id"] = cmp.Or(props["client.id"], defaultClientID)
	s.client, err = s.newClient()
	if err != nil {
		return nil, usageError("invalid client properties: %v", err)
	}
	s.Cluster = admin.NewCluster(s.client)
	s.DryRun, _ = cmd.Flags().GetBool("dry-run") // It is false for a command without the flag.
	if cmd.Annotations[onlyRegistryAnnotation] != "" && props[schema.URLProperty] != "" {
		return s, nil
	}
	if err := s.fetchCredentials(); err != nil {
		s.close()
		return nil, err
	}
	if err := s.checkProject(); err != nil {
		s.close()
		return nil, err
	}
	// With several servers, other requests must wait until a responsive one is known.
	if cmd.Annotations[connectsLaterAnnotation] != "" && !o.onlyReads && len(s.seeds()) == 1 {
		return s, nil
	}
	if err := s.connect(); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// fetchCredentials waits for the token or the AWS credentials, which can take longer than bootstrapTimeout.
func (s *session) fetchCredentials() error {
	done := make(chan error, 1)
	go func() { done <- s.props.FetchCredentials(s.ctx) }()
	var err error
	select {
	case err = <-done:
	case <-time.After(waitNoticeDelay):
		s.printAsyncNotice("waiting for the credentials for %s", s.servers)
		err = <-done
	}
	if err != nil {
		return s.nameProfile(exitErrorf(exitFailure, "authentication to %s failed: %w", s.servers, err))
	}
	return nil
}

const connectsLaterAnnotation = "connectsLater"

// connectsLater marks a command that starts its first requests in the background, and then calls session.connect.
// That saves two round trips.
func connectsLater(cmd *cobra.Command) *cobra.Command {
	cmd.Annotations = map[string]string{connectsLaterAnnotation: "true"}
	return cmd
}

// connect pings the bootstrap servers, unless it has done so before.
func (s *session) connect() error {
	if s.hasPinged {
		return s.connectErr
	}
	s.hasPinged = true
	err := s.withTimeout(bootstrapTimeout, func() error {
		// Ping tries the servers sequentially, so a paused one would use up the timeout.
		if err := s.PreferResponsiveSeed(s.ctx, s.seeds()); err != nil {
			return err
		}
		return s.client.Ping(s.ctx)
	})
	if err != nil {
		s.connectErr = s.nameProfile(s.bootstrapError(err))
	}
	return s.connectErr
}

// seeds returns the addresses of the bootstrap servers.
func (s *session) seeds() []string { return strings.Split(strings.ReplaceAll(s.servers, " ", ""), ",") }

// withDefaultPort appends port 9092 to each address in the list that has no port.
func withDefaultPort(servers string) string {
	list := strings.Split(servers, ",")
	for i, server := range list {
		_, _, err := net.SplitHostPort(strings.TrimSpace(server))
		if err != nil && !strings.Contains(server, "${") && !strings.Contains(server, "://") {
			list[i] = net.JoinHostPort(strings.Trim(strings.TrimSpace(server), "[]"), "9092")
		}
	}
	return strings.Join(list, ",")
}

// newClient creates a Kafka client from the session's properties and extraOpts.
func (s *session) newClient(extraOpts ...kgo.Opt) (*kgo.Client, error) {
	create := s.props.NewClient
	if s.isDryRun {
		create = s.props.NewDryRunClient
	}
	return create(append([]kgo.Opt{
		kgo.WithHooks(s), kgo.DisableClientMetrics(), kgo.RetryTimeout(retryTimeout), kgo.DialTimeout(retryTimeout),
		kgo.MetadataMinAge(10 * time.Millisecond),
	}, extraOpts...)...)
}

func (s *session) close() { s.client.Close() }

// withTimeout runs fn with a timeout on s.ctx and prints a notice if it takes longer than
// waitNoticeDelay.
func (s *session) withTimeout(timeout time.Duration, fn func() error) error {
	s.startTimeout(timeout)
	defer s.stopTimeout()
	return fn()
}

// withoutTimeouts runs fn, which waits for the user, outside the active calls of withTimeout. Their timeouts then
// start again.
func (s *session) withoutTimeouts(fn func()) {
	suspended := slices.Clone(s.timeouts)
	for range suspended {
		s.stopTimeout()
	}
	fn()
	for _, t := range suspended {
		s.startTimeout(t.duration)
	}
}

type runningTimeout struct {
	duration time.Duration
	stop     func()
}

// stopTimeout ends the innermost timeout, and restores s.ctx.
func (s *session) stopTimeout() {
	last := len(s.timeouts) - 1
	s.timeouts[last].stop()
	s.timeouts = s.timeouts[:last]
}

func (s *session) startTimeout(timeout time.Duration) {
	parent := s.ctx
	ctx, cancel := context.WithTimeout(parent, timeout)
	stopNotice := s.noticeIfSlow()
	s.ctx = ctx
	s.timeouts = append(s.timeouts, runningTimeout{timeout, func() {
		s.ctx = parent
		stopNotice()
		cancel()
	}})
}

// noticeIfSlow prints a notice unless stop is called within waitNoticeDelay.
func (s *session) noticeIfSlow() (stop func()) {
	printed := make(chan struct{})
	notice := time.AfterFunc(waitNoticeDelay, func() {
		defer close(printed)
		if a := s.unreachable.Load(); a != nil && s.reportOutages.Load() {
			return // OnBrokerConnect has already reported the outage.
		} else if a != nil {
			s.printAsyncNotice("%v", a)
			return
		}
		s.printAsyncNotice("waiting for a response from %s", s.servers)
	})
	return func() {
		if !notice.Stop() {
			<-printed // Wait for the notice so that it does not interleave with later output.
		}
	}
}

// OnBrokerConnect implements kgo.HookBrokerConnect. It tracks brokers that are unreachable at their
// advertised address.
func (s *session) OnBrokerConnect(b kgo.BrokerMetadata, _ time.Duration, conn net.Conn, err error) {
	if err == nil {
		err = s.closeIfPortTaken(b.Port, conn)
	}
	isSeed := b.NodeID < 0
	isInterrupted := errors.Is(err, context.Canceled) || errors.Is(err, kgo.ErrClientClosed)
	if isSeed || isInterrupted {
		return
	}
	previous := s.unreachable.Load()
	switch {
	case err != nil:
		a := &unreachableBroker{b.NodeID, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), connectErrorCause(err)}
		s.unreachable.Store(a)
		if previous == nil && s.reportOutages.Load() {
			s.printAsyncNotice("%v", a)
		}
	case previous != nil && previous.id == b.NodeID:
		s.unreachable.Store(nil)
		if s.reportOutages.Load() {
			s.printAsyncNotice("reconnected to broker %d", b.NodeID)
		}
	}
}

// requireEveryBroker returns an error if a broker is unreachable. It is for a result that depends on
// all brokers. annotateError adds the diagnosis.
func (s *session) requireEveryBroker() error {
	if a := s.unreachable.Load(); a != nil {
		return a.cause
	}
	return nil
}

// printAsyncNotice writes a line to standard error. It is safe for concurrent use.
func (s *session) printAsyncNotice(format string, args ...any) {
	s.noticeMu.Lock()
	defer s.noticeMu.Unlock()
	_, _ = fmt.Fprintln(s.stderr, humanize.Sprintf(format, args...))
}

// printHint writes a message to standard error, but only if that is a terminal.
func (s *session) printHint(format string, args ...any) {
	if isTerminal(s.stderr) {
		_, _ = fmt.Fprintln(s.stderr, humanize.Sprintf(format, args...))
	}
}

// isTerminal reports whether stream is a terminal, or stands in for one.
func isTerminal(stream any) bool {
	if file, ok := stream.(*os.File); ok {
		return term.IsTerminal(int(file.Fd()))
	}
	_, ok := stream.(interface{ actAsTerminal() })
	return ok
}

// lookupTopic returns a topic's metadata, or an error that suggests similar topic names.
func (s *session) lookupTopic(topic string) (kadm.TopicDetail, error) {
	t, err := s.FindTopic(s.ctx, topic)
	return t, s.suggestIfNotFound(err, "topic", topic, s.topicNames)
}

// suggestIfNotFound replaces a not-found error by one that suggests similar names. Other errors are
// returned unchanged.
func (s *session) suggestIfNotFound(err error, kind, name string, names func() []string) error {
	if err == nil || !admin.IsNotFound(err) {
		return err
	}
	if similar := suggestNames(name, names()); len(similar) > 0 {
		return exitErrorf(exitNotFound, "%s %q does not exist; did you mean %s?",
			kind, name, humanize.Names(similar, " or "))
	}
	return exitErrorf(exitNotFound, "%s %q does not exist; see minikafka %[1]s list", kind, name)
}

// readOnlyError rejects a command that can write. It names the flag without which the command would only read.
func readOnlyError(cmd *cobra.Command) error {
	command, remedy := cmd.CommandPath(), "use another profile"
	for _, flag := range map[string][]string{
		"minikafka consume": {"group", "share-group"}, "minikafka console": {allowWritesFlag},
	}[command] {
		if cmd.Flags().Changed(flag) {
			command, remedy = command+" --"+flag, "omit --"+flag+", or "+remedy
		}
	}
	return exitErrorf(exitFailure, "%s can write, but %w; %s", command, properties.ErrReadOnly, remedy)
}
