package wirediff

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Broker properties for Kafka's StandardAuthorizer.
const (
	standardAuthorizer   = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	allowEveryoneIfNoACL = "allow.everyone.if.no.acl.found=true"
)

// newACL returns an ACL that allows User:a to READ the named topic from any host, with the modify
// functions applied.
func newACL(name string, modify ...func(*kmsg.CreateACLsRequestCreation)) kmsg.CreateACLsRequestCreation {
	c := kmsg.CreateACLsRequestCreation{
		ResourceType:        kmsg.ACLResourceTypeTopic,
		ResourceName:        name,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal:           "User:a",
		Host:                "*",
		Operation:           kmsg.ACLOperationRead,
		PermissionType:      kmsg.ACLPermissionTypeAllow,
	}
	for _, f := range modify {
		f(&c)
	}
	return c
}

func withPrefixedPattern(c *kmsg.CreateACLsRequestCreation) {
	c.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
}

func createACLs(acls ...kmsg.CreateACLsRequestCreation) *kmsg.CreateACLsRequest {
	return &kmsg.CreateACLsRequest{Creations: acls}
}

// aclFilter returns a DescribeAcls request that matches by pattern type and resource name. An empty
// name matches any resource.
func aclFilter(pattern kmsg.ACLResourcePatternType, name string) *kmsg.DescribeACLsRequest {
	f := &kmsg.DescribeACLsRequest{
		ResourceType:        kmsg.ACLResourceTypeAny,
		ResourcePatternType: pattern,
		Operation:           kmsg.ACLOperationAny,
		PermissionType:      kmsg.ACLPermissionTypeAny,
	}
	if name != "" {
		f.ResourceName = &name
	}
	return f
}

func deleteACLs(filters ...*kmsg.DescribeACLsRequest) *kmsg.DeleteACLsRequest {
	req := &kmsg.DeleteACLsRequest{}
	for _, f := range filters {
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{
			ResourceType: f.ResourceType, ResourceName: f.ResourceName, ResourcePatternType: f.ResourcePatternType,
			Principal: f.Principal, Host: f.Host, Operation: f.Operation, PermissionType: f.PermissionType,
		})
	}
	return req
}

// aclsDisabledScenario covers the ACL APIs on a broker without an authorizer.
func aclsDisabledScenario(s *script) {
	s.sendVersions("describe", 1, 3, func(int16) kmsg.Request { return aclFilter(kmsg.ACLResourcePatternTypeAny, "") })
	s.sendVersions("create", 1, 3, func(int16) kmsg.Request { return createACLs(newACL("a"), newACL("")) })
	s.sendVersions("delete", 1, 3, func(int16) kmsg.Request {
		return deleteACLs(aclFilter(kmsg.ACLResourcePatternTypeAny, ""), aclFilter(kmsg.ACLResourcePatternTypeAny, "a"))
	})
}

// aclsScenario covers ACL creation, validation, filtering and deletion.
func aclsScenario(s *script) {
	const anyPattern, match = kmsg.ACLResourcePatternTypeAny, kmsg.ACLResourcePatternTypeMatch
	s.send("nothing there", 3, aclFilter(anyPattern, ""))
	s.sendVersions("create", 1, 3, func(int16) kmsg.Request {
		return createACLs(
			newACL("foo"),
			newACL("foo"),
			newACL("foo", withPrefixedPattern),
			newACL("*"),
			newACL("f", withPrefixedPattern),
		)
	})
	s.sendVersions("describe", 1, 3, func(int16) kmsg.Request { return aclFilter(anyPattern, "") })
	s.sendInvalidACLs()
	patterns := map[string]kmsg.ACLResourcePatternType{"any": anyPattern, "match": match, "literal": 3, "prefixed": 4}
	for _, name := range sortedKeys(patterns) {
		for _, on := range []string{"foo", "foobar", "f", "*"} {
			s.send("find "+name+" "+on, 3, aclFilter(patterns[name], on))
		}
	}
	filter := func(modify func(*kmsg.DescribeACLsRequest)) *kmsg.DescribeACLsRequest {
		f := aclFilter(anyPattern, "")
		modify(f)
		return f
	}
	filters := map[string]*kmsg.DescribeACLsRequest{
		"principal": filter(func(f *kmsg.DescribeACLsRequest) { f.Principal = kmsg.StringPtr("User:A") }),
		"host":      filter(func(f *kmsg.DescribeACLsRequest) { f.Host = kmsg.StringPtr("*") }),
		"writes":    filter(func(f *kmsg.DescribeACLsRequest) { f.Operation = kmsg.ACLOperationWrite }),
		"denials": filter(func(f *kmsg.DescribeACLsRequest) {
			f.PermissionType = kmsg.ACLPermissionTypeDeny
		}),
		"type 99":           filter(func(f *kmsg.DescribeACLsRequest) { f.ResourceType = 99 }),
		"pattern 99":        filter(func(f *kmsg.DescribeACLsRequest) { f.ResourcePatternType = 99 }),
		"operation 99":      filter(func(f *kmsg.DescribeACLsRequest) { f.Operation = 99 }),
		"permission 99":     filter(func(f *kmsg.DescribeACLsRequest) { f.PermissionType = 99 }),
		"type unknown":      filter(func(f *kmsg.DescribeACLsRequest) { f.ResourceType = 0 }),
		"pattern unknown":   filter(func(f *kmsg.DescribeACLsRequest) { f.ResourcePatternType = 0 }),
		"operation unknown": filter(func(f *kmsg.DescribeACLsRequest) { f.Operation = 0 }),
	}
	for _, name := range sortedKeys(filters) {
		s.send("find "+name, 3, filters[name])
		if name != "host" {
			s.send("delete "+name, 3, deleteACLs(filters[name]))
		}
	}
	s.send("delete by two filters", 3, deleteACLs(aclFilter(3, "foo"), aclFilter(anyPattern, "foo")))
	s.sendVersions("delete", 1, 3, func(int16) kmsg.Request {
		return deleteACLs(aclFilter(anyPattern, "*"), aclFilter(anyPattern, "none"))
	})
	s.send("left", 3, aclFilter(anyPattern, ""))
	s.send("delete all", 3, deleteACLs(aclFilter(match, "")))
	s.send("delete nothing", 3, deleteACLs())
	s.send("create nothing", 3, createACLs())
}

