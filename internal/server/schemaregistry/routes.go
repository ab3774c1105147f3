package schemaregistry

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/registryspec"
)

// The names of the requests in the audit log. It limits the denials of those that contain "Describe".
const (
	apiDescribe = "DescribeSchemas"
	apiRegister = "RegisterSchema"
	apiDelete   = "DeleteSchemas"
	apiAlter    = "AlterSchemaConfig"
)

// acceptLossPath is the only public route that Confluent's API lacks.
const acceptLossPath = "/minikafka/accept-loss"

// cacheUse says how a route responds from the cache of IDs.
type cacheUse int

const (
	notCached cacheUse = iota
	cachedBody
	cachedText
)

type route struct {
	method string
	// path has the parameters {subject}, {scope}, {version}, {id}, {guid} and {context}. A scope may be a context.
	path string
	api  string
	// handle authorizes and executes the request. It returns the body of the response, or a value to encode.
	handle func(*call, context.Context) (any, error)
	cached cacheUse
	// isList is true if the response can grow with the whole registry.
	isList bool
	// hasSchemas is true if the response has schema objects, whose members depend on the client.
	hasSchemas bool
	// isLocal is true if any broker can respond without the leader.
	isLocal bool
	// isInternal is true for requests between brokers, which have no principal.
	isInternal bool

	segments []string
}

// routes returns the table of the API. docs/reference/schema-registry.md describes each entry.
//
//nolint:gochecknoglobals // read-only table
var routes = sync.OnceValue(func() []route {
	const get, post, put, del = http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete
	const versionPath = "/subjects/{subject}/versions/{version}"
	table := []route{
		{method: get, path: "/schemas/ids/{id}", handle: (*call).getSchemaByID, cached: cachedBody, hasSchemas: true},
		{method: get, path: "/schemas/ids/{id}/schema", handle: (*call).getSchemaTextByID, cached: cachedText},
		{method: get, path: "/schemas/ids/{id}/subjects", handle: (*call).listSubjectsOfID, isList: true},
		{method: get, path: "/schemas/ids/{id}/versions", handle: (*call).listVersionsOfID, isList: true},
		{method: get, path: "/schemas/guids/{guid}", handle: (*call).getSchemaByGUID},
		{method: get, path: "/schemas/guids/{guid}/ids", handle: (*call).listIDsOfGUID, isList: true},
		{method: get, path: "/schemas", handle: (*call).listSchemas, isList: true, hasSchemas: true},
		{method: get, path: "/schemas/types", handle: (*call).listTypes, isLocal: true},

		{method: get, path: "/subjects", handle: (*call).listSubjects, isList: true},
		{method: post, path: "/subjects/{subject}", handle: (*call).lookUpSchema, hasSchemas: true},
		{method: del, path: "/subjects/{subject}", api: apiDelete, handle: (*call).deleteSubject},
		{method: get, path: "/subjects/{subject}/metadata", handle: (*call).getVersionByMetadata, hasSchemas: true},
		{method: get, path: "/subjects/{subject}/versions", handle: (*call).listVersions},
		{
			method: post, path: "/subjects/{subject}/versions", api: apiRegister, handle: (*call).registerSchema,
			hasSchemas: true,
		},
		{method: get, path: versionPath, handle: (*call).getVersion, hasSchemas: true},
		{method: del, path: versionPath, api: apiDelete, handle: (*call).deleteVersion},
		{method: get, path: versionPath + "/schema", handle: (*call).getVersionText},
		{method: get, path: versionPath + "/referencedby", handle: (*call).listReferrers},
		{method: post, path: "/compatibility/subjects/{subject}/versions", handle: (*call).testCompatibility},
		{method: post, path: "/compatibility" + versionPath, handle: (*call).testCompatibility},

		{method: get, path: "/config", handle: (*call).getConfig},
		{method: put, path: "/config", api: apiAlter, handle: (*call).updateConfig},
		{method: del, path: "/config", api: apiAlter, handle: (*call).deleteConfig},
		{method: get, path: "/config/{scope}", handle: (*call).getConfig},
		{method: put, path: "/config/{scope}", api: apiAlter, handle: (*call).updateConfig},
		{method: del, path: "/config/{scope}", api: apiAlter, handle: (*call).deleteConfig},
		{method: get, path: "/mode", handle: (*call).getMode},
		{method: put, path: "/mode", api: apiAlter, handle: (*call).setMode},
		{method: del, path: "/mode", api: apiAlter, handle: (*call).deleteMode},
		{method: get, path: "/mode/{scope}", handle: (*call).getMode},
		{method: put, path: "/mode/{scope}", api: apiAlter, handle: (*call).setMode},
		{method: del, path: "/mode/{scope}", api: apiAlter, handle: (*call).deleteMode},
		{method: post, path: acceptLossPath, api: apiAlter, handle: (*call).acceptLoss},

		{method: get, path: "/contexts", handle: (*call).listContexts, isList: true},
		{method: del, path: "/contexts/{context}", api: apiDelete, handle: (*call).deleteContext},
		{method: get, path: "/", handle: (*call).getRoot, isLocal: true},
		{method: post, path: "/", handle: (*call).getRoot, isLocal: true},
		{method: get, path: "/v1/metadata/id", handle: (*call).getClusterID, isLocal: true},
		{method: get, path: "/v1/metadata/version", handle: (*call).getAPIVersion, isLocal: true},

		{method: methodForeignGroup, path: "/", handle: (*call).describeForeignGroup, isLocal: true, isInternal: true},
		{method: methodDeleteSubjects, path: "/", handle: (*call).deleteAllSubjects, isInternal: true},
		{method: methodSchemaSet, path: "/", handle: (*call).describeSchemaSet, isInternal: true},
	}
	for i := range table {
		r := &table[i]
		r.segments = splitPath(r.path)
		if r.api == "" {
			r.api = apiDescribe
		}
	}
	return table
})

