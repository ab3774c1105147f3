package console

import (
	"context"
	"errors"
	"net/http"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
)

type aclsResponse struct {
	listResponse[admin.ACL]
	// DisabledReason is set if ACLs are disabled because the cluster has no authorizer.
	DisabledReason string `json:"disabledReason,omitempty"`
}

// handleListACLs lists ACLs. The filter parameter matches a substring of the principal or resource
// name.
func handleListACLs(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.ACLs(ctx)
	if errors.Is(err, kerr.SecurityDisabled) {
		advice := "Start a development broker with --user NAME:PASSWORD, or set authorizer.class.name together with " +
			"super.users; see docs/operations/security.md."
		if c.remote != nil && !c.remote.IsMiniKafka {
			advice = "To enable them, set it together with super.users on all nodes, and restart them."
		}
		return aclsResponse{
			listResponse[admin.ACL]{Items: []admin.ACL{}},
			"ACLs are disabled because authorizer.class.name is not set. " + advice,
		}, nil
	}
	if err != nil {
		return nil, err
	}
	found, err := filterAndPaginate(r, all,
		func(acl admin.ACL) string { return acl.Principal + "\n" + acl.ResourceName },
		ascendingBy("principal", func(acl admin.ACL) string { return acl.Principal }),
		ascendingBy("permissionType", func(acl admin.ACL) string { return acl.PermissionType }),
		ascendingBy("operation", func(acl admin.ACL) string { return acl.Operation }),
		ascendingBy("resource", func(acl admin.ACL) string { return acl.ResourceType + " " + acl.ResourceName }),
		ascendingBy("patternType", func(acl admin.ACL) string { return acl.PatternType }),
		ascendingBy("host", func(acl admin.ACL) string { return acl.Host }))
	return aclsResponse{listResponse: found}, err
}

type defaultAccessResponse struct {
	// Access applies to a resource without ACLs. It is deny, allow, unrestricted (no authorizer) or unknown.
	Access string `json:"access"`
}

func handleGetDefaultAccess(ctx context.Context, c *clusterClient, _ *http.Request) (any, error) {
	rules, err := c.ReadAccess(ctx)
	switch {
	case err != nil:
		return nil, err
	case !rules.HasAuthorizer:
		return defaultAccessResponse{"unrestricted"}, nil
	case rules.Default == admin.ClosedByDefault:
		return defaultAccessResponse{"deny"}, nil
	case rules.Default == admin.OpenByDefault && !rules.IsHidden:
		return defaultAccessResponse{"allow"}, nil
	}
	return defaultAccessResponse{"unknown"}, nil
}

func handleCreateACL(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var acl admin.ACL
	if err := decodeJSONBody(r, &acl); err != nil {
		return nil, err
	}
	if err := c.CheckNewACLs(ctx, acl); err != nil {
		return nil, err
	}
	return c.CreateACL(ctx, acl)
}

func handleDeleteACL(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var acl admin.ACL
	if err := decodeJSONBody(r, &acl); err != nil {
		return nil, err
	}
	if _, err := acl.ToCreation(); err != nil { // It also fills in the defaults.
		return nil, err
	}
	if err := c.confirm(r, c.ACLDeletionEffects(ctx, acl)); err != nil {
		return nil, err
	}
	return c.DeleteACL(ctx, acl)
}
