package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/admin"
)

func userCommand() *cobra.Command {
	return family("user", "List, create and delete users that log in with a password (SCRAM)", listUsers(), createUser(), deleteUsers())
}

func listUsers() *cobra.Command {
	return asks(&cobra.Command{
		Use: "list", Short: "List users and how they log in", Args: named("", 0, 0), Example: "minikafka user list",
	}, func(s *session, _ []string) error {
		users, err := s.Users(s.ctx)
		if err != nil {
			return err
		}
		return s.show(users, func() {
			rows := [][]string{{"USER", "MECHANISMS"}}
			for _, u := range users {
				rows = append(rows, []string{u.Name, strings.Join(u.Mechanisms, ", ")})
			}
			s.rows(rows...)
		})
	})
}

func createUser() *cobra.Command {
	return asks(&cobra.Command{
		Use: "create USER", Short: "Create a user, or give one another password; the input is the password", Args: named("user", 1, 1),
		Example: "minikafka user create alice < password.txt",
	}, func(s *session, args []string) error {
		if isTerminal(s.in) {
			s.note("The password of %s, which is seen while you type it:", args[0])
		}
		password, err := bufio.NewReader(s.in).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if password = strings.TrimRight(password, "\r\n"); password == "" {
			return misuse("user create %s: the input is to be the password, and it is empty", args[0])
		}
		u, err := s.SetPassword(s.ctx, args[0], password)
		if err != nil {
			return fmt.Errorf("user %s is not created: %w", args[0], err)
		}
		return s.show(u, func() {
			s.printf("User %s has this password now. The properties of a client:\n\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n"+
				"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%[1]s\" password=\"…\";\n", args[0])
		})
	})
}

func deleteUsers() *cobra.Command {
	return completes(asks(&cobra.Command{
		Use: "delete USER…", Short: "Delete users: they cannot log in any more", Args: named("user", 1, -1), Example: "minikafka user delete alice",
	}, func(s *session, args []string) error {
		return s.each("Deleted user %s.\n", args, func(name string) error {
			err := s.DeleteUser(s.ctx, name)
			switch {
			case admin.IsNotFound(err):
				return fail(notThere, "there is no user %q: minikafka user list shows those that there are", name)
			case err != nil:
				return fmt.Errorf("user %s is not deleted: %w", name, err)
			}
			return nil
		})
	}), (*session).userNames)
}

func (s *session) userNames() []string {
	found, _ := s.DescribeUserSCRAMs(s.ctx)
	return slices.Sorted(maps.Keys(found))
}