// splitPath ignores empty segments, which result from a base URL that ends with a slash.
func splitPath(path string) []string {
	return strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
}

func (r *route) matches(segments []string) bool {
	if len(segments) != len(r.segments) {
		return false
	}
	for i, want := range r.segments {
		if want[0] != '{' && want != segments[i] {
			return false
		}
	}
	return true
}

// newCall finds the route of a request and parses its parameters.
func (s *Service) newCall(req *registryspec.Request) (_ *call, err error) {
	if len(req.Body) > registryspec.MaxBodyBytes {
		return nil, bodyTooLarge()
	}
	c := &call{service: s, request: req, client: security.Client{Principal: req.Principal, Host: req.Host}}
	path, query, _ := strings.Cut(req.URI, "?")
	if query != "" {
		c.query, err = url.ParseQuery(query)
		if err != nil {
			return nil, newError(codeBadRequest, "Invalid query: %v", err)
		}
	}
	segments := splitPath(path)
	for i := range segments {
		segments[i], err = url.PathUnescape(segments[i])
		if err != nil {
			return nil, newError(codeBadRequest, "Invalid path: %v", err)
		}
	}
	if len(segments) > 2 && segments[0] == "contexts" {
		c.context = parseContext(segments[1])
		c.requestedSubject = joinSubject(c.context, "")
		segments = segments[2:]
	}
	c.route, err = findRoute(req, segments)
	if err != nil {
		return nil, err
	}
	for i, name := range c.route.segments {
		if err := c.setPathParameter(name, segments[i]); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// parseContext returns the context that a path names as "name", ".name" or ":.name:".
func parseContext(segment string) string {
	return contextOf(":." + strings.TrimPrefix(strings.Trim(segment, ":"), ".") + ":")
}

func bodyTooLarge() error {
	return newError(codeTooLarge, "The request body exceeds %s.", humanize.Bytes(registryspec.MaxBodyBytes))
}

func findRoute(req *registryspec.Request, segments []string) (*route, error) {
	method := req.Method
	hasPath := false
	if method == http.MethodHead {
		method = http.MethodGet
	}
	for table, i := routes(), 0; i < len(table); i++ {
		r := &table[i]
		if r.isInternal != (req.Principal == "") || !r.matches(segments) {
			continue
		}
		if r.method == method {
			return r, nil
		}
		hasPath = true
	}
	if hasPath {
		return nil, newError(codeMethodNotAllowed, "HTTP 405 Method Not Allowed")
	}
	// Serializers probe routes of newer servers, and continue only after exactly this code.
	return nil, newError(codeUnknownRoute, "HTTP 404 Not Found")
}

func (c *call) setPathParameter(name, value string) error {
	switch name {
	case "{scope}":
		c.requestedSubject = qualify(c.context, value)
		if c.requestedSubject == ":.__GLOBAL:" {
			c.requestedSubject = globalScope
		}
	case "{subject}":
		c.requestedSubject = qualify(c.context, value)
		if !isSubject(c.requestedSubject) {
			return newError(codeInvalidSubject,
				"The specified subject %q is not valid: it names only a context.", value)
		}
	case "{version}":
		n, err := strconv.ParseInt(value, 10, 32)
		if strings.EqualFold(value, "latest") {
			n = latestNumber
			err = nil
		}
		c.number = int32(n)
		isValid := n > 0 || n == latestNumber
		if err != nil || !isValid {
			return newError(codeInvalidVersion, "The specified version '%s' is not a valid version id. "+
				`Allowed values are between [1, 2^31-1] and the string "latest"`, value)
		}
	case "{id}":
		n, err := strconv.ParseInt(value, 10, 32)
		c.id = int32(n)
		if err != nil {
			return newError(codeUnknownRoute, "HTTP 404 Not Found")
		}
	case "{context}":
		c.context = parseContext(value)
	case "{guid}":
		c.guid = strings.ToLower(value)
	}
	return nil
}

// PublicRoutes returns the method and the path of each route of the REST API, such as "GET /subjects".
// A test uses it to check the authorization of every route.
func PublicRoutes() (all []string) {
	for _, r := range routes() {
		if !r.isInternal {
			all = append(all, r.method+" "+r.path)
		}
	}
	return all
}
