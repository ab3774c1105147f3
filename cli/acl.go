package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
)

func aclCommand() *cobra.Command {
	return parentCommand("acl", "List, create and delete ACLs", aclListCommand(), aclCreateCommand(true),
		aclCreateCommand(false), aclDeleteCommand())
}

func (s *session) printACLs(acls []admin.ACL) error {
	return s.printResult(acls, func() {
		rows := [][]string{{
			"PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE-TYPE", "RESOURCE-NAME", "PATTERN-TYPE", "HOST",
		}}
		for _, r := range acls {
			rows = append(rows, []string{
				humanize.Name(r.Principal), r.PermissionType, r.Operation, r.ResourceType,
				humanize.Name(r.ResourceName), r.PatternType, humanize.Name(r.Host),
			})
		}
		s.printTable(rows...)
	})
}

func aclListCommand() *cobra.Command {
	return withCompletion(adminCommand(&cobra.Command{
		Use:     "list [USER]",
		Short:   "List all ACLs, or those that apply to a user",
		Example: "minikafka acl list alice",
	}, func(s *session, args []string) error {
		acls, err := s.ACLs(s.ctx)
		if err != nil {
			return err
		}
		acls = slices.DeleteFunc(acls, func(r admin.ACL) bool {
			return len(args) > 0 && r.Principal != "User:"+args[0] && r.Principal != "User:*"
		})
		return s.printACLs(acls)
	}), (*session).userNames)
}

// aclResourceFlags holds the flags that select the resources of an ACL.
type aclResourceFlags struct {
	topics, groups, transactions []string
	cluster, prefix              bool
}

func (r *aclResourceFlags) register(f *pflag.FlagSet) {
	f.StringSliceVar(&r.topics, "topic", nil, "topic names; '*' matches all topics")
	f.StringSliceVar(&r.groups, "group", nil, "group IDs; '*' matches all groups")
	f.StringSliceVar(&r.transactions, "transactional-id", nil, "transactional IDs; '*' matches all IDs")
	f.BoolVar(&r.cluster, "cluster", false, "select the cluster resource")
	f.BoolVar(&r.prefix, "prefix", false, "treat the resource names as prefixes")
}

// newBuilder returns an ACL builder for the selected resources. args holds the user followed by the
// operations.
func (r *aclResourceFlags) newBuilder(args []string) (*kadm.ACLBuilder, error) {
	if len(r.topics)+len(r.groups)+len(r.transactions) == 0 && !r.cluster {
		return nil, usageError("missing resource: specify --topic, --group, --transactional-id or --cluster")
	}
	var operations []kadm.ACLOperation
	for _, name := range args[1:] {
		operation, err := kmsg.ParseACLOperation(name)
		if err != nil {
			return nil, usageError("invalid operation %q: expected read, write, create, delete, alter, describe, describe-configs, alter-configs or all", name)
		}
		operations = append(operations, operation)
	}
	pattern := kadm.ACLPatternLiteral
	if r.prefix {
		pattern = kadm.ACLPatternPrefixed
	}
	return kadm.NewACLs().MaybeTopics(r.topics...).MaybeGroups(r.groups...).MaybeTransactionalIDs(r.transactions...).
		MaybeClusters(r.cluster).
		ResourcePatternType(pattern).Operations(operations...), nil
}

// newACLs returns the ACLs that a builder of newBuilder creates.
func (r *aclResourceFlags) newACLs(args []string, permission string) (acls []admin.ACL) {
	acl := admin.ACL{
		Principal: "User:" + strings.TrimPrefix(args[0], "User:"), PermissionType: permission,
		PatternType: "literal", Host: "*",
	}
	if r.prefix {
		acl.PatternType = "prefixed"
	}
	resources := map[string][]string{"topic": r.topics, "group": r.groups, "transactional-id": r.transactions}
	if r.cluster {
		resources["cluster"] = []string{clusterResource}
	}
	for _, acl.ResourceType = range slices.Sorted(maps.Keys(resources)) {
		for _, acl.ResourceName = range resources[acl.ResourceType] {
			for _, acl.Operation = range args[1:] {
				acls = append(acls, acl)
			}
		}
	}
	return acls
}

