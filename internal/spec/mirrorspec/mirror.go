// Package mirrorspec defines the configs and the status report of mirroring, which the controller,
// the brokers and the admin client share.
//
// A mirror is a named connection to a source cluster. It is stored in the cluster-default broker
// configs MirrorKey(name) and SecretKey(name). A mirror topic is a read-only copy of a source topic
// with the same offsets. Its state is stored in the topic config TopicKey.
package mirrorspec

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"minikafka/internal/lib/certs"
)

const (
	// Feature is the feature that a broker registers if it enforces the states of mirror topics. It
	// is never finalized.
	Feature = "minikafka.mirror"
	// ClientIDPrefix starts the client ID of a client that acts for a mirror. Only such a client can
	// add partitions to a read-only topic.
	ClientIDPrefix = "minikafka-mirror"
	// MaxValueBytes is the maximum length of a config value in a ConfigRecord.
	MaxValueBytes = 32767
	// NoGroups is the value of Mirror.Groups that selects no group.
	NoGroups = "^$"

	keyPrefix    = "minikafka.mirror."
	secretSuffix = ".secret"
	maxNameBytes = 64
)

// MirrorKey returns the broker config that holds the named Mirror.
func MirrorKey(name string) string { return keyPrefix + name }

// SecretKey returns the sensitive broker config that holds the Secret of the named mirror.
func SecretKey(name string) string { return keyPrefix + name + secretSuffix }

// ParseBrokerKey reverses MirrorKey and SecretKey. It does not validate the name.
func ParseBrokerKey(key string) (name string, isSecret, ok bool) {
	name, ok = strings.CutPrefix(key, keyPrefix)
	if !ok {
		return "", false, false
	}
	name, isSecret = strings.CutSuffix(name, secretSuffix)
	return name, isSecret, true
}

// ValidateName returns an error unless name has 1 to 64 letters, digits, hyphens and underscores.
func ValidateName(name string) error {
	invalid := func(r rune) bool {
		switch {
		case 'a' <= r && r <= 'z', 'A' <= r && r <= 'Z', '0' <= r && r <= '9':
			return false
		}
		return r != '-' && r != '_'
	}
	if name == "" || len(name) > maxNameBytes || strings.ContainsFunc(name, invalid) {
		return fmt.Errorf("invalid mirror name %q: use 1 to %d letters, digits, '-' and '_'", name, maxNameBytes)
	}
	return nil
}

// Mirror is the definition of a mirror. It contains no credentials.
type Mirror struct {
	// BootstrapServers lists brokers of the source cluster as HOST:PORT.
	BootstrapServers []string `json:"bootstrapServers"`
	// SourceClusterID is the ID of the source cluster. Partitions fail if BootstrapServers leads to
	// another cluster.
	SourceClusterID string `json:"sourceClusterId"`
	// RateBytesPerSecond limits the bytes that each broker copies. Zero means unlimited.
	RateBytesPerSecond int64 `json:"rateBytesPerSecond,omitempty"`
	// DeleteDelayMs is the minimum time for which a copy keeps the records that its source has deleted.
	DeleteDelayMs int64 `json:"deleteDelayMs,omitempty"`

	// Only the sync task and HoldsDeletions read the remaining fields.

	// Topics, Exclude and Groups are RE2 expressions that must match an entire name. If empty,
	// Topics and Groups match every name and Exclude matches none.
	Topics  string `json:"topics,omitempty"`
	Exclude string `json:"exclude,omitempty"`
	Groups  string `json:"groups,omitempty"`
	Prefix  string `json:"prefix,omitempty"` // Prepended to the names of the source topics.
	ACLs    bool   `json:"acls,omitempty"`   // Copy ACLs.
	// MaxRPOMs is the RPO above which the cluster's health is degraded. Zero means one minute.
	MaxRPOMs int64 `json:"maxRpoMs,omitempty"`
	// Paused suspends the sync task. Copying depends only on the State of each topic.
	Paused bool `json:"paused,omitempty"`
}

// HoldsDeletions reports whether a copy keeps the records that its source has deleted until the sync
// task releases them. Without groups, there are no offsets that could still refer to those records.
func (m Mirror) HoldsDeletions() bool { return m.Groups != NoGroups || m.DeleteDelayMs > 0 }

// Encode returns the value of the config MirrorKey.
func (m Mirror) Encode() string { return encodeJSON(m) }

// ParseMirror decodes and validates the value of the config MirrorKey. It ignores unknown fields,
// which a newer version may have written.
func ParseMirror(value string) (Mirror, error) {
	var m Mirror
	if err := json.Unmarshal([]byte(value), &m); err != nil {
		return Mirror{}, fmt.Errorf("invalid mirror definition: %w", err)
	}
	return m, m.Validate()
}

