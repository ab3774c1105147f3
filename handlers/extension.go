package handlers

import (
	"context"
	"math"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// extension is an administrative operation in a private tag of a request and its response
// (docs/internals/protocol-extensions.md).
type extension struct {
	api     kmsg.Key
	handler extensionHandler
	acl     extensionACL // The zero value denies every request.
	// maxBytes limits the tag's value in a request. With raisesFrameLimit, it is also the API's
	// minimum frame limit.
	maxBytes         int
	raisesFrameLimit bool
	// reject reports a denied, malformed or oversized request. If nil, the response's top-level
	// error code does.
	reject func(*extensionCall, *apiError)
	// isExclusive skips the API's handler and all other extensions. An extension otherwise adds to
	// the handler's response, which must be immediate and have no top-level error.
	isExclusive bool
	// isAsync runs the handler on its own goroutine, because it may block.
	isAsync   bool
	listeners listenerSet
	// isEnabled may be nil. While it returns false, the tag is ignored.
	isEnabled func(*metadata.Image) bool
}

// anySize is the maxBytes of a request that is not parsed. The API's frame limit bounds it.
const anySize = math.MaxInt32

// listenerSet selects the listeners that serve an extension.
type listenerSet uint8

const (
	brokerListeners listenerSet = iota
	controllerListeners
	allListeners
)

// extensionHandler is a tag with its codec and its handler.
type extensionHandler struct {
	tag uint32
	// decode returns the zero request and false if tags has no valid value.
	decode func(tags *kmsg.Tags) (request any, ok bool)
	serve  func(*extensionCall)
}

// serveTag binds a tag to its handler. The response has the tag only if serve returns true.
func serveTag[Req, Resp any](
	tag privatetag.Call[Req, Resp], serve func(*extensionCall, Req) (Resp, bool),
) extensionHandler {
	return extensionHandler{
		tag: uint32(tag),
		decode: func(tags *kmsg.Tags) (any, bool) {
			request, ok, _ := tag.Request().Get(tags)
			return request, ok
		},
		serve: func(c *extensionCall) {
			if value, ok := serve(c, c.request.(Req)); ok {
				tag.Response().Set(unknownTags(c.resp), value)
			}
		},
	}
}

// extensionACL decides who may use an extension.
type extensionACL struct {
	// anyOf lists the cluster permissions of which the client needs one, or which check may test.
	anyOf []RequiredACL
	// filters lists the permissions by which the handler may filter its response.
	filters []RequiredACL
	// isAuditedByAPI is true if the API has already recorded the same decision in the audit log.
	isAuditedByAPI bool
	check          func(*extensionCall) *apiError
}

// clusterACL requires one of the given permissions on the cluster.
func clusterACL(anyOf ...kmsg.ACLOperation) extensionACL {
	return extensionACL{anyOf: requireACLs(resourceCluster, anyOf...)}
}

// apiClusterACL is like clusterACL, for permissions that the API checks and audits for every
// request.
func apiClusterACL(anyOf ...kmsg.ACLOperation) extensionACL {
	return extensionACL{anyOf: requireACLs(resourceCluster, anyOf...), isAuditedByAPI: true}
}

// customACL lets check decide from extensionCall.request, which is the zero value if it is
// malformed. check may test the given permissions on the cluster, and the ACLs that the API
// declares.
func customACL(check func(*extensionCall) *apiError, operations ...kmsg.ACLOperation) extensionACL {
	return extensionACL{anyOf: requireACLs(resourceCluster, operations...), check: check}
}

// noExtensionACL allows every client that may send the API.
func noExtensionACL() extensionACL { return customACL(func(*extensionCall) *apiError { return nil }) }

// filtering returns a copy of acl that lets the handler test Describe on the given resource types.
func (acl extensionACL) filtering(resourceTypes ...kmsg.ACLResourceType) extensionACL {
	for _, resourceType := range resourceTypes {
		acl.filters = append(acl.filters, RequiredACL{opDescribe, resourceType})
	}
	return acl
}

// allows reports whether the client has one of the permissions. It ignores check.
func (acl extensionACL) allows(r *Request) bool {
	if acl.isAuditedByAPI {
		return slices.ContainsFunc(acl.anyOf, func(n RequiredACL) bool {
			return r.authorizeUnaudited(n.Operation, resourceCluster, clusterResourceName)
		})
	}
	return len(acl.anyOf) > 0 && r.authorizeClusterAny(acl.anyOf)
}

// extensionCall is the use of one extension by one request.
type extensionCall struct {
	h       *Handlers
	r       *Request
	ctx     context.Context
	request any           // The tag's decoded value.
	resp    kmsg.Response // The API's response.
}

// dispatch runs the API's handler and the extensions that body requests.
//   - Without requested extensions, only the handler runs.
//   - An exclusive extension runs instead of the handler and the other extensions.
//   - Otherwise the extensions add to the handler's response, if it is immediate and has no error.
func (h *Handlers) dispatch(ctx context.Context, a API, r *Request, body kmsg.Request) Result {
	if !hasExtensions(a.Key) {
		return a.handle(h, ctx, r, body)
	}

	requested := h.requestedExtensions(a, body)
	if len(requested) == 0 {
		return a.handle(h, ctx, r, body)
	}

	i := slices.IndexFunc(requested, func(e *extension) bool { return e.isExclusive })
	if i >= 0 && !hasOtherEndpointType(body) { // The API's handler rejects another endpoint type.
		return h.serveExtensions(ctx, requested[i:i+1], r, body, body.ResponseKind())
	}

	result := a.handle(h, ctx, r, body)
	if result.Response == nil {
		return result
	}
	if code := messageField(result.Response, "ErrorCode"); code.IsValid() && !code.IsZero() {
		return result
	}
	return h.serveExtensions(ctx, requested, r, body, result.Response)
}

// requestedExtensions returns the enabled extensions whose tags are in body.
func (h *Handlers) requestedExtensions(a API, body kmsg.Request) (requested []*extension) {
	listener := brokerListeners
	if h.Quorum != nil {
		listener = controllerListeners
	}
	tags := unknownTags(body)
	for i := range extensions {
		e := &extensions[i]
		isOnListener := e.listeners == listener || e.listeners == allListeners
		if e.api.Int16() != a.Key || !isOnListener {
			continue
		}
		if privatetag.Flag(e.handler.tag).IsSet(tags) && e.isEnabledIn(h.Image) {
			requested = append(requested, e)
		}
	}
	return requested
}

// isEnabledIn reports whether the extension is enabled. It calls image only if that depends on it.
func (e *extension) isEnabledIn(image func() *metadata.Image) bool {
	return e.isEnabled == nil || e.isEnabled(image())
}

// serveExtensions adds the result or the rejection of each extension to resp. Asynchronous
// extensions are chained into one Result.Async, which runs them in order after the others.
func (h *Handlers) serveExtensions(
	ctx context.Context, requested []*extension, r *Request, body kmsg.Request, resp kmsg.Response,
) Result {
	result := Result{Response: resp}
	for _, e := range requested {
		c := &extensionCall{h: h, r: r, ctx: ctx, resp: resp}
		err := e.admit(c, unknownTags(body))
		switch {
		case err != nil && e.reject != nil:
			e.reject(c, err)
		case err != nil:
			messageField(resp, "ErrorCode").SetInt(int64(err.Code.Code))
		case e.isAsync:
			c.r = new(*r) // The connection may reuse r.
			previous := result.Async
			result = Result{Async: func(ctx context.Context) kmsg.Response {
				if previous != nil {
					previous(ctx)
				}
				c.ctx = ctx
				e.handler.serve(c)
				return resp
			}}
		default:
			e.handler.serve(c)
		}
	}
	return result
}

// admit enforces the ACL and the size limit, and sets c.request. A denial takes precedence over
// INVALID_REQUEST.
func (e *extension) admit(c *extensionCall, tags *kmsg.Tags) *apiError {
	// Declare the extension's ACLs for this request, so that they may be checked.
	if auth := c.r.auth; auth != nil {
		auth.api.RequiredACLs = slices.Concat(auth.api.RequiredACLs, e.acl.anyOf, e.acl.filters)
	}
	if e.acl.check == nil && !e.acl.allows(c.r) {
		return authorizationError(resourceCluster)
	}

	if value, _ := privatetag.Find(tags, e.handler.tag); len(value) > e.maxBytes {
		tags = new(kmsg.Tags) // Decode nothing, which makes the request invalid.
	}

	var isValid bool
	c.request, isValid = e.handler.decode(tags)
	if e.acl.check != nil {
		if err := e.acl.check(c); err != nil {
			return err
		}
	}
	if !isValid {
		return invalidRequest("malformed or oversized request")
	}
	return nil
}

// omitResponseTag rejects a request by responding like a broker without the extension.
func omitResponseTag(*extensionCall, *apiError) {}

// ExtensionFrameBytes returns the frame size that the enabled extensions of a broker's API need, or
// 0.
func ExtensionFrameBytes(key int16, image func() *metadata.Image) (bytes int) {
	if !hasExtensions(key) {
		return 0
	}
	for i := range extensions {
		e := &extensions[i]
		if e.raisesFrameLimit && e.api.Int16() == key && e.isEnabledIn(image) {
			bytes = max(bytes, e.maxBytes)
		}
	}
	return bytes
}

// unknownTags returns the top-level tagged fields of a request or response.
func unknownTags(message any) *kmsg.Tags {
	return messageField(message, "UnknownTags").Addr().Interface().(*kmsg.Tags)
}

// messageField returns a top-level field of a request or response, or the zero Value if it has
// none.
func messageField(message any, name string) reflect.Value {
	return reflect.ValueOf(message).Elem().FieldByName(name)
}
