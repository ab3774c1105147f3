package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ServeLocal is like Serve for a request that this process has built itself. It applies neither ACLs
// nor quotas, so no request from a connection may reach it. The API must not be one that is forwarded
// to the controller, which would authorize r.Principal.
func (h *Handlers) ServeLocal(ctx context.Context, a API, r *Request, body kmsg.Request) Result {
	r.recordSubject(body)
	return h.dispatch(ctx, a, r, body)
}
