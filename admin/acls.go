package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Rule is one ACL, in Kafka's words.
type Rule struct {
	User      string `json:"user"` // "*": everybody
	Allowed   bool   `json:"allowed"`
	Operation string `json:"operation"`
	Kind      string `json:"kind"` // topic, group, …
	Name      string `json:"name"`
	Prefix    bool   `json:"prefix"` // Name is the begin of the names that are meant
	Host      string `json:"host"`
}

// NewRule is an entry as the protocol has it.
func NewRule(principal, host string, kind kmsg.ACLResourceType, name string, pattern kmsg.ACLResourcePatternType, operation kmsg.ACLOperation, permission kmsg.ACLPermissionType) Rule {
	return Rule{strings.TrimPrefix(principal, userPrefix), permission == kmsg.ACLPermissionTypeAllow, word(operation), word(kind), name,
		pattern == kmsg.ACLResourcePatternTypePrefixed, host}
}

// userPrefix begins all principals that there are.
const userPrefix = "User:"

// word is one of Kafka's constants as people write it.
func word(constant fmt.Stringer) string {
	return strings.ReplaceAll(strings.ToLower(constant.String()), "_", "-")
}

// Rules are all.
func (c *Cluster) Rules(ctx context.Context) ([]Rule, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, fmt.Errorf("%w %s", err, textOf(resp.ErrorMessage))
	}
	rules := []Rule{}
	for _, on := range resp.Resources {
		for _, e := range on.ACLs {
			rules = append(rules, NewRule(e.Principal, e.Host, on.ResourceType, on.ResourceName, on.ResourcePatternType, e.Operation, e.PermissionType))
		}
	}
	slices.SortFunc(rules, func(a, b Rule) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return rules, nil
}

// entry is the rule as the protocol has it: one, never a filter for many.
func (r *Rule) entry() (kmsg.CreateACLsRequestCreation, error) {
	e := kmsg.NewCreateACLsRequestCreation()
	var unknown, also error
	e.ResourceType, unknown = kmsg.ParseACLResourceType(r.Kind)
	e.Operation, also = kmsg.ParseACLOperation(r.Operation)
	switch {
	case unknown != nil || e.ResourceType == kmsg.ACLResourceTypeAny:
		return e, errorf(ErrInvalidArgument, "kind %q: it has to be topic, group, cluster, transactional-id, delegation-token or user", r.Kind)
	case also != nil || e.Operation == kmsg.ACLOperationAny:
		return e, errorf(ErrInvalidArgument, "operation %q: it has to be read, write, create, delete, alter, describe, describe-configs, alter-configs or all, for example", r.Operation)
	case r.User == "":
		return e, errorf(ErrInvalidArgument, "user is missing; * is everybody")
	case e.ResourceType == kmsg.ACLResourceTypeCluster:
		r.Name = cmp.Or(r.Name, "kafka-cluster")
	case r.Name == "":
		return e, errorf(ErrInvalidArgument, "name is missing: that of the %s; * is all", r.Kind)
	}
	r.Host = cmp.Or(r.Host, "*")
	e.ResourceName, e.Principal, e.Host = r.Name, userPrefix+r.User, r.Host
	if r.Prefix {
		e.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
	}
	e.PermissionType = kmsg.ACLPermissionTypeDeny
	if r.Allowed {
		e.PermissionType = kmsg.ACLPermissionTypeAllow
	}
	return e, nil
}

func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// CreateACL creates one ACL and returns it with its defaults filled in.
func (c *Cluster) CreateACL(ctx context.Context, rule Rule) (Rule, error) {
	entry, err := rule.entry()
	if err != nil {
		return Rule{}, err
	}
	req := kmsg.NewPtrCreateACLsRequest()
	req.Creations = append(req.Creations, entry)
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return Rule{}, err
	}
	for _, made := range resp.Results {
		if err := kerr.ErrorForCode(made.ErrorCode); err != nil {
			return Rule{}, MutationError(err, textOf(made.ErrorMessage))
		}
	}
	return rule, nil
}

// DeleteACL deletes the ACL that matches acl exactly and returns it with its defaults filled in.
// It returns ErrNotFound if there is no match.
func (c *Cluster) DeleteACL(ctx context.Context, rule Rule) (Rule, error) {
	e, err := rule.entry()
	if err != nil {
		return Rule{}, err
	}
	req := kmsg.NewPtrDeleteACLsRequest()
	req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{
		ResourceType: e.ResourceType, ResourceName: &e.ResourceName, ResourcePatternType: e.ResourcePatternType,
		Principal: &e.Principal, Host: &e.Host, Operation: e.Operation, PermissionType: e.PermissionType,
	})
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return Rule{}, err
	}
	for _, gone := range resp.Results {
		if err := kerr.ErrorForCode(gone.ErrorCode); err != nil {
			return Rule{}, MutationError(err, textOf(gone.ErrorMessage))
		}
		if len(gone.MatchingACLs) == 0 {
			return Rule{}, errorf(ErrNotFound, "there is no such rule")
		}
	}
	return rule, nil
}
