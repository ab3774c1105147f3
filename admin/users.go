package admin

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"hash"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/userspec"
)

// scramIterations is Kafka's minimum and default.
const scramIterations = 4096

// User is a user with SCRAM credentials. Users of other SASL mechanisms are not stored in the
// cluster metadata.
type User struct {
	Name       string   `json:"name"`
	Mechanisms []string `json:"mechanisms"`
}

// Users returns all SCRAM users, sorted by name.
func (c *Cluster) Users(ctx context.Context) ([]User, error) {
	described, err := kclient.DescribeUsers(ctx, c.raw)
	if err != nil {
		return nil, err
	}
	users := []User{}
	for _, u := range described {
		user := User{u.User, []string{}}
		for _, info := range u.CredentialInfos {
			user.Mechanisms = append(user.Mechanisms, kadm.ScramMechanism(info.Mechanism).String())
		}
		users = append(users, user)
	}
	return users, nil
}

// DescribeUser returns a SCRAM user, or ErrNotFound.
func (c *Cluster) DescribeUser(ctx context.Context, name string) (User, error) {
	u := User{name, []string{}}
	described, err := c.DescribeUserSCRAMs(ctx, name)
	if errors.Is(described[name].Err, kerr.ResourceNotFound) {
		return u, Errorf(ErrNotFound, "user %q does not exist", name)
	}
	for _, info := range described[name].CredInfos {
		u.Mechanisms = append(u.Mechanisms, info.Mechanism.String())
	}
	return u, cmp.Or(err, described[name].Err)
}

// SetPassword creates or replaces a user's SCRAM-SHA-256 and SCRAM-SHA-512 credentials. Only the
// salted hash is sent to the broker. It returns ErrInvalidArgument if the password contains "${".
// If a JAAS config has another password for the user, it stores the credentials and returns ErrRejected.
func (c *Cluster) SetPassword(ctx context.Context, name, password string) (User, error) {
	u := User{name, []string{}}
	if config.HasPlaceholder(password) { // The name of the variable would become a guessable password.
		return u, Errorf(ErrInvalidArgument,
			"the password contains an unresolved ${...} placeholder; pass the password itself")
	}
	// This comes first, because the change closes the caller's connections if the user is its own.
	inJAAS, err := CheckJAASUsers(ctx, c.raw, map[string]string{name: password})
	if err != nil {
		return u, err
	}
	// Kafka allows only one credential change per user in a request.
	for _, m := range []struct {
		mechanism kadm.ScramMechanism
		newHash   func() hash.Hash
	}{{kadm.ScramSha256, sha256.New}, {kadm.ScramSha512, sha512.New}} {
		salt := userspec.PairedSalt([]byte(rand.Text()))
		salted, err := pbkdf2.Key(m.newHash, password, salt, scramIterations, m.newHash().Size())
		if err != nil {
			return u, err
		}
		results, err := c.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{
			User: name, Mechanism: m.mechanism, Iterations: scramIterations, Salt: salt, SaltedPassword: salted,
		}})
		if err := cmp.Or(err, MutationError(results[name].Err, results[name].ErrMessage)); err != nil {
			return u, err
		}
		u.Mechanisms = append(u.Mechanisms, m.mechanism.String())
	}
	return u, inJAAS[name]
}

// CheckJAASUsers returns an ErrRejected for each user whose password in a broker's JAAS config would survive a
// change. passwords has the users' new passwords, or "" for a deletion. Apache Kafka does not reveal such users.
func CheckJAASUsers(ctx context.Context, to kmsg.Requestor, passwords map[string]string) (map[string]error, error) {
	all, _, err := kclient.CallExtension(ctx, to, privatetag.JAASUsers, userspec.JAASQuery{})
	if err != nil {
		return nil, err
	}
	rejected := map[string]error{}
	for name, password := range passwords {
		listeners := all[name]
		consequence := "can only be deleted there"
		if len(listeners) > 0 && password != "" {
			query := userspec.JAASQuery{User: name, Salt: []byte(rand.Text())}
			query.Hash, err = userspec.HashPassword(password, query.Salt)
			if err != nil {
				return nil, err
			}
			differing, _, err := kclient.CallExtension(ctx, to, privatetag.JAASUsers, query)
			if err != nil {
				return nil, err
			}
			listeners = differing[name]
			consequence = "its other password still works with PLAIN, although the SCRAM password was set"
		}
		if len(listeners) > 0 {
			rejected[name] = Errorf(ErrRejected, "the user is in the JAAS config of listener %s, and %s; "+
				"remove the option %s from sasl.jaas.config or the JAAS file, and restart the brokers",
				strings.Join(listeners, ", "), consequence, humanize.Name("user_"+name))
		}
	}
	return rejected, nil
}
