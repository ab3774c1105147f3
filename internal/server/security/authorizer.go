package security

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

// StandardAuthorizer is the only supported value of authorizer.class.name.
const StandardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// Authorizer evaluates ACLs like Kafka's StandardAuthorizer. Super users are always allowed, deny
// ACLs take precedence over allow ACLs, and allow.everyone.if.no.acl.found applies to resources
// without ACLs. Unlike in Kafka, wildcard ACLs cannot change internal state; see internalstate.go.
type Authorizer struct {
	superUsers   map[string]bool
	allowIfNoACL bool
	// Nil until the ACLs are loaded; until then only super users are authorized.
	acls atomic.Pointer[ACLIndex]
}

// AllowsEveryoneIfNoACL returns the value of allow.everyone.if.no.acl.found.
func AllowsEveryoneIfNoACL(v *config.Values) bool {
	value, _ := v.Static(config.AllowEveryoneIfNoACLFound)
	return strings.EqualFold(strings.TrimSpace(value), "true")
}

// NewAuthorizer returns the configured authorizer, or nil if authorization is disabled. It fails on
// an unsupported class or a malformed super.users.
func NewAuthorizer(v *config.Values) (*Authorizer, error) {
	switch class := config.Get(v, config.AuthorizerClassName); class {
	case "":
		return nil, nil //nolint:nilnil // nil means authorization is disabled
	case StandardAuthorizer:
	default:
		return nil, fmt.Errorf("authorizer.class.name=%s: custom classes are not supported. Use %s, or remove the config to disable authorization",
			class, StandardAuthorizer)
	}
	a := &Authorizer{superUsers: map[string]bool{}, allowIfNoACL: AllowsEveryoneIfNoACL(v)}
	users, _ := v.Static(config.SuperUsers)
	for user := range strings.SplitSeq(users, ";") {
		user = strings.TrimSpace(user)
		if user == "" {
			continue
		}
		if !strings.Contains(user, ":") {
			return nil, fmt.Errorf(
				"super.users=%s: invalid principal %q. Write it as User:%s and separate principals with ';'",
				users, user, user)
		}
		a.superUsers[user] = true
	}
	return a, nil
}

// OnMetadataUpdate applies the ACL changes in a metadata delta. It is a metadata.Subscriber.
func (a *Authorizer) OnMetadataUpdate(_ *metadata.Image, delta *metadata.Delta) {
	current := a.acls.Load()
	if current == nil {
		current = &ACLIndex{}
	}
	a.acls.Store(current.WithDelta(delta))
}

// Decision is the result of an authorization check and its reason.
type Decision struct {
	Allowed   bool
	Entry     *metadata.AccessControlEntryRecord // The matching ACL, or nil.
	SuperUser bool
	// InternalState is true if only the rule for internal state denied the operation.
	InternalState bool
}

// Authorize checks whether a client may perform an operation on a resource.
func (a *Authorizer) Authorize(
	c *Client, op kmsg.ACLOperation, resourceType kmsg.ACLResourceType, name string,
) Decision {
	if a.superUsers[c.Principal] {
		return Decision{Allowed: true, SuperUser: true}
	}
	acls := a.acls.Load()
	if acls == nil {
		return Decision{}
	}
	f := acls.match(c, op, resourceType, name)
	if f.deny != nil {
		return Decision{Entry: f.deny}
	}
	isAllowedByDefault := a.allowIfNoACL && !f.resourceHasACLs
	d := Decision{Allowed: f.allow != nil || isAllowedByDefault, Entry: f.allow}
	if d.Allowed && changesInternalState(op, resourceType, name) {
		return a.restrictInternalState(c, &f, d)
	}
	return d
}

// AuthorizeByResourceType reports whether a client may perform op on at least one resource of a
// type. op must not be an implied operation, such as DESCRIBE.
func (a *Authorizer) AuthorizeByResourceType(c *Client, op kmsg.ACLOperation, resourceType kmsg.ACLResourceType) bool {
	// Like Apache Kafka, first authorize an arbitrary name, which stands for any resource without
	// ACLs of its own.
	const anyName = "hardcode"
	if a.Authorize(c, op, resourceType, anyName).Allowed {
		return true
	}
	acls := a.acls.Load()
	return acls != nil && acls.allowsAnyResource(c, op, resourceType)
}

// GainsByHost reports whether c might have more permissions if it connected from otherHost: a deny
// ACL matches only its own address, or an allow ACL matches only otherHost.
func (a *Authorizer) GainsByHost(image *metadata.Image, c *Client, otherHost string) bool {
	if a.superUsers[c.Principal] {
		return false
	}
	matches := func(acl *metadata.AccessControlEntryRecord, host string) bool {
		ip, _ := netip.ParseAddr(host) // An invalid address is in no network.
		return acl.Host == host || newACLEntry(acl).network.Contains(ip)
	}
	for acl := range image.ACLs() {
		matchesPrincipal := acl.Principal == c.Principal || acl.Principal == WildcardPrincipal
		if acl.Host == WildcardHost || !matchesPrincipal {
			continue
		}
		own := matches(acl, c.Host)
		other := matches(acl, otherHost)
		deny := kmsg.ACLPermissionType(acl.PermissionType) == kmsg.ACLPermissionTypeDeny
		if own != other && own == deny {
			return true
		}
	}
	return false
}

// Rule returns the reason for the decision in the format of Kafka's authorizer log.
func (d Decision) Rule() string {
	switch {
	case d.SuperUser:
		return "SuperUser"
	case d.InternalState:
		return "InternalStateNeedsNamedAcl"
	case d.Entry != nil:
		return "MatchingAcl(acl=" + FormatACL(d.Entry) + ")"
	case d.Allowed:
		return "DefaultAllow"
	}
	return "DefaultDeny"
}

// FormatACL formats an ACL like Kafka's StandardAcl.toString.
func FormatACL(e *metadata.AccessControlEntryRecord) string {
	return fmt.Sprintf("StandardAcl[resourceType=%s, resourceName=%s, patternType=%s, principal=%s, host=%s, operation=%s, permissionType=%s]",
		kmsg.ACLResourceType(e.ResourceType), e.ResourceName, kmsg.ACLResourcePatternType(e.PatternType), e.Principal,
		e.Host,
		kmsg.ACLOperation(e.Operation), kmsg.ACLPermissionType(e.PermissionType))
}

// FormatACLHost converts an IP address to Java's format, which ACL hosts are compared with:
// "0:0:0:0:0:0:0:1" instead of "::1".
func FormatACLHost(address string) string {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return address
	}
	ip = ip.WithZone("").Unmap()
	if ip.Is4() {
		return ip.String()
	}
	var text strings.Builder
	for i, b := 0, ip.As16(); i < len(b); i += 2 {
		if i > 0 {
			text.WriteByte(':')
		}
		text.WriteString(strconv.FormatUint(uint64(binary.BigEndian.Uint16(b[i:])), 16))
	}
	return text.String()
}
