package cli

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
)

func aclCommand() *cobra.Command {
	return family("acl", "List, add and delete the rules of who may do what", listRules(), addRules(true), addRules(false), deleteRules())
}

func (s *session) showRules(rules []admin.Rule) error {
	return s.show(rules, func() {
		rows := [][]string{{"USER", "MAY", "OPERATION", "ON", "FROM"}}
		for _, r := range rules {
			may, on, from := "yes", r.Kind+" "+r.Name, "everywhere"
			if !r.Allowed {
				may = "no"
			}
			if r.Prefix {
				on += "…"
			}
			if r.Host != "*" {
				from = r.Host
			}
			rows = append(rows, []string{r.User, may, r.Operation, on, from})
		}
		s.rows(rows...)
	})
}

func listRules() *cobra.Command {
	return completes(asks(&cobra.Command{
		Use: "list [USER]", Short: "List the rules, or those for a user", Args: named("user", 0, 1), Example: "minikafka acl list alice",
	}, func(s *session, args []string) error {
		rules, err := s.Rules(s.ctx)
		if err != nil {
			return err
		}
		rules = slices.DeleteFunc(rules, func(r admin.Rule) bool { return len(args) > 0 && r.User != args[0] && r.User != "*" })
		return s.showRules(rules)
	}), (*session).userNames)
}

// resources are the flags that say what a rule is about.
type resources struct {
	topics, groups, transactions []string
	cluster, prefix              bool
}

func (r *resources) register(f *pflag.FlagSet) {
	f.StringSliceVar(&r.topics, "topic", nil, "on these topics; '*': on all")
	f.StringSliceVar(&r.groups, "group", nil, "on these groups; '*': on all")
	f.StringSliceVar(&r.transactions, "transactional-id", nil, "on these transactional ids; '*': on all")
	f.BoolVar(&r.cluster, "cluster", false, "on the cluster itself")
	f.BoolVar(&r.prefix, "prefix", false, "on all whose name begins so")
}

// rules begins some for a user, which are about these resources; args are the user and operations.
func (r *resources) rules(args []string) (*kadm.ACLBuilder, error) {
	if len(r.topics)+len(r.groups)+len(r.transactions) == 0 && !r.cluster {
		return nil, misuse("on what? --topic, --group, --transactional-id or --cluster")
	}
	var operations []kadm.ACLOperation
	for _, name := range args[1:] {
		operation, err := kmsg.ParseACLOperation(name)
		if err != nil {
			return nil, misuse("%q is no operation: there are read, write, create, delete, alter, describe, describe-configs, alter-configs and all", name)
		}
		operations = append(operations, operation)
	}
	pattern := kadm.ACLPatternLiteral
	if r.prefix {
		pattern = kadm.ACLPatternPrefixed
	}
	return kadm.NewACLs().MaybeTopics(r.topics...).MaybeGroups(r.groups...).MaybeTransactionalIDs(r.transactions...).MaybeClusters(r.cluster).
		ResourcePatternType(pattern).Operations(operations...), nil
}

// addRules is allow, or deny.
func addRules(allow bool) *cobra.Command {
	var on resources
	cmd := &cobra.Command{
		Use: "allow USER OPERATION…", Short: "Let a user do something; '*' is everybody", Args: named("user and operation", 2, -1),
		Example: "minikafka acl allow alice read --topic orders --group billing\nminikafka acl allow bob write create --topic logs- --prefix",
	}
	if !allow {
		cmd.Use, cmd.Short = "deny USER OPERATION…", "Forbid a user something, which is stronger than what allows it"
		cmd.Example = "minikafka acl deny alice delete --topic '*'"
	}
	on.register(cmd.Flags())
	return completes(asks(cmd, func(s *session, args []string) error {
		b, err := on.rules(args)
		if err != nil {
			return err
		}
		if b.Allow(args[0]); !allow {
			b.MaybeAllow().Deny(args[0])
		}
		b.PrefixUser()
		answers, err := s.CreateACLs(s.ctx, b)
		if err != nil {
			return err
		}
		rules, errs := []admin.Rule{}, []error{}
		for _, a := range answers {
			r := admin.NewRule(a.Principal, a.Host, a.Type, a.Name, a.Pattern, a.Operation, a.Permission)
			if a.Err != nil {
				errs = append(errs, fmt.Errorf("no rule for %s on %s %s: %w", r.Operation, r.Kind, r.Name, told(a.Err, a.ErrMessage)))
			} else {
				rules = append(rules, r)
			}
		}
		return errors.Join(s.showRules(rules), errors.Join(errs...))
	}), (*session).userNames)
}

func deleteRules() *cobra.Command {
	var on resources
	cmd := &cobra.Command{
		Use: "delete USER [OPERATION…]", Short: "Delete what allows or forbids a user something; without an operation: anything there", Args: named("user", 1, -1),
		Example: "minikafka acl delete alice read --topic orders",
	}
	on.register(cmd.Flags())
	return completes(asks(cmd, func(s *session, args []string) error {
		b, err := on.rules(args)
		if err != nil {
			return err
		}
		if len(args) == 1 {
			b.Operations(kadm.OpAny)
		}
		b.Allow(args[0]).AllowHosts().Deny(args[0]).DenyHosts().PrefixUser()
		answers, err := s.DeleteACLs(s.ctx, b)
		if err != nil {
			return err
		}
		rules := []admin.Rule{}
		for _, a := range answers {
			if a.Err != nil {
				return told(a.Err, a.ErrMessage)
			}
			for _, d := range a.Deleted {
				rules = append(rules, admin.NewRule(d.Principal, d.Host, d.Type, d.Name, d.Pattern, d.Operation, d.Permission))
			}
		}
		if len(rules) == 0 {
			return fail(notThere, "there is no such rule: minikafka acl list %s shows those that there are", args[0])
		}
		return s.showRules(rules)
	}), (*session).userNames)
}
