package cli

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/textfile"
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
	return adminCommand(withGuard(&cobra.Command{
		Use:     "create USER",
		Short:   "Create a SCRAM user or change its password, read from standard input",
		Example: "minikafka user create alice < password.txt",
	}, admin.Deletion), func(s *session, args []string) error {
		name := humanize.Name(args[0])
		_, err := s.DescribeUser(s.ctx, args[0])
		exists := err == nil
		if !exists && !admin.IsNotFound(err) {
			return fmt.Errorf("failed to create user %s: %w", name, err)
		}
		var inherited []admin.ACL
		if exists {
			err = s.confirm(admin.Effectf(admin.Deletion,
				"user %s exists; replacing its password closes its connections", name))
		} else {
			inherited, err = s.UserACLs(s.ctx, args[0])
		}
		if err != nil {
			return err
		}
		password, err := s.readPassword(args[0])
		if err != nil {
			return err
		}
		u, err := s.SetPassword(s.ctx, args[0], password)
		if err != nil {
			return fmt.Errorf("failed to set the password of user %s: %w", name, err)
		}
		for _, acl := range inherited {
			s.printNotice("The new user has an existing ACL: %s", admin.FormatACL(acl))
		}
		return s.printResult(u, func() {
			s.printf("Set the password of user %s.\n", name)
			if exists {
				s.printf("The user existed, and its previous password no longer works.\n")
			}
			s.printSCRAMProperties(args[0])
		})
	})
}

// readPassword returns the first line of the input. The time until it arrives does not count toward the timeout.
func (s *session) readPassword(user string) (string, error) {
	input := textfile.NewReader("the password on standard input", s.in)
	if isTerminal(s.in) {
		input = s.in // After an empty line, the decoder would wait for the rest of a byte order mark.
		printQuestion(s.in, s.stderr, "Password for "+humanize.Name(user)+" (input is not hidden):\n")
	}
	lines := bufio.NewScanner(input)
	s.withoutTimeouts(func() { lines.Scan() })
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return "", textfile.TooLarge("the password", bufio.MaxScanTokenSize)
	} else if lines.Err() != nil {
		return "", lines.Err()
	}
	password := lines.Text()
	if password == "" {
		return "", usageError("user create %s: expected a password on standard input", user)
	}
	// Windows's "echo secret > file" writes the space too.
	if strings.TrimSpace(password) != password {
		return "", usageError("user create %s: the password starts or ends with white space; remove it", user)
	}
	return password, nil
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
	return withCompletion(adminCommand(withGuard(withDryRun(&cobra.Command{
		Use:     "delete USER…",
		Short:   "Delete users and their allow ACLs",
		Example: "minikafka user delete alice",
	}), admin.Deletion), func(s *session, args []string) error {
		var effects admin.Effects
		plans, errs := map[string]*admin.UserDeletion{}, map[string]error{}
		caller, _, _ := s.props.PasswordLogin()
		for _, name := range args {
			plans[name], errs[name] = s.PlanUserDeletion(s.ctx, name)
			errs[name] = cmp.Or(errs[name], admin.CheckOwnDeletion(name, caller))
			if errs[name] == nil {
				effects = append(effects, plans[name].Effects()...)
			}
		}
		if err := s.confirm(effects); err != nil {
			return err
		}
		return s.applyToEach("Deleted user %s.\n", args, func(name string) error {
			err := errs[name]
			if err == nil {
				err = s.DeleteUser(s.ctx, name)
			}
			switch {
			case admin.IsNotFound(err):
				return exitErrorf(exitNotFound, "user %q does not exist; see minikafka user list", name)
			case err != nil:
				return fmt.Errorf("failed to delete user %s: %w", humanize.Name(name), err)
			}
			s.printUserDeletion(plans[name])
			return nil
		})
	}), (*session).userNames)
}

func (s *session) printUserDeletion(d *admin.UserDeletion) {
	s.printDryRun("Would delete the SCRAM credentials of user %s.", humanize.Name(d.Name))
	for _, acl := range d.ACLs {
		s.printNotice("%s the ACL %s.", s.outcome("Deleted", "Would delete"), admin.FormatACL(acl))
	}
	if len(d.KeptACLs) > 0 {
		s.printNotice("%s %s for %s, because a resource without any ACL may be open to everyone.",
			s.outcome("Kept", "Would keep"), humanize.Count(len(d.KeptACLs), "ACL"),
			humanize.Name(admin.DeletedUserPrefix+d.Name))
	}
}

func (s *session) userNames() (names []string) {
	users, _ := s.Users(s.ctx) // On error, no names are suggested.
	for _, u := range users {
		names = append(names, u.Name)
	}
	return names
}
