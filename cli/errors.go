package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/neterr"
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

// withExitCode gives err the exit code of the first of categories that it wraps, unless it has one.
// annotateError then does not blame an unreachable broker for err.
func withExitCode(err error, categories ...error) error {
	codes := map[error]int{
		admin.ErrInvalidArgument: exitUsage, admin.ErrNotFound: exitNotFound,
		admin.ErrUnavailable: exitUnavailable, context.DeadlineExceeded: exitUnavailable,
	}
	for _, category := range categories {
		if errors.Is(err, category) && !errors.As(err, new(*exitError)) {
			return &exitError{cmp.Or(codes[category], exitFailure), err}
		}
	}
	return err
}

// rejection returns the error for the Err and ErrMessage fields of a kadm result.
func rejection(err error, message string) error {
	return admin.WithoutErrorCode(kclient.WithMessage(err, message))
}

// connectErrorCause returns the underlying cause of a connection error, without the addresses.
func connectErrorCause(err error) error {
	switch op := new(net.OpError); {
	case errors.As(err, &op):
		return op.Err
	case errors.As(err, new(*kgo.ErrFirstReadEOF)): // Its message guesses the cause.
		return errors.New("the server closed the connection")
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("timed out after %v", bootstrapTimeout)
	}
	return err
}

// bootstrapError explains why the initial request failed on every bootstrap server.
func (s *session) bootstrapError(err error) error {
	if errors.As(err, new(*kerr.Error)) {
		remedy := s.props.LoginRemedy()
		if errors.Is(err, kerr.UnsupportedSaslMechanism) {
			remedy = "Set sasl.mechanism to one of the listener's sasl.enabled.mechanisms"
		} else if errors.Is(err, kerr.IllegalSaslState) {
			remedy = "The listener does not use SASL. Remove SASL_ from security.protocol"
		} else if _, password, _ := s.props.PasswordLogin(); strings.Trim(password, " \t\r\n\"'") != password {
			remedy += ". The password starts or ends with white space or a quote, which counts as part of it"
		}
		return fmt.Errorf("authentication to %s failed: %w\n%s", s.servers, err, remedy)
	}
	return exitErrorf(exitUnavailable, "failed to connect to %s: %w\n%s",
		s.servers, connectErrorCause(err), s.bootstrapRemedy(err))
}

// nameProfile adds the session's profile, if it has one, to a connection error. The user may have selected it long ago.
func (s *session) nameProfile(err error) error {
	if s.profile == "" {
		return err
	}
	return fmt.Errorf("%w\nThe command used profile %s; see minikafka profile show %[2]s", err, s.profile)
}

// NoBrokerRemedy is the fix for a refused connection to the first broker.
const NoBrokerRemedy = "Start a broker with: minikafka\nOr set its address with --bootstrap-server host:port or " +
	brokersEnvVar

const noListenerRemedy = "No Kafka listener responds there. Set --bootstrap-server to the address of a running broker"

// bootstrapRemedy returns the fix for a failed connection to the bootstrap servers.
func (s *session) bootstrapRemedy(err error) string {
	switch op, isNetworkError := errors.AsType[*net.OpError](err); {
	case errors.As(err, new(x509.HostnameError)):
		return "Set --bootstrap-server to a name that the certificate lists"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "Set ssl.truststore.location to the certificate of the CA that signed the broker's certificate"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "Replace the broker's certificate"
	case isNetworkError && op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate"):
		return "Set ssl.keystore.location to a client certificate that the broker trusts"
	case errors.As(err, new(*net.DNSError)):
		return "Correct the host name in --bootstrap-server"
	case neterr.IsRefused(err) && s.profile != "": // Starting a development broker would not help.
		return "Check that the broker runs; on its host, for example with: systemctl status minikafka"
	case neterr.IsRefused(err):
		return NoBrokerRemedy
	case isNetworkError && op.Op == "dial":
		return "The host is unreachable. Correct --bootstrap-server, or open the network path to it"
	case errors.Is(err, context.DeadlineExceeded):
		return noListenerRemedy
	}
	return s.probeListener()
}

