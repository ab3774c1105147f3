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
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/cli/kafkatools"
)

const (
	// pingTime is how long the first broker has to answer.
	pingTime = 5 * time.Second
	// answerTime is how long a command asks that does not wait for records.
	answerTime = 10 * time.Second
	// retryTime is how long a broker that is away is asked again.
	retryTime = 3 * time.Second
	// silence is after how long somebody who waits is told for what.
	silence = 1500 * time.Millisecond
)

// session is a command while it runs.
type session struct {
	*admin.Cluster
	ctx     context.Context
	client  *kgo.Client
	props   kafkatools.Properties
	output  string // as --output has it
	in      io.Reader
	out     *bufio.Writer
	err     io.Writer
	servers string
	away    atomic.Pointer[away]
	patient atomic.Bool // it goes on while a broker is away, and says so
}

// away is a broker that is not where it says that it is.
type away struct {
	id      int32
	address string
	cause   error
}

func (a *away) String() string {
	return fmt.Sprintf("waiting for broker %d at %s: %v", a.id, a.address, a.cause)
}

// open connects. That no broker answers is known at once.
func (o *options) open(cmd *cobra.Command) (*session, error) {
	props, err := kafkatools.ReadProperties(o.config)
	if err == nil {
		err = props.ResolveReferences()
	}
	if err != nil {
		return nil, misuse("--command-config: %v", err)
	}
	s := &session{
		ctx: cmd.Context(), props: props, output: o.output, in: cmd.InOrStdin(), out: bufio.NewWriter(cmd.OutOrStdout()), err: cmd.ErrOrStderr(),
		servers: withPorts(cmp.Or(o.brokers, props["bootstrap.servers"], defaultBroker)),
	}
	props["bootstrap.servers"], props["client.id"] = s.servers, cmp.Or(props["client.id"], "minikafka")
	if s.client, err = s.connect(); err != nil {
		return nil, misuse("--command-config %s: %v", o.config, err)
	}
	s.Cluster = admin.NewCluster(s.client)
	err = s.within(pingTime, func() error { return s.client.Ping(s.ctx) })
	if err != nil {
		s.client.Close()
		return nil, s.unanswered(err)
	}
	return s, nil
}

// withPorts adds Kafka's port where none is given.
func withPorts(servers string) string {
	list := strings.Split(servers, ",")
	for i, server := range list {
		if _, _, err := net.SplitHostPort(strings.TrimSpace(server)); err != nil {
			list[i] = net.JoinHostPort(strings.Trim(strings.TrimSpace(server), "[]"), "9092")
		}
	}
	return strings.Join(list, ",")
}

// connect makes another client.
func (s *session) connect(more ...kgo.Opt) (*kgo.Client, error) {
	return s.props.Client(append([]kgo.Opt{
		kgo.WithHooks(s), kgo.DisableClientMetrics(), kgo.RetryTimeout(retryTime), kgo.DialTimeout(retryTime), kgo.MetadataMinAge(10 * time.Millisecond),
	}, more...)...)
}

func (s *session) close() { s.client.Close() }

// within does something with a time limit, and tells the user what it is waiting for.
func (s *session) within(limit time.Duration, do func() error) error {
	whole := s.ctx
	ctx, cancel := context.WithTimeout(whole, limit)
	defer cancel()
	said := make(chan struct{})
	notice := time.AfterFunc(silence, func() {
		defer close(said)
		if a := s.away.Load(); a != nil && s.patient.Load() {
			return // it is said
		} else if a != nil {
			_, _ = fmt.Fprintln(s.err, a)
			return
		}
		_, _ = fmt.Fprintf(s.err, "waiting for an answer from %s\n", s.servers)
	})
	defer func() {
		if !notice.Stop() {
			<-said // before what comes next, not into it
		}
	}()
	s.ctx = ctx
	defer func() { s.ctx = whole }()
	return do()
}

// OnBrokerConnect implements kgo.HookBrokerConnect: it notes a broker that is not reached at the address that it tells its clients.
func (s *session) OnBrokerConnect(b kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if b.NodeID < 0 || errors.Is(err, context.Canceled) { // one of --brokers, or the end
		return
	}
	before := s.away.Load()
	switch {
	case err != nil:
		a := &away{b.NodeID, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), cause(err)}
		if s.away.Store(a); before == nil && s.patient.Load() {
			_, _ = fmt.Fprintln(s.err, a)
		}
	case before != nil && before.id == b.NodeID:
		if s.away.Store(nil); s.patient.Load() {
			_, _ = fmt.Fprintf(s.err, "broker %d is back\n", b.NodeID)
		}
	}
}

// note is for people: nobody reads it where the error output is a file.
func (s *session) note(format string, args ...any) {
	if isTerminal(s.err) {
		_, _ = fmt.Fprintf(s.err, format+"\n", args...)
	}
}

func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// find is a topic's metadata.
func (s *session) find(topic string) (kadm.TopicDetail, error) {
	t, err := s.FindTopic(s.ctx, topic)
	return t, s.missing(err, "topic", topic, s.topicNames)
}

// missing adds to the error about a thing that is not there the names that may be meant.
func (s *session) missing(err error, kind, name string, names func() []string) error {
	if err == nil || !admin.IsNotFound(err) {
		return err
	}
	if similar := near(name, names()); len(similar) > 0 {
		return fail(notThere, "there is no %s %q: do you mean %s?", kind, name, strings.Join(similar, " or "))
	}
	return fail(notThere, "there is no %s %q: minikafka %[1]s list shows those that there are", kind, name)
}
