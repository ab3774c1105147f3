package admin

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
)

// User is a user with SCRAM credentials. Users of other SASL mechanisms are not stored in the
// cluster metadata.
type User struct {
	Name       string   `json:"name"`
	Mechanisms []string `json:"mechanisms"`
}

// Users returns all SCRAM users, sorted by name.
func (c *Cluster) Users(ctx context.Context) ([]User, error) {
	described, err := c.DescribeUserSCRAMs(ctx)
	if err != nil {
		return nil, err
	}
	users := []User{}
	for _, u := range described.Sorted() {
		user := User{u.User, []string{}}
		for _, info := range u.CredInfos {
			user.Mechanisms = append(user.Mechanisms, info.Mechanism.String())
		}
		users = append(users, user)
	}
	return users, nil
}

// SetPassword creates or replaces a user's SCRAM-SHA-256 and SCRAM-SHA-512 credentials. Only the
// salted hash is sent to the broker. It returns ErrInvalidArgument if the password contains "${".
func (c *Cluster) SetPassword(ctx context.Context, name, password string) (User, error) {
	u := User{name, []string{}}
	if config.HasPlaceholder(password) { // The name of the variable would become a guessable password.
		return u, Errorf(ErrInvalidArgument,
			"the password contains an unresolved ${...} placeholder; pass the password itself")
	}
	// Kafka allows only one credential change per user in a request.
	for _, mechanism := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		results, err := c.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{
			User:       name,
			Mechanism:  mechanism,
			Iterations: 4096,
			Password:   password,
		}})
		if err := cmp.Or(err, MutationError(results[name].Err, results[name].ErrMessage)); err != nil {
			return u, err
		}
		u.Mechanisms = append(u.Mechanisms, mechanism.String())
	}
	return u, nil
}

// DeleteUser deletes all SCRAM credentials of a user. It returns ErrNotFound if there are none. It honors DryRun.
func (c *Cluster) DeleteUser(ctx context.Context, name string) error {
	described, err := c.DescribeUserSCRAMs(ctx, name)
	if err != nil {
		return err
	}
	if errors.Is(described[name].Err, kerr.ResourceNotFound) {
		return Errorf(ErrNotFound, "user %q does not exist", name)
	}
	if c.DryRun {
		return cmp.Or(described[name].Err, c.CheckAlterCluster(ctx))
	}
	for _, info := range described[name].CredInfos {
		results, err := c.AlterUserSCRAMs(ctx, []kadm.DeleteSCRAM{{User: name, Mechanism: info.Mechanism}}, nil)
		if err := cmp.Or(err, MutationError(results[name].Err, results[name].ErrMessage)); err != nil {
			return err
		}
	}
	return described[name].Err
}