// probeListener returns the reason why the first bootstrap server accepts a connection but does not serve it.
func (s *session) probeListener() string {
	ctx, cancel := context.WithTimeout(s.ctx, bootstrapTimeout)
	defer cancel()
	// The session's client might still choose the connection that the server is closing.
	client, err := s.newClient()
	if err != nil {
		return noListenerRemedy
	}
	defer client.Close()
	// A listener responds to ApiVersions before authentication. This probe comes first, because the broker would
	// report a needless TLS probe as a client's mistake.
	if _, err := kclient.Send(ctx, client.SeedBrokers()[0], kclient.NewAPIVersionsRequest()); err != nil {
		return s.probeTLS()
	}
	if cause := s.DiagnoseSeeds(ctx, s.seeds()); cause != nil {
		return cause.Error() + "\nSet --bootstrap-server to the address of a working broker"
	}
	protocol := strings.ToUpper(s.props["security.protocol"])
	if strings.HasPrefix(protocol, "SASL_") {
		return "The broker's log has the reason"
	}
	return "The listener requires SASL. Set security.protocol=SASL_" + cmp.Or(protocol, "PLAINTEXT") +
		", sasl.mechanism, sasl.username and sasl.password with -X or --command-config"
}

// probeTLS returns the reason why the first bootstrap server does not respond to any request.
func (s *session) probeTLS() string {
	ctx, cancel := context.WithTimeout(s.ctx, bootstrapTimeout)
	defer cancel()
	conn, err := new(tls.Dialer).DialContext(ctx, "tcp", s.seeds()[0])
	if err == nil {
		_ = conn.Close()
	}
	listenerUsesTLS := err == nil || errors.As(err, new(*tls.CertificateVerificationError))
	clientUsesTLS := strings.HasSuffix(strings.ToUpper(s.props["security.protocol"]), "SSL")
	switch {
	case listenerUsesTLS && !clientUsesTLS:
		return "The listener uses TLS. Set security.protocol to SSL, or with a password to SASL_SSL"
	case !listenerUsesTLS && clientUsesTLS:
		return "The listener does not use TLS. Set security.protocol to PLAINTEXT, or with a password to SASL_PLAINTEXT"
	}
	return noListenerRemedy
}

// advertisedAddressRemedy returns the fix for the failure err of a connection to the advertised address of a broker.
func (s *session) advertisedAddressRemedy(id int32, err error) string {
	ctx, cancel := context.WithTimeout(s.ctx, retryTimeout)
	defer cancel()
	m, seedErr := kclient.Send(ctx, s.client.SeedBrokers()[0], kmsg.NewPtrDescribeClusterRequest())
	switch {
	case seedErr == nil && len(m.Brokers) == 1 && m.Brokers[0].NodeID == id:
		remedy := "The broker responds at " + s.seeds()[0] + ". Set its advertised.listeners to that address."
		if _, port, _ := net.SplitHostPort(s.seeds()[0]); port != fmt.Sprint(m.Brokers[0].Port) {
			// There, advertised.listeners would also move the listener away from the published port.
			remedy += " In Mini Kafka's container image, set MINIKAFKA_HOST_PORT=" + port + " instead."
		}
		return remedy
	case errors.As(err, new(*net.DNSError)):
		return "Set the broker's advertised.listeners to a name that this host can resolve."
	case neterr.IsRefused(err):
		return "Nothing listens on that port. Start the broker; if it is running, correct its advertised.listeners."
	}
	return "Set the broker's advertised.listeners to an address that responds to this host."
}

const clusterResource = "kafka-cluster" // The name of the cluster in ACLs.

// requireAccess records for accessRemedy that the command needs an operation on the named resources.
func (s *session) requireAccess(resourceType, operation string, names ...string) {
	for _, name := range names {
		s.required = append(s.required, admin.ACL{Operation: operation, ResourceType: resourceType, ResourceName: name})
	}
}

