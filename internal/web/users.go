package web

import (
	"context"
	"net/http"
	"strings"

	"minikafka/internal/admin"
)

// handleListUsers lists SCRAM users. The filter parameter matches a substring of the name.
func handleListUsers(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.Users(ctx)
	if err != nil {
		return nil, err
	}
	name := func(u admin.User) string { return u.Name }
	return filterAndPaginate(r, all, name, ascendingBy("name", name),
		ascendingBy("mechanisms", func(u admin.User) string { return strings.Join(u.Mechanisms, ",") }))
}

func (c *Console) handleUpsertUser(ctx context.Context, cluster *clusterClient, r *http.Request) (any, error) {
	if err := c.opts.Login.requireSecureTransport(r); err != nil {
		return nil, err
	}
	var u struct {
		Name     string `json:"name"`
		Password string `json:"password"`
	}
	if err := decodeJSONBody(r, &u); err != nil {
		return nil, err
	}
	if u.Name == "" || u.Password == "" {
		return nil, httpErrorf(http.StatusBadRequest, "name and password are required")
	}
	return cluster.SetPassword(ctx, u.Name, u.Password)
}

func handleDeleteUser(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	name := r.PathValue("user")
	return resourceNameResponse{name}, c.DeleteUser(ctx, name)
}