// Validate returns an error that names the first invalid field.
func (m Mirror) Validate() error {
	switch {
	case len(m.BootstrapServers) == 0:
		return errors.New("mirror definition has no bootstrapServers")
	case m.SourceClusterID == "":
		return errors.New("mirror definition has no sourceClusterId")
	case m.RateBytesPerSecond < 0:
		return fmt.Errorf("invalid rateBytesPerSecond %d: use 0 for no limit", m.RateBytesPerSecond)
	case m.DeleteDelayMs < 0:
		return fmt.Errorf("invalid deleteDelayMs %d: use 0 for no delay", m.DeleteDelayMs)
	case m.MaxRPOMs < 0:
		return fmt.Errorf("invalid maxRpoMs %d: must be positive", m.MaxRPOMs)
	case m.ACLs && m.Prefix != "":
		return errors.New("a mirror with a topic prefix cannot copy ACLs")
	}
	for _, address := range m.BootstrapServers {
		host, port, _ := net.SplitHostPort(address)
		if n, err := strconv.ParseUint(port, 10, 16); host == "" || err != nil || n == 0 {
			return fmt.Errorf("invalid bootstrap server %q: use HOST:PORT", address)
		}
	}
	for _, expr := range []string{m.Topics, m.Exclude, m.Groups} {
		if _, err := regexp.Compile(expr); err != nil {
			return fmt.Errorf("invalid regular expression %q: %w", expr, err)
		}
	}
	return nil
}

// Secret holds the security settings for the source cluster. The zero value means PLAINTEXT, as
// does a mirror without the config SecretKey.
type Secret struct {
	TLS  *TLS  `json:"tls,omitempty"`
	SASL *SASL `json:"sasl,omitempty"`
}

// TLS holds PEM text instead of file names, because every broker needs the same settings.
type TLS struct {
	CA          string `json:"ca,omitempty"`          // If empty, the system's roots are trusted.
	Certificate string `json:"certificate,omitempty"` // Client certificate chain.
	Key         string `json:"key,omitempty"`         // Unencrypted private key of Certificate.
	// SkipHostnameVerification corresponds to an empty ssl.endpoint.identification.algorithm. The
	// certificate chain is still verified.
	SkipHostnameVerification bool `json:"skipHostnameVerification,omitempty"`
}

// SASL holds the credentials for the source cluster.
type SASL struct {
	Mechanism string `json:"mechanism"` // PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER.
	Username  string `json:"username"`
	Password  string `json:"password"`
	OAuth     *OAuth `json:"oauth,omitempty"` // Set if and only if Mechanism is OAUTHBEARER.
}

// Encode returns the value of the config SecretKey.
func (s Secret) Encode() string { return encodeJSON(s) }

// String keeps the credentials out of formatted output.
func (Secret) String() string { return "[hidden]" }

// ParseSecret decodes and validates the value of the config SecretKey. The empty string gives the
// zero Secret. Errors never quote the value. Unknown fields are rejected, because ignoring a
// misspelled "tls" would send the password unencrypted.
func ParseSecret(value string) (Secret, error) {
	var s Secret
	if value == "" {
		return s, nil
	}
	decoder := json.NewDecoder(strings.NewReader(value))
	decoder.DisallowUnknownFields()
	if !json.Valid([]byte(value)) || decoder.Decode(&s) != nil {
		return Secret{}, errors.New(`invalid mirror secret: expected a JSON object with the fields "tls" and "sasl"`)
	}
	return s, s.Validate()
}

// Validate returns an error if the settings cannot be used to connect.
func (s Secret) Validate() error {
	switch a := s.SASL; {
	case a == nil:
	case (a.Mechanism == oauthBearer) != (a.OAuth != nil):
		return errors.New(`the field "oauth" is required for the SASL mechanism OAUTHBEARER, and only for it`)
	case a.OAuth != nil:
		if err := a.OAuth.client().Validate(); err != nil {
			return err
		}
	case a.Mechanism != "PLAIN" && a.Mechanism != "SCRAM-SHA-256" && a.Mechanism != "SCRAM-SHA-512":
		return errors.New(
			"unsupported SASL mechanism for a mirror: use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER")
	case a.Username == "" || a.Password == "":
		return errors.New("SASL authentication to the source cluster needs a username and a password")
	}
	_, err := s.TLSConfig("")
	return err
}

// TLSConfig returns the configuration for a connection to host, or nil if TLS is not used.
func (s Secret) TLSConfig(host string) (*tls.Config, error) {
	if s.TLS == nil {
		return nil, nil
	}
	return certs.Client(*s.TLS).Config(host)
}

func encodeJSON(v any) string {
	data, _ := json.Marshal(v) // The types of this package always encode.
	return string(data)
}
