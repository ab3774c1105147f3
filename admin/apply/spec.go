// Package apply reconciles a cluster with a declarative description of its topics, configs, ACLs,
// quotas, users and schemas (docs/reference/state-file.md). It uses only Kafka's admin APIs and
// the schema registry's REST API.
//
// A round has four stages. [Sources.Load] parses the sources into a [Spec]. readSnapshot reads the cluster.
// buildPlan, a pure function, compares the two. The executor sends the resulting changes, first
// with ValidateOnly. No state is kept between rounds, so a rerun completes an interrupted one.
package apply

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"minikafka/admin"
	"minikafka/config"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// Kind is a type of resource. Its value is the name of the resource's section in a state file.
type Kind string

// The resource kinds.
const (
	Topics  Kind = "topics"
	ACLs    Kind = "acls"
	Quotas  Kind = "quotas"
	Users   Kind = "users"
	Brokers Kind = "brokers"
	Groups  Kind = "groups"
	Schemas Kind = "schemas"
)

// Kinds returns every Kind, in the order of an exported file.
func Kinds() []Kind { return []Kind{Topics, ACLs, Quotas, Users, Brokers, Groups, Schemas} }

// singular returns the noun for one resource of the kind.
func (k Kind) singular() string { return strings.TrimSuffix(string(k), "s") }

// configScope returns the scope of the configs of Topics, Brokers or Groups.
func (k Kind) configScope() config.Scope {
	return map[Kind]config.Scope{Topics: config.TopicScope, Brokers: config.BrokerScope, Groups: config.GroupScope}[k]
}

const (
	// defaultBroker is the name of the cluster-wide broker configs.
	defaultBroker = "default"
	// defaultEntity is the name of a default quota entity, as Kafka's tools print it.
	defaultEntity = "<default>"
)

// resource identifies a topic, broker, group or quota entity, each of which has key-value settings.
type resource struct {
	kind   Kind
	name   string
	entity quotaEntity // Set only for Quotas.
}

// quotaEntity holds the components of a quota entity. An absent component is empty.
type quotaEntity struct{ user, clientID, ip string }

// quotaComponent is one component of a quotaEntity.
type quotaComponent struct {
	field, entityType string // Names in a state file and in the protocol.
	name              *string
}

func (e *quotaEntity) components() []quotaComponent {
	return []quotaComponent{{"user", "user", &e.user}, {"clientId", "client-id", &e.clientID}, {"ip", "ip", &e.ip}}
}

func (e *quotaEntity) toResource() resource {
	var parts []string
	for _, c := range e.components() {
		if *c.name != "" {
			parts = append(parts, c.field+"="+*c.name)
		}
	}
	return resource{Quotas, strings.Join(parts, ","), *e}
}

func (r resource) String() string { return r.kind.singular() + " " + r.name }

func compareResources(a, b resource) int {
	return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.name, b.name))
}

// position is a location in a source. The line is 0 if it is unknown.
type position struct {
	source string
	line   int
}

func (p position) String() string {
	if p.line == 0 {
		return p.source
	}
	return fmt.Sprintf("%s:%d", p.source, p.line)
}

// located is a value with the position of its definition.
type located[T any] struct {
	value T
	pos   position
}

// resourceSpec is the desired state of a resource.
type resourceSpec struct {
	pos      position
	settings map[string]located[string] // Canonical values by config or quota name.
	// partitions and replicationFactor apply to topics. Zero means that the value is not managed.
	partitions, replicationFactor located[int]
}

// Spec is the desired state of a cluster, merged from one or more documents.
type Spec struct {
	clusterID located[string]
	scope     scope // The union of the documents' scopes.
	documents []*document
	// sections holds the kinds that have a section in any document.
	sections  map[Kind]bool
	resources map[resource]*resourceSpec
	acls      map[admin.ACL]position
	// users maps a user name to its password, which is empty if it is not managed.
	users map[string]located[config.Password]
	// subjects holds the entries of the schemas section. The key schema.Global has only a level.
	subjects map[string]*subjectSpec
}

func newSpec() *Spec {
	return &Spec{
		sections: map[Kind]bool{}, resources: map[resource]*resourceSpec{},
		acls: map[admin.ACL]position{}, users: map[string]located[config.Password]{},
		subjects: map[string]*subjectSpec{},
	}
}

// IsEmpty reports whether the Spec has no topics, configs, quotas, ACLs or users.
func (s *Spec) IsEmpty() bool { return len(s.resources)+len(s.acls)+len(s.users)+len(s.subjects) == 0 }

// RemoveSingleBrokers removes the configs of individual brokers, and keeps the cluster-wide defaults.
func (s *Spec) RemoveSingleBrokers() {
	maps.DeleteFunc(s.resources, func(r resource, _ *resourceSpec) bool {
		return r.kind == Brokers && r.name != defaultBroker
	})
}

// document holds the parts of one YAML document that control pruning.
type document struct {
	pos      position
	scope    scope
	sections []Kind // The sections that have a value.
}

