package admin

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// User logs in with a password (SCRAM). Those of other kinds are not known to the cluster.
type User struct {
	Name       string   `json:"name"`
	Mechanisms []string `json:"mechanisms"`
}

// Users are all, by name.
func (c *Cluster) Users(ctx context.Context) ([]User, error) {
	found, err := c.DescribeUserSCRAMs(ctx)
	if err != nil {
		return nil, err
	}
	users := []User{}
	for _, u := range found.Sorted() {
		one := User{u.User, []string{}}
		for _, info := range u.CredInfos {
			one.Mechanisms = append(one.Mechanisms, info.Mechanism.String())
		}
		users = append(users, one)
	}
	return users, nil
}

// SetPassword creates a user, or gives one another password. What leaves this process is salted and hashed.
func (c *Cluster) SetPassword(ctx context.Context, name, password string) (User, error) {
	u := User{name, []string{}}
	for _, mechanism := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} { // Kafka takes one of a user at a time
		answers, err := c.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: name, Mechanism: mechanism, Iterations: 4096, Password: password}})
		if err := cmp.Or(err, MutationError(answers[name].Err, answers[name].ErrMessage)); err != nil {
			return u, err
		}
		u.Mechanisms = append(u.Mechanisms, mechanism.String())
	}
	return u, nil
}

// DeleteUser takes all passwords of a user away.
func (c *Cluster) DeleteUser(ctx context.Context, name string) error {
	found, err := c.DescribeUserSCRAMs(ctx, name)
	if err != nil {
		return err
	}
	if errors.Is(found[name].Err, kerr.ResourceNotFound) {
		return errorf(ErrNotFound, "there is no user %q", name)
	}
	for _, info := range found[name].CredInfos {
		answers, err := c.AlterUserSCRAMs(ctx, []kadm.DeleteSCRAM{{User: name, Mechanism: info.Mechanism}}, nil)
		if err := cmp.Or(err, MutationError(answers[name].Err, answers[name].ErrMessage)); err != nil {
			return err
		}
	}
	return found[name].Err
}
