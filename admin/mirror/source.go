package mirror

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/bearer"
	"minikafka/internal/lib/certs"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/topics"
)

const (
	// NoGroups is the value of Mirror.Groups that selects no group.
	NoGroups = mirrorspec.NoGroups
	// dialTimeout bounds connecting to a source broker, and the client's own retries of a request.
	dialTimeout = 5 * time.Second
)

// newSource returns a client for a source cluster without connecting. A nil secret means PLAINTEXT.
func newSource(servers []string, secret *mirrorspec.Secret) (*cluster, error) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(servers...), kgo.ClientID(mirrorspec.ClientIDPrefix), kgo.DisableClientMetrics(),
		kgo.DialTimeout(dialTimeout), kgo.RetryTimeout(dialTimeout), kgo.MetadataMinAge(100 * time.Millisecond),
	}
	if secret == nil {
		secret = new(mirrorspec.Secret)
	}
	if err := secret.Validate(); err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "%v", err)
	}
	if secret.TLS != nil {
		opts = append(opts, kgo.Dialer(certs.Dialer(secret.TLSConfig).DialContext))
	}
	if a := secret.SASL; a != nil && a.OAuth != nil {
		opts = append(opts, kgo.SASL(a.OAuth))
	} else if a != nil {
		login := properties.Login{Mechanism: a.Mechanism, Username: a.Username, Password: a.Password}
		mechanism, _ := login.SASL() // Validate has accepted the mechanism.
		opts = append(opts, kgo.SASL(mechanism))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "invalid source address: %v", err)
	}
	return &cluster{client: client}, nil
}

// connectSource connects to the source of def and returns its cluster ID. It fails if def has
// another ID. The caller closes the cluster.
func connectSource(ctx context.Context, def *mirrorspec.Mirror, secret *mirrorspec.Secret) (*cluster, string, error) {
	source, err := newSource(def.BootstrapServers, secret)
	if err != nil {
		return nil, "", err
	}
	s, err := source.readMetadata(ctx, []string{}, false)
	if err != nil {
		err = explainSourceError(def, err)
	} else {
		err = checkSourceID(def, s)
	}
	if err != nil {
		source.close()
		return nil, "", err
	}
	return source, s.clusterID, nil
}

func checkSourceID(def *mirrorspec.Mirror, s *snapshot) error {
	if def.SourceClusterID == "" || def.SourceClusterID == s.clusterID {
		return nil
	}
	return admin.Errorf(admin.ErrRejected, "%s belongs to cluster %s, but the mirror's source is cluster %s; correct the address, or fail over and delete the mirror",
		strings.Join(def.BootstrapServers, ","), s.clusterID, def.SourceClusterID)
}

// explainSourceError names the source cluster in the error of a request to it, and suggests a fix.
func explainSourceError(def *mirrorspec.Mirror, err error) error {
	servers := strings.Join(def.BootstrapServers, ",")
	switch apiErr := new(kerr.Error); {
	case err == nil:
		return nil
	case errors.Is(err, kerr.SaslAuthenticationFailed), errors.Is(err, kerr.UnsupportedSaslMechanism),
		errors.Is(err, kerr.IllegalSaslState):
		errors.As(err, &apiErr)
		return admin.Errorf(admin.ErrRejected, "authentication to the source %s failed with %s; check security.protocol, sasl.mechanism and sasl.jaas.config in --source-config "+
			"(minikafka mirror alter replaces stored credentials)",
			servers, apiErr.Message)
	case errors.Is(err, bearer.ErrNoToken):
		return admin.Errorf(admin.ErrUnavailable, "authentication to the source %s failed: %v", servers, err)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return admin.Errorf(admin.ErrRejected,
			"failed to verify the TLS certificate of the source %s: %v; check the truststore in --source-config",
			servers, err)
	case errors.As(err, new(*kgo.ErrFirstReadEOF)):
		return admin.Errorf(admin.ErrUnavailable,
			"the source %s closed the connection; if it requires TLS or SASL, pass matching settings in --source-config",
			servers)
	case errors.As(err, &apiErr), isPermanent(err):
		return fmt.Errorf("source %s: %w", servers, err)
	}
	return admin.Errorf(admin.ErrUnavailable, "the source %s is unreachable: %v", servers, err)
}

// selector decides which topics and groups of the source a mirror copies.
type selector struct {
	topics, exclude, groups *regexp.Regexp // Nil if unset.
}

// newSelector returns the selector of a valid definition.
func newSelector(def *mirrorspec.Mirror) *selector {
	compile := func(expr string) *regexp.Regexp {
		if expr == "" {
			return nil
		}
		re := regexp.MustCompile(expr)
		re.Longest()
		return re
	}
	return &selector{compile(def.Topics), compile(def.Exclude), compile(def.Groups)}
}

func matchesEntirely(re *regexp.Regexp, name string) bool {
	span := re.FindStringIndex(name)
	return span != nil && span[1]-span[0] == len(name)
}

func (s *selector) selectsTopic(name string) bool {
	if !topics.IsMirrored(name) {
		return false
	}
	if s.topics != nil && !matchesEntirely(s.topics, name) {
		return false
	}
	return s.exclude == nil || !matchesEntirely(s.exclude, name)
}

func (s *selector) selectsGroup(name string) bool {
	if !admin.IsApplicationGroup(name) {
		return false
	}
	return s.groups == nil || matchesEntirely(s.groups, name)
}