// pruneScope returns the scope in which resources of a kind may be pruned. A document's scope covers
// its own sections and those of documents without a scope. Otherwise one team's topics section would
// prune the topics in the scope of another team's file that manages only ACLs.
func (s *Spec) pruneScope(kind Kind) *scope {
	shared := slices.ContainsFunc(s.documents, func(d *document) bool {
		return d.scope.isEmpty() && slices.Contains(d.sections, kind)
	})
	result := new(scope)
	for _, d := range s.documents {
		if shared || slices.Contains(d.sections, kind) {
			result.add(&d.scope)
		}
	}
	return result
}

// scope limits what pruning may delete.
type scope struct {
	pos                      position
	prefixes, users, brokers []string
}

func (s *scope) isEmpty() bool { return len(s.prefixes)+len(s.users)+len(s.brokers) == 0 }

func (s *scope) add(other *scope) {
	s.pos = cmp.Or(other.pos, s.pos)
	s.prefixes = append(s.prefixes, other.prefixes...)
	s.users = append(s.users, other.users...)
	s.brokers = append(s.brokers, other.brokers...)
}

func (s *scope) hasPrefixOf(name string) bool {
	return slices.ContainsFunc(s.prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

func (s *scope) containsResource(r resource) bool {
	switch {
	case r.kind == Brokers:
		return slices.Contains(s.brokers, r.name)
	case r.kind == Quotas && r.entity.user != "":
		return slices.Contains(s.users, r.entity.user)
	case r.kind == Quotas:
		return r.entity.clientID != "" && s.hasPrefixOf(r.entity.clientID)
	}
	isReserved := r.kind == Topics && topics.IsReserved(r.name)
	return s.hasPrefixOf(r.name) && !isReserved
}

func (s *scope) containsACL(acl admin.ACL) bool {
	if user, ok := strings.CutPrefix(acl.Principal, "User:"); ok && slices.Contains(s.users, user) {
		return true
	}
	return hasNamespacedResource(acl) && s.hasPrefixOf(acl.ResourceName)
}

// hasNamespacedResource reports whether name prefixes apply to the ACL's resource.
func hasNamespacedResource(acl admin.ACL) bool {
	return acl.ResourceType == "topic" || acl.ResourceType == "group" || acl.ResourceType == "transactional-id"
}

// unmanagedReason returns why a state file cannot contain a setting, or "" if it can. Such settings
// are also neither exported nor pruned.
func unmanagedReason(kind Kind, key string) string {
	if kind == Quotas {
		return ""
	}
	def := config.Lookup(kind.configScope(), key)
	isListenerConfig := strings.Contains(key, "listener") || strings.HasPrefix(key, "ssl.") ||
		strings.HasPrefix(key, "sasl.")
	isSensitive := def != nil && def.Sensitive()
	isSecurityConfig := isSensitive || strings.HasPrefix(key, "config.providers") || key == "principal.builder.class"
	switch {
	case strings.Contains(key, ".throttled."), key == "replica.alter.log.dirs.io.max.bytes.per.second",
		key == config.CordonedLogDirs.Name():
		return "throttles and cordons belong to reassignments"
	case kind == Brokers && isListenerConfig, kind == Brokers && isSecurityConfig:
		return "listener and security configs can hold secrets and disconnect clients; use minikafka config set"
	case def == nil && kind == Brokers && config.Suggest(key) != "":
		return "unknown config; did you mean " + config.Suggest(key) + "?"
	case def == nil:
		return "unknown config; see docs/reference/configs.md"
	case kind == Brokers && def.Mode == config.ReadOnly:
		return "it cannot be changed dynamically; set it in server.properties"
	}
	return ""
}

// Error categories, for use with errors.Is.
var (
	// ErrInvalid means that a source is invalid or cannot be applied to this cluster.
	ErrInvalid = errors.New("invalid state file")
	// ErrTooFewBrokers accompanies ErrInvalid if starting more brokers may resolve the error.
	ErrTooFewBrokers = errors.New("too few brokers")
)

// maxReportedProblems limits the length of an error message.
const maxReportedProblems = 20

// problems collects errors with their positions.
type problems struct {
	list          []located[string]
	tooFewBrokers bool
}

func (p *problems) addf(pos position, format string, args ...any) {
	p.list = append(p.list, located[string]{fmt.Sprintf(format, args...), pos})
}

// err returns p sorted by position, or nil if it is empty.
func (p *problems) err() error {
	if len(p.list) == 0 {
		return nil
	}
	slices.SortFunc(p.list, func(a, b located[string]) int {
		return cmp.Or(
			cmp.Compare(a.pos.source, b.pos.source), cmp.Compare(a.pos.line, b.pos.line), cmp.Compare(a.value, b.value),
		)
	})
	p.list = slices.Compact(p.list)
	return p
}

func (p *problems) Error() string {
	var lines []string
	for _, problem := range p.list[:min(len(p.list), maxReportedProblems)] {
		lines = append(lines, strings.TrimPrefix(problem.pos.String()+": "+problem.value, ": "))
	}
	if more := len(p.list) - len(lines); more > 0 {
		lines = append(lines, "and "+humanize.Count(more, "more error"))
	}
	return strings.Join(lines, "\n")
}

func (p *problems) Is(target error) bool {
	if target == ErrTooFewBrokers {
		return p.tooFewBrokers
	}
	return target == ErrInvalid
}
