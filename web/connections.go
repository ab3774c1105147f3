package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Connection is an open one to the broker that serves the console. The Kafka protocol does not tell of them: Options.Connections does.
type Connection struct {
	Client   string    `json:"client"`   // the client id
	Software string    `json:"software"` // the client library and its version; "": it has not said
	Address  string    `json:"address"`  // host:port
	User     string    `json:"user"`     // User:alice; "": it has not logged in yet
	Listener string    `json:"listener"`
	Since    time.Time `json:"since"`
	Requests int64     `json:"requests"`
}

// shownName is how much of a client id is shown, and of its software, in bytes: each may have 32 KiB.
const shownName = 256

// listConnections: ?filter=a part of the client id, software, address or user&sort=client|requests|since.
func (c *Console) listConnections(ctx context.Context, cluster *clusterClient, r *http.Request) (any, error) {
	if err := cluster.mayDescribe(ctx); err != nil {
		return nil, err
	}
	var all []Connection
	if c.o.Connections != nil {
		all = c.o.Connections()
	}
	order := map[string]func(a, b Connection) int{
		"client":   func(a, b Connection) int { return strings.Compare(a.Client, b.Client) },
		"requests": func(a, b Connection) int { return cmp.Compare(b.Requests, a.Requests) },
		"since":    func(a, b Connection) int { return a.Since.Compare(b.Since) },
	}[cmp.Or(r.URL.Query().Get("sort"), "client")]
	if order == nil {
		return nil, problemf(http.StatusBadRequest, "sort=%s: it has to be client, requests or since", r.URL.Query().Get("sort"))
	}
	slices.SortFunc(all, func(a, b Connection) int { return cmp.Or(order(a, b), strings.Compare(a.Address, b.Address)) })
	found, err := filtered(r, all, func(c Connection) string {
		return fmt.Sprint(c.Client, "\n", c.Software, "\n", c.Address, "\n", c.User)
	})
	for i := range found.Items {
		for _, name := range []*string{&found.Items[i].Client, &found.Items[i].Software} {
			*name = strings.ToValidUTF8((*name)[:min(len(*name), shownName)], "�")
		}
	}
	return found, err
}

// mayDescribe is an error for users who may not DESCRIBE the cluster: Kafka shows them neither users nor ACLs.
func (c *clusterClient) mayDescribe(ctx context.Context) error {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return err
	}
	if resp.ClusterAuthorizedOperations&(1<<kmsg.ACLOperationDescribe) == 0 {
		return cmp.Or(kerr.ErrorForCode(resp.ErrorCode), error(kerr.ClusterAuthorizationFailed))
	}
	return nil
}
