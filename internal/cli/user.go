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

	"minikafka/internal/admin"
	"minikafka/internal/lib/humanize"
)

func userCommand() *cobra.Command {
	return parentCommand("user", "List, create and delete SCRAM users", userListCommand(), userCreateCommand(),
		userDeleteCommand())
}

func userListCommand() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:     "list",
		Short:   "List SCRAM users and their mechanisms",
		Example: "minikafka user list",
	}, func(s *session, _ []string) error {
		users, err := s.Users(s.ctx)
		if err != nil {
			return err
		}
		return s.printResult(users, func() {
			rows := [][]string{{"USER", "MECHANISMS"}}
			for _, u := range users {
				rows = append(rows, []string{humanize.Name(u.Name), strings.Join(u.Mechanisms, ", ")})
			}
			s.printTable(rows...)
		})
	})
}

func userCreateCommand() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:     "create USER",
		Short:   "Create a SCRAM user or change its password, read from standard input",
		Example: "minikafka user create alice < password.txt",
	}, func(s *session, args []string) error {
		if isTerminal(s.in) {
			s.printHint("Password for %s (input is not hidden):", humanize.Name(args[0]))
		}
		password, err := bufio.NewReader(s.in).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		password = strings.TrimRight(password, "\r\n")
		if password == "" {
			return usageError("user create %s: expected a password on standard input", args[0])
		}
		u, err := s.SetPassword(s.ctx, args[0], password)
		if err != nil {
			return fmt.Errorf("failed to create user %s: %w", humanize.Name(args[0]), err)
		}
		return s.printResult(u, func() {
			s.printf("Set the password of user %s.\n", humanize.Name(args[0]))
			s.printSCRAMProperties(args[0])
		})
	})
}

// printSCRAMProperties prints client properties for each listener that offers SCRAM.
func (s *session) printSCRAMProperties(user string) {
	listeners, err := s.SCRAMListeners(s.ctx)
	switch {
	case err != nil:
		s.printf("The user can authenticate on listeners that enable SCRAM-SHA-256 or SCRAM-SHA-512.\n")
	case len(listeners) == 0:
		_, _ = fmt.Fprintln(s.stderr, "warning: no listener offers SCRAM, so the user cannot authenticate yet. "+
			"Add a SASL_SSL listener with SCRAM-SHA-512 in sasl.enabled.mechanisms.")
	}
	for _, l := range listeners {
		s.printf("\nClient properties for listener %s:\n\n", l.Name)
		if l.Address != "" {
			s.printf("bootstrap.servers=%s\n", l.Address)
		}
		s.printf("security.protocol=%s\nsasl.mechanism=%s\n"+
			"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=\"…\";\n",
			l.SecurityProtocol, l.Mechanism, user)
	}
}

func userDeleteCommand() *cobra.Command {
	return withCompletion(adminCommand(withDryRun(&cobra.Command{
		Use:     "delete USER…",
		Short:   "Delete the SCRAM credentials of users",
		Example: "minikafka user delete alice",
	}), func(s *session, args []string) error {
		return s.applyToEach("Deleted user %s.\n", args, func(name string) error {
			err := s.DeleteUser(s.ctx, name)
			switch {
			case admin.IsNotFound(err):
				return exitErrorf(exitNotFound, "user %q does not exist; see minikafka user list", name)
			case err != nil:
				return fmt.Errorf("failed to delete user %s: %w", humanize.Name(name), err)
			}
			s.printDryRun("Would delete the SCRAM credentials of user %s.", humanize.Name(name))
			return nil
		})
	}), (*session).userNames)
}

func (s *session) userNames() []string {
	found, _ := s.DescribeUserSCRAMs(s.ctx)
	return slices.Sorted(maps.Keys(found))
}
