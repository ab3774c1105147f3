package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/health"
)

// Process exit codes, documented in docs/reference/cli.md.
const (
	exitFailure     = 1
	exitUsage       = 2 // The command line is invalid.
	exitUnavailable = 3 // A required broker, partition or coordinator is unavailable.
	exitNotFound    = 4 // The topic, group or other resource does not exist.
	exitMismatch    = 5 // A check found a difference.
)

// exitError is an error with a process exit code.
type exitError struct {
	code int
	error
}

func (f *exitError) Unwrap() error { return f.error }

// ExitCode returns the process exit code for a command's non-nil error. The default is 1.
func ExitCode(err error) int {
	if f := new(exitError); errors.As(err, &f) {
		return f.code
	}
	// The image's rpk and curl have the exit codes of the programs that they replace.
	if status := (interface{ ExitStatus() int })(nil); errors.As(err, &status) {
		return status.ExitStatus()
	}
	return exitFailure
}

func exitErrorf(status int, format string, args ...any) error {
	return &exitError{status, fmt.Errorf(format, args...)}
}

// usageError returns an error for an invalid command line.
func usageError(format string, args ...any) error { return exitErrorf(exitUsage, format, args...) }

// rejection returns the error for the Err and ErrMessage fields of a kadm result.
func rejection(err error, message string) error {
	return admin.WithoutErrorCode(kclient.WithMessage(err, message))
}

// connectErrorCause returns the underlying cause of a connection error, without the addresses.
func connectErrorCause(err error) error {
	if op := new(net.OpError); errors.As(err, &op) {
		return op.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("timed out after %v", bootstrapTimeout)
	}
	return err
}

// isCertificateError reports whether err is a failure to verify the broker's TLS certificate.
func isCertificateError(err error) bool {
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(x509.UnknownAuthorityError)) ||
		errors.As(err, new(x509.HostnameError)) || errors.As(err, new(x509.CertificateInvalidError))
}

// bootstrapError explains why the initial request failed on every bootstrap server.
func (s *session) bootstrapError(err error) error {
	code := new(kerr.Error)
	closed := new(kgo.ErrFirstReadEOF)
	switch {
	case errors.As(err, &code):
		return fmt.Errorf(
			"authentication to %s failed: %w\nCheck security.protocol, sasl.mechanism and sasl.jaas.config in the --command-config file",
			s.servers, err)
	case isCertificateError(err):
		return exitErrorf(exitUnavailable, "failed to verify the TLS certificate of %s: %w\n"+
			"Check ssl.truststore.location in the --command-config file, and the certificate's hostnames and expiry",
			s.servers, err)
	case errors.As(err, &closed):
		ctx, cancel := context.WithTimeout(s.ctx, bootstrapTimeout)
		defer cancel()
		if cause := s.DiagnoseSeeds(ctx, s.seeds()); cause != nil {
			return exitErrorf(exitUnavailable, "%w\nSet --bootstrap-server to the address of a working broker", cause)
		}
		return exitErrorf(exitUnavailable,
			"%s closed the connection: the client's TLS or SASL configuration may not match the listener\n"+
				"Check security.protocol in the --command-config file (see docs/reference/cli.md)", s.servers)
	}
	return exitErrorf(exitUnavailable, "failed to connect to %s: %w\n"+
		"Start a broker with: minikafka\nOr set its address with --bootstrap-server host:port or %s", s.servers,
		connectErrorCause(err), brokersEnvVar)
}

// annotateError adds an exit code and, for well-known failures, a suggested fix to a command's
// error.
func (s *session) annotateError(err error) error {
	f, code := new(exitError), new(kerr.Error)
	switch a := s.unreachable.Load(); {
	case err == nil && a == nil, errors.As(err, &f):
		return err
	case admin.IsNotFound(err):
		return &exitError{exitNotFound, err}
	case errors.As(err, &code) && !kclient.IsRetriable(err):
		return addKafkaErrorHint(err, code)
	case a != nil:
		ctx, cancel := context.WithTimeout(s.ctx, retryTimeout)
		defer cancel()
		if shared, _ := s.SharedAddresses(ctx); len(shared) > 0 { // On error, report the original failure.
			return exitErrorf(exitUnavailable, "%v\nGive each broker its own address in advertised.listeners",
				shared[0])
		}
		return exitErrorf(exitUnavailable, "broker %d is unreachable at its advertised address %s: %w\n"+
			"Check that the broker is running and that its advertised.listeners is reachable from this host", a.id,
			a.address, a.cause)
	case errors.Is(err, kclient.ErrTimeout):
		return exitErrorf(exitUnavailable, "%w\nPossible cause: %s", err, s.timeoutCause())
	case errors.Is(err, context.DeadlineExceeded):
		return exitErrorf(exitUnavailable, "request to %s timed out after %v: %s",
			s.servers, requestTimeout, s.timeoutCause())
	case errors.Is(err, admin.ErrUnavailable), errors.As(err, &code): // The Kafka error is retriable.
		return &exitError{exitUnavailable, err}
	}
	return err
}

// timeoutCause returns the fault that the health check blames for a timeout, or a general hint.
func (s *session) timeoutCause() string {
	ctx, cancel := context.WithTimeout(s.ctx, diagnosisTimeout)
	defer cancel()
	if r, err := s.Health(ctx); err == nil {
		for i := range r.Problems {
			if p := &r.Problems[i]; p.Code == health.NoQuorum || p.Code == health.DiskStalled {
				return p.Message + "\n" + p.Remedy
			}
		}
	}
	return "a broker may be starting or unreachable"
}

// addKafkaErrorHint appends a suggested fix to authorization and message size errors.
func addKafkaErrorHint(err error, code *kerr.Error) error {
	switch code.Code {
	case kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.ClusterAuthorizationFailed.Code,
		kerr.TransactionalIDAuthorizationFailed.Code:
		return fmt.Errorf("%w\nGrant access with an ACL (minikafka acl allow)", err)
	case kerr.MessageTooLarge.Code:
		return fmt.Errorf("%w\nCheck the topic's max.message.bytes, and max.request.size in the --command-config file",
			err)
	}
	return err
}
