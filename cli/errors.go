package cli

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

// The statuses that the program ends with (docs/reference/cli.md).
const (
	failed   = 1
	misused  = 2 // the command line is wrong: nothing was asked
	noBroker = 3 // none answers
	notThere = 4 // the topic or group does not exist
)

// failure is an error with its status.
type failure struct {
	status int
	error
}

func (f *failure) Unwrap() error { return f.error }

// Status is what the program ends with after an error.
func Status(err error) int {
	if f := new(failure); errors.As(err, &f) {
		return f.status
	}
	return failed
}

func fail(status int, format string, args ...any) error {
	return &failure{status, fmt.Errorf(format, args...)}
}

// misuse is the error of a wrong command line.
func misuse(format string, args ...any) error { return fail(misused, format, args...) }

// cause is what the operating system says of a connection, without the addresses.
func cause(err error) error {
	if op := new(net.OpError); errors.As(err, &op) {
		return op.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("no answer for %v", pingTime)
	}
	return err
}

// unanswered is the error when the first request to each of --brokers fails.
func (s *session) unanswered(err error) error {
	code, closed := new(kerr.Error), new(kgo.ErrFirstReadEOF)
	switch {
	case errors.As(err, &code):
		return fmt.Errorf("%s does not let you in: %w\nIt looks at security.protocol, sasl.mechanism and sasl.jaas.config of --command-config", s.servers, err)
	case errors.As(err, &closed):
		return fail(noBroker, "%s ends the connection at once: it may want TLS or a log-in, or have none\n"+
			"security.protocol and others in the file of --command-config say so (docs/reference/cli.md)", s.servers)
	}
	return fail(noBroker, "no broker answers at %s: %w\n"+
		"Start one with: minikafka\nOr say where one is: --brokers host:port, or %s", s.servers, cause(err), brokersVariable)
}

// explain adds the remedy to an error of a broker, as far as it is always the same.
func (s *session) explain(err error) error {
	f, code := new(failure), new(kerr.Error)
	switch a := s.away.Load(); {
	case err == nil && a == nil, errors.As(err, &f):
		return err
	case admin.IsNotFound(err):
		return &failure{notThere, err}
	case errors.As(err, &code) && !code.Retriable:
		return refusal(err, code)
	case a != nil:
		return fail(noBroker, "broker %d is not reached at %s, where it tells its clients to come: %w\n"+
			"Is it running? If so, its advertised.listeners has to be an address that this machine knows", a.id, a.address, a.cause)
	case errors.Is(err, context.DeadlineExceeded):
		return fail(noBroker, "%s did not do it within %v: a broker may be starting, or away", s.servers, answerTime)
	}
	return err
}

// refusal is what a broker does not do.
func refusal(err error, code *kerr.Error) error {
	switch code.Code {
	case kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.ClusterAuthorizationFailed.Code, kerr.TransactionalIDAuthorizationFailed.Code:
		return fmt.Errorf("%w\nAn ACL has to allow it for your user (minikafka acl allow)", err)
	case kerr.MessageTooLarge.Code:
		return fmt.Errorf("%w\nThe topic's max.message.bytes limits it, and max.request.size in the file of --command-config", err)
	}
	return err
}
