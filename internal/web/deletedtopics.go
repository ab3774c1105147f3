package web

import (
	"context"
	"net/http"

	"minikafka/internal/admin/undelete"
)

// handleListDeletedTopics lists the deleted topics that can be restored. The query parameters are filter (a name
// substring), sort and order. The console does not restore them, because a copy can outlast any request.
func handleListDeletedTopics(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, gaps, err := undelete.List(ctx, c.raw, "")
	if err != nil {
		return nil, err
	}
	c.RecordGaps(gaps...)
	name := func(t *undelete.DeletedTopic) string { return t.Name }
	return filterAndPaginate(r, all, name,
		descendingBy("deletedAt", func(t *undelete.DeletedTopic) int64 { return t.DeletedAt.Unix() }),
		ascendingBy("name", name),
		ascendingBy("expiresAt", func(t *undelete.DeletedTopic) int64 { return t.ExpiresAt.Unix() }),
		descendingBy("bytes", func(t *undelete.DeletedTopic) int64 { return t.Bytes }))
}
