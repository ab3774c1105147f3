package web

import (
	"context"
	"errors"
	"net/http"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
)

type rulesView struct {
	list[admin.Rule]
	Off string `json:"off,omitempty"` // why there are no rules at all
}

// listRules: ?filter=a part of the user or the name.
func listRules(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.Rules(ctx)
	if errors.Is(err, kerr.SecurityDisabled) {
		return rulesView{list[admin.Rule]{Items: []admin.Rule{}}, "The cluster has no authorizer.class.name: whoever reaches it may do everything."}, nil
	}
	if err != nil {
		return nil, err
	}
	found, err := filtered(r, all, func(rule admin.Rule) string { return rule.User + "\n" + rule.Name })
	return rulesView{list: found}, err
}

func createRule(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var acl admin.Rule
	if err := body(r, &acl); err != nil {
		return nil, err
	}
	return c.CreateACL(ctx, acl)
}

func deleteRule(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var acl admin.Rule
	if err := body(r, &acl); err != nil {
		return nil, err
	}
	return c.DeleteACL(ctx, acl)
}