// accessRemedy returns the fix for an authorization error. It can confirm or rule out a Deny ACL only if the principal
// is known and may list the ACLs.
func (s *session) accessRemedy(denial *kerr.Error) string {
	kind := strings.ReplaceAll(strings.ToLower(strings.TrimSuffix(denial.Message, "_AUTHORIZATION_FAILED")), "_", "-")
	if kind == "cluster" && slices.ContainsFunc(s.required, func(r admin.ACL) bool { return r.Operation == "write" }) {
		kind = "topic" // InitProducerId returns the cluster's error if the principal may write to no topic.
	}
	required := slices.DeleteFunc(slices.Clone(s.required), func(r admin.ACL) bool { return r.ResourceType != kind })
	principal, _ := s.props.Identity()
	user := humanize.Arg(strings.TrimPrefix(principal, "User:"), "USER")
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), retryTimeout) // consume has canceled s.ctx.
	defer cancel()
	acls, err := s.ACLs(ctx)
	mayBeDenied := err != nil || principal == ""
	for _, acl := range acls {
		matchesPrincipal := acl.Principal == principal || acl.Principal == "User:*"
		if acl.PermissionType != "deny" || !matchesPrincipal {
			continue
		}
		applies := slices.ContainsFunc(required, func(r admin.ACL) bool {
			// A client cannot use a topic or a group that it may not describe.
			deniesDescribe := acl.Operation == "describe" && kind != "cluster"
			isNeeded := slices.Contains([]string{r.Operation, "all"}, acl.Operation) || deniesDescribe
			return isNeeded && acl.MatchesResource(kind, r.ResourceName)
		})
		if applies && acl.Host == "*" {
			return fmt.Sprintf("A Deny ACL forbids %s on %s %s for %s, and overrides any Allow. Remove it with "+
				"minikafka acl delete",
				acl.Operation, kind, humanize.Name(acl.ResourceName), humanize.Name(acl.Principal))
		}
		mayApply := len(required) == 0 && acl.ResourceType == kind
		mayBeDenied = mayBeDenied || applies || mayApply
	}
	var lines []string
	for _, r := range required {
		resource := strings.TrimSuffix("--"+kind+" "+humanize.Arg(r.ResourceName, "NAME"), " "+clusterResource)
		lines = append(lines, "Grant access with: minikafka acl allow "+user+" "+r.Operation+" "+resource)
	}
	remedy := cmp.Or(strings.Join(lines, "\n"), "Grant access to the "+kind+" with an ACL (minikafka acl allow)")
	if mayBeDenied {
		remedy += "\nA Deny ACL would override that; an administrator can check with: minikafka acl list " + user
	}
	return remedy
}

// annotateError adds an exit code and, for well-known failures, a suggested fix to a command's
// error. An unreachable broker explains an error or a gap, but does not fail a command that has
// succeeded without it.
func (s *session) annotateError(err error) error {
	f, code := new(exitError), new(kerr.Error)
	a := s.unreachable.Load()
	hasGap := err == nil && a != nil && len(s.Gaps().Messages()) > 0
	switch {
	case err == nil && !hasGap, errors.As(err, &f):
		return err
	case admin.IsNotFound(err):
		return &exitError{exitNotFound, err}
	case admin.IsAuthorizationError(err) && errors.As(err, &code):
		return fmt.Errorf("%w\n%s", err, s.accessRemedy(code))
	case errors.Is(err, kerr.MessageTooLarge):
		return fmt.Errorf("%w\nRaise the limit with: minikafka topic alter TOPIC -c max.message.bytes=SIZE\n"+
			"For a new topic, pass the same -c to topic create", err)
	case errors.As(err, &code) && !kclient.IsRetriable(err):
		return err
	case a != nil:
		ctx, cancel := context.WithTimeout(s.ctx, retryTimeout)
		defer cancel()
		if shared, _ := s.SharedAddresses(ctx); len(shared) > 0 { // On error, report the original failure.
			return exitErrorf(exitUnavailable, "%v\nGive each broker its own address in advertised.listeners",
				shared[0])
		}
		return exitErrorf(exitUnavailable, "broker %d is unreachable at its advertised address %s: %w\n%s",
			a.id, a.address, a.cause, s.advertisedAddressRemedy(a.id, a.cause))
	case errors.Is(err, kclient.ErrTimeout):
		return exitErrorf(exitUnavailable, "%w: %s", err, s.timeoutCause())
	case errors.Is(err, context.DeadlineExceeded):
		return exitErrorf(exitUnavailable, "request to %s timed out after %v: %s",
			s.servers, requestTimeout, s.timeoutCause())
	case errors.Is(err, admin.ErrUnavailable), errors.As(err, &code): // The Kafka error is retriable.
		return &exitError{exitUnavailable, err}
	}
	return err
}

// timeoutCause returns the result of a health check after a timeout. Causes precede their consequences in it.
func (s *session) timeoutCause() string {
	ctx, cancel := context.WithTimeout(s.ctx, diagnosisTimeout)
	defer cancel()
	r, err := s.Health(ctx)
	switch {
	case err != nil:
		return "the health check failed too: " + err.Error()
	case len(r.Problems) == 0 && r.IsRestricted:
		return "the cluster shows no problem to this user, so try again"
	case len(r.Problems) == 0:
		return "the cluster is healthy now, so try again"
	}
	return "the cluster reports: " + humanize.Line(r.Problems[0].Message) + "\n" + r.Problems[0].Remedy
}