// aclCreateCommand returns the "acl allow" command, or "acl deny" if allow is false.
func aclCreateCommand(allow bool) *cobra.Command {
	var resource aclResourceFlags
	cmd := &cobra.Command{
		Use:     "allow USER OPERATION…",
		Short:   "Allow a user to perform operations on resources; '*' matches all users",
		Example: "minikafka acl allow alice read --topic orders --group billing\nminikafka acl allow bob write create --topic logs- --prefix",
	}
	if !allow {
		cmd.Use = "deny USER OPERATION…"
		cmd.Short = "Deny a user operations on resources; deny takes precedence over allow"
		cmd.Example = "minikafka acl deny alice delete --topic '*'"
	}
	resource.register(cmd.Flags())
	return withCompletion(adminCommand(cmd, func(s *session, args []string) error {
		b, err := resource.newBuilder(args)
		if err != nil {
			return err
		}
		planned := resource.newACLs(args, cmd.Name())
		if err := s.CheckNewACLs(s.ctx, planned...); err != nil {
			return withExitCode(err, admin.ErrInvalidArgument)
		}
		closed := s.ResourcesClosedBy(s.ctx, planned...)
		b.Allow(args[0])
		if !allow {
			b.MaybeAllow().Deny(args[0])
		}
		b.PrefixUser()
		results, err := s.CreateACLs(s.ctx, b)
		if err != nil {
			return err
		}
		acls, errs := []admin.ACL{}, []error{}
		for _, a := range results {
			r := admin.NewACL(a.Principal, a.Host, a.Type, a.Name, a.Pattern, a.Operation, a.Permission)
			if a.Err != nil {
				errs = append(errs, fmt.Errorf("failed to create ACL for %s on %s %s: %w",
					r.Operation, r.ResourceType, r.ResourceName, rejection(a.Err, a.ErrMessage)))
			} else {
				acls = append(acls, r)
			}
		}
		if len(acls) == 0 && len(errs) > 0 {
			return errors.Join(errs...)
		}
		if similar := s.SimilarUser(s.ctx, planned[0].Principal); similar != "" && len(errs) == 0 {
			s.printNotice("No user with a password is named %s. This does not apply to user %s.",
				humanize.Name(args[0]), humanize.Name(similar))
		}
		if len(closed) > 0 && len(errs) == 0 {
			s.printNotice("This is the first ACL of %s. There, all but super users now need an allow ACL.",
				strings.Join(closed, ", "))
		}
		return errors.Join(s.printACLs(acls), errors.Join(errs...))
	}), (*session).userNames)
}

func aclDeleteCommand() *cobra.Command {
	var resource aclResourceFlags
	cmd := &cobra.Command{
		Use:     "delete USER [OPERATION…]",
		Short:   "Delete a user's ACLs on resources, for all operations unless some are given",
		Example: "minikafka acl delete alice read --topic orders",
	}
	withGuard(cmd, admin.Deletion, admin.WiderAccess)
	resource.register(cmd.Flags())
	return withCompletion(adminCommand(withDryRun(cmd), func(s *session, args []string) error {
		b, err := resource.newBuilder(args)
		if err != nil {
			return err
		}
		if len(args) == 1 {
			b.Operations(kadm.OpAny)
		}
		b.Allow(args[0]).AllowHosts().Deny(args[0]).DenyHosts().PrefixUser()
		acls, err := s.deleteACLs(b)
		if err != nil {
			return err
		}
		if len(acls) == 0 {
			return exitErrorf(exitNotFound, "no matching ACL found; see minikafka acl list %s",
				humanize.Arg(args[0], "USER"))
		}
		s.printDryRun("Would delete %s:", humanize.Count(len(acls), "ACL"))
		return s.printACLs(acls)
	}), (*session).userNames)
}

// deleteACLs returns the ACLs that match filter, and deletes them unless this is a dry run.
func (s *session) deleteACLs(filter *kadm.ACLBuilder) (acls []admin.ACL, _ error) {
	matches, err := s.DescribeACLs(s.ctx, filter) // Alter on the cluster implies Describe.
	for _, m := range matches {
		err = cmp.Or(err, rejection(m.Err, m.ErrMessage))
		for _, d := range m.Described {
			acls = append(acls, admin.NewACL(d.Principal, d.Host, d.Type, d.Name, d.Pattern, d.Operation, d.Permission))
		}
	}
	if err == nil {
		err = s.CheckAlterCluster(s.ctx)
	}
	if err != nil || len(acls) == 0 {
		return nil, err
	}
	var effects admin.Effects
	for _, acl := range acls {
		effects = append(effects, admin.Effectf(admin.Deletion, "this deletes the ACL %s", admin.FormatACL(acl))...)
	}
	if err := s.confirm(append(effects, s.ACLDeletionEffects(s.ctx, acls...)...)); err != nil || s.DryRun {
		return acls, err
	}
	results, err := s.DeleteACLs(s.ctx, filter)
	for _, r := range results {
		err = cmp.Or(err, rejection(r.Err, r.ErrMessage))
	}
	return acls, err
}
