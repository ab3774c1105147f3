package handlers

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// This file implements DescribeAcls, CreateAcls and DeleteAcls v1-v3. The controller validates ACLs
// and filters. Without an authorizer, all three return SECURITY_DISABLED.

const noAuthorizerMessage = "No Authorizer is configured."

// errUnknownACLField closes the connection, because Apache Kafka fails to parse such a request.
var errUnknownACLField = errors.New("ACL has an UNKNOWN resource type, pattern type, operation or permission type")

// handleDescribeACLs serves DescribeAcls. It returns the ACLs that match the filter, grouped by
// resource pattern and sorted by resource type and name.
func (h *Handlers) handleDescribeACLs(_ context.Context, _ *Request, req *kmsg.DescribeACLsRequest) Result {
	resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
	resp.ErrorMessage = new(string)
	resp.Resources = []kmsg.DescribeACLsResponseResource{}
	if h.Authorizer == nil {
		text := "No Authorizer is configured on the broker"
		resp.ErrorCode = kerr.SecurityDisabled.Code
		resp.ErrorMessage = &text
		return Result{Response: resp}
	}

	filter := metadata.ACLFilter{
		ResourceType:   int8(req.ResourceType),
		PatternType:    int8(req.ResourcePatternType),
		ResourceName:   req.ResourceName,
		Principal:      req.Principal,
		Host:           req.Host,
		Operation:      int8(req.Operation),
		PermissionType: int8(req.PermissionType),
	}
	if hasUnknownACLCode(filter.ResourceType, filter.PatternType, filter.Operation, filter.PermissionType) {
		return Result{CloseErr: errUnknownACLField}
	}

	type pattern struct {
		kind, match int8
		name        string
	}
	index := map[pattern]int{} // into resp.Resources
	for acl := range h.Image().ACLs() {
		if !filter.Matches(acl) {
			continue
		}

		p := pattern{acl.ResourceType, acl.PatternType, acl.ResourceName}
		i, known := index[p]
		if !known {
			i = len(resp.Resources)
			index[p] = i
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType:        kmsg.ACLResourceType(p.kind),
				ResourceName:        p.name,
				ResourcePatternType: kmsg.ACLResourcePatternType(p.match),
			})
		}

		resp.Resources[i].ACLs = append(resp.Resources[i].ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal:      acl.Principal,
			Host:           acl.Host,
			Operation:      kmsg.ACLOperation(acl.Operation),
			PermissionType: kmsg.ACLPermissionType(acl.PermissionType),
		})
	}

	slices.SortFunc(resp.Resources, func(a, b kmsg.DescribeACLsResponseResource) int {
		return cmp.Or(cmp.Compare(a.ResourceType, b.ResourceType), cmp.Compare(a.ResourceName, b.ResourceName))
	})
	return Result{Response: resp}
}

func hasUnknownACLCode(codes ...int8) bool { return slices.Contains(codes, 0) }

// handleCreateACLs serves CreateAcls. Like Kafka, it rejects the whole request if an ACL uses ANY
// or MATCH, which are valid only in filters.
func (h *Handlers) handleCreateACLs(ctx context.Context, r *Request, req *kmsg.CreateACLsRequest) Result {
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	reject := func(rejected *apiError) Result {
		resp.Results = make([]kmsg.CreateACLsResponseResult, len(req.Creations))
		for i := range resp.Results {
			resp.Results[i].ErrorCode = rejected.Code.Code
			resp.Results[i].ErrorMessage = rejected.Message()
		}
		return Result{Response: resp}
	}

	hasFilterValue := false
	for i := range req.Creations {
		c := &req.Creations[i]
		if hasUnknownACLCode(
			int8(c.ResourceType), int8(c.ResourcePatternType), int8(c.Operation), int8(c.PermissionType),
		) {
			return Result{CloseErr: errUnknownACLField}
		}
		if usesFilterValue(c) {
			hasFilterValue = true
		}
	}

	switch {
	case !r.authorizeCluster(opAlter):
		return reject(authorizationError(resourceCluster))
	case h.Authorizer == nil:
		return reject(&apiError{Code: kerr.SecurityDisabled, Text: noAuthorizerMessage})
	case hasFilterValue:
		return reject(&apiError{Code: kerr.UnknownServerError})
	}

	controllerResp, failed := forward(ctx, h, r, req)
	if failed != nil {
		return reject(failed)
	}

	for i := range controllerResp.Results {
		if c := &req.Creations[i]; controllerResp.Results[i].ErrorCode == 0 {
			r.auth.audit.LogACLChange(&r.auth.client, "ACL created", &metadata.AccessControlEntryRecord{
				ResourceType:   int8(c.ResourceType),
				ResourceName:   c.ResourceName,
				PatternType:    int8(c.ResourcePatternType),
				Principal:      c.Principal,
				Host:           c.Host,
				Operation:      int8(c.Operation),
				PermissionType: int8(c.PermissionType),
			})
		}
	}
	return Result{Response: controllerResp}
}

// usesFilterValue reports whether any field of an ACL is ANY or MATCH.
func usesFilterValue(c *kmsg.CreateACLsRequestCreation) bool {
	return c.ResourceType == kmsg.ACLResourceTypeAny ||
		c.Operation == kmsg.ACLOperationAny ||
		c.PermissionType == kmsg.ACLPermissionTypeAny ||
		c.ResourcePatternType == kmsg.ACLResourcePatternTypeAny ||
		c.ResourcePatternType == kmsg.ACLResourcePatternTypeMatch
}

// handleDeleteACLs serves DeleteAcls, and writes each deleted ACL to the audit log.
func (h *Handlers) handleDeleteACLs(ctx context.Context, r *Request, req *kmsg.DeleteACLsRequest) Result {
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	reject := func(rejected *apiError) Result {
		resp.Results = make([]kmsg.DeleteACLsResponseResult, len(req.Filters))
		for i := range resp.Results {
			resp.Results[i].ErrorCode = rejected.Code.Code
			resp.Results[i].ErrorMessage = rejected.Message()
		}
		return Result{Response: resp}
	}

	for i := range req.Filters {
		f := &req.Filters[i]
		if hasUnknownACLCode(
			int8(f.ResourceType), int8(f.ResourcePatternType), int8(f.Operation), int8(f.PermissionType),
		) {
			return Result{CloseErr: errUnknownACLField}
		}
	}

	switch {
	case !r.authorizeCluster(opAlter):
		return reject(authorizationError(resourceCluster))
	case h.Authorizer == nil:
		return reject(&apiError{Code: kerr.SecurityDisabled, Text: noAuthorizerMessage})
	}

	controllerResp, failed := forward(ctx, h, r, req)
	if failed != nil {
		return reject(failed)
	}

	for i := range controllerResp.Results {
		for _, m := range controllerResp.Results[i].MatchingACLs {
			r.auth.audit.LogACLChange(&r.auth.client, "ACL deleted", &metadata.AccessControlEntryRecord{
				ResourceType:   int8(m.ResourceType),
				ResourceName:   m.ResourceName,
				PatternType:    int8(m.ResourcePatternType),
				Principal:      m.Principal,
				Host:           m.Host,
				Operation:      int8(m.Operation),
				PermissionType: int8(m.PermissionType),
			})
		}
	}
	return Result{Response: controllerResp}
}
