package web

import (
	"context"
	"net/http"

	"minikafka/admin"
)

// listUsers: ?filter=a part of the name.
func listUsers(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.Users(ctx)
	if err != nil {
		return nil, err
	}
	return filtered(r, all, func(u admin.User) string { return u.Name })
}

func (c *Console) putUser(ctx context.Context, cluster *clusterClient, r *http.Request) (any, error) {
	if err := c.o.Login.overheard(r); err != nil {
		return nil, err
	}
	var u struct {
		Name     string `json:"name"`
		Password string `json:"password"`
	}
	if err := body(r, &u); err != nil {
		return nil, err
	}
	if u.Name == "" || u.Password == "" {
		return nil, problemf(http.StatusBadRequest, "a user has to have a name and a password")
	}
	return cluster.SetPassword(ctx, u.Name, u.Password)
}

func deleteUser(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	name := r.PathValue("user")
	return named{name}, c.DeleteUser(ctx, name)
}
