package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/lib/humanize"
)

// maxExposedNames limits the topics that one effect names.
const maxExposedNames = 5

// Access holds the rules by which a cluster lets clients read topics. The zero value lets everyone read everything.
type Access struct {
	ACLs          []ACL
	HasAuthorizer bool
	Default       DefaultAccess
	// IsHidden is true if the cluster has an authorizer, and the principal may not list the ACLs.
	IsHidden bool
	// Err is set with IsHidden if the ACLs could not be listed for another reason than a denial.
	Err error
}

// ReadAccess returns the cluster's rules. It works with Apache Kafka.
func (c *Cluster) ReadAccess(ctx context.Context) (Access, error) {
	acls, err := c.ACLs(ctx)
	switch {
	case errors.Is(err, kerr.SecurityDisabled):
		return Access{}, nil
	case IsAuthorizationError(err):
		return Access{HasAuthorizer: true, IsHidden: true}, nil
	case err != nil:
		return Access{}, err
	}
	return Access{ACLs: acls, HasAuthorizer: true, Default: c.defaultAccess(ctx)}, nil
}

// isOpen reports whether everyone is known to be able to read a topic.
func (a Access) isOpen(topic string) bool { return a.Default == OpenByDefault && a.mayBeOpen(topic) }

// mayBeOpen is like isOpen, but counts an unknown default as open.
func (a Access) mayBeOpen(topic string) bool {
	hasACL := slices.ContainsFunc(a.ACLs, func(acl ACL) bool { return acl.MatchesResource("topic", topic) })
	return !a.IsHidden && a.Default.MayBeOpen() && !hasACL
}

// readRules returns the ACLs with a permission type that decide who reads a topic.
func (a Access) readRules(permissionType, topic string) (rules []ACL) {
	for _, acl := range a.ACLs {
		decidesReads := acl.Operation == "read" || acl.Operation == "all"
		if acl.PermissionType == permissionType && decidesReads && acl.MatchesResource("topic", topic) {
			rules = append(rules, acl)
		}
	}
	return rules
}

// isCoveredBy reports whether one of rules applies to every client that the ACL applies to.
func (r *ACL) isCoveredBy(rules []ACL) bool {
	return slices.ContainsFunc(rules, func(rule ACL) bool {
		hasPrincipal := rule.Principal == r.Principal || rule.Principal == "User:*"
		return hasPrincipal && (rule.Host == r.Host || rule.Host == "*")
	})
}

// sharesPrincipal reports whether both ACLs apply to some principal.
func (r *ACL) sharesPrincipal(other ACL) bool {
	return r.Principal == other.Principal || r.Principal == "User:*" || other.Principal == "User:*"
}

// TopicCopy names a topic and its copy.
type TopicCopy struct{ Source, Copy string }

// CopyAccessEffects returns the ways in which clients could read copies although they may not read the sources.
//
// An Allow that the destination has for the source's name, or literally for the copy's, is the destination's
// decision. It counts only against a Deny of the source.
func CopyAccessEffects(source, destination Access, copies []TopicCopy) (effects Effects) {
	exposed := map[string][]string{} // By the predicate of the message.
	for _, c := range copies {
		for _, how := range findExposures(source, destination, c) {
			exposed[how] = append(exposed[how], c.Copy)
		}
	}
	for _, how := range slices.Sorted(maps.Keys(exposed)) {
		names := slices.Compact(slices.Sorted(slices.Values(exposed[how])))
		effects = append(effects,
			Effectf(WiderAccess, "%s: the copy %s", "topic "+ListNames(names, maxExposedNames), how)...)
	}
	return effects
}

// findExposures returns a predicate for each reason why more clients can read a copy than its source.
func findExposures(source, destination Access, c TopicCopy) (found []string) {
	denies, allows := source.readRules("deny", c.Source), destination.readRules("allow", c.Copy)
	losesAuthorizer := source.HasAuthorizer && !destination.HasAuthorizer
	switch {
	case losesAuthorizer, destination.mayBeOpen(c.Copy) && !source.isOpen(c.Source):
		return []string{"may be open to everyone, because no ACL protects it as in the source"}
	case source.IsHidden && (destination.IsHidden || len(allows) > 0), destination.IsHidden && len(denies) > 0:
		if err := cmp.Or(source.Err, destination.Err); err != nil {
			return []string{"may lack a Deny ACL of the source, and they cannot be compared: " + ErrorMessage(err)}
		}
		return []string{"may lack a Deny ACL of the source, and comparing them needs the Describe ACL on the cluster"}
	}
	kept := destination.readRules("deny", c.Copy)
	for _, deny := range denies {
		if !deny.isCoveredBy(kept) && slices.ContainsFunc(allows, deny.sharesPrincipal) {
			found = append(found,
				"can be read by "+humanize.Name(deny.Principal)+", because it lacks the source's Deny ACL")
		}
	}
	if source.isOpen(c.Source) {
		return found
	}
	granted := slices.Concat(source.readRules("allow", c.Source), destination.readRules("allow", c.Source))
	for _, allow := range allows {
		if allow.PatternType == "prefixed" && !allow.isCoveredBy(granted) && !allow.isCoveredBy(kept) {
			found = append(found,
				"can be read by "+humanize.Name(allow.Principal)+", unlike its source, because of the "+
					"ACL for the prefix "+humanize.Name(allow.ResourceName))
		}
	}
	return found
}