func (s *script) sendInvalidACLs() {
	type creation = kmsg.CreateACLsRequestCreation
	invalid := map[string]func(*creation){
		"no name":           func(c *creation) { c.ResourceName = "" },
		"cluster x":         func(c *creation) { c.ResourceType, c.ResourceName = kmsg.ACLResourceTypeCluster, "x" },
		"cluster no name":   func(c *creation) { c.ResourceType, c.ResourceName = kmsg.ACLResourceTypeCluster, "" },
		"type 99":           func(c *creation) { c.ResourceType = 99 },
		"type any":          func(c *creation) { c.ResourceType = 1 },
		"type unknown":      func(c *creation) { c.ResourceType = 0 },
		"pattern 99":        func(c *creation) { c.ResourcePatternType = 99 },
		"pattern match":     func(c *creation) { c.ResourcePatternType = 2 },
		"operation 99":      func(c *creation) { c.Operation = 99 },
		"operation any":     func(c *creation) { c.Operation = 1 },
		"operation unknown": func(c *creation) { c.Operation = 0 },
		"permission 99":     func(c *creation) { c.PermissionType = 99 },
		"permission any":    func(c *creation) { c.PermissionType = 1 },
		"all wrong": func(c *creation) {
			*c = creation{ResourceType: 99, ResourcePatternType: 99, Operation: 99, PermissionType: 99, Principal: "x"}
		},
		"no colon":            func(c *creation) { c.Principal = "alice" },
		"no principal":        func(c *creation) { c.Principal = "" },
		"only colon":          func(c *creation) { c.Principal, c.ResourceName = ":x", "odd" },
		"no host":             func(c *creation) { c.Host = "" },
		"no network":          func(c *creation) { c.Host = "10.1.2.3/33" },
		"no number":           func(c *creation) { c.Host = "10.1.2.3/x" },
		"no address":          func(c *creation) { c.Host = "localhost/8" },
		"no bits":             func(c *creation) { c.Host = "10.1.2.3/" },
		"two slashes":         func(c *creation) { c.Host = "10.1.2.3/8/8" },
		"IPv6 network":        func(c *creation) { c.Host, c.ResourceName = "2001:db8::/129", "odd" },
		"network":             func(c *creation) { c.Host, c.ResourceName = "10.1.2.3/8", "odd" },
		"host name":           func(c *creation) { c.Host, c.ResourceName = "localhost", "odd" },
		"no host, wrong name": func(c *creation) { c.Host, c.Principal, c.ResourceName = "", "x", "" },
	}
	for _, name := range sortedKeys(invalid) {
		s.send("refuse "+name, 3, createACLs(newACL("foo"), newACL("refused", invalid[name])))
	}
	s.send("odd ones", 3, aclFilter(kmsg.ACLResourcePatternTypeAny, "odd"))
	s.send("delete odd ones", 3, deleteACLs(aclFilter(kmsg.ACLResourcePatternTypeAny, "odd")))
}
