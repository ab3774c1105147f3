package apply

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"minikafka/admin"
	"minikafka/config"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

const (
	// maxVisitedNodes bounds the work for one source. YAML aliases can multiply a small document.
	maxVisitedNodes = 1_000_000
	// scalarBytesPerNode is the length of scalar text that counts as one more node.
	scalarBytesPerNode = 64
)

// parser adds documents to a Spec. It continues after an error, to report all errors at once.
// Errors in the users section never quote the document, because a typo can put a password anywhere
// in it.
type parser struct {
	problems
	spec                *Spec
	source              string
	visited, maxVisited int
	// lastLine is the text after the last line break of the source, and lastLineNumber its number.
	lastLine       []byte
	lastLineNumber int
	// isLiteral is true if ${...} is ordinary text.
	isLiteral bool
	// resolve substitutes the config provider references in a password of a source.
	resolve func(source, text string) (string, error)
	// readSchema returns the schema file that a source names. It is nil if sources cannot name files.
	readSchema func(source, file string) ([]byte, error)
	// topicNames maps each topic name, with dots replaced by underscores, to the original name.
	topicNames map[string]string
}

func newParser(resolve func(source, text string) (string, error)) *parser {
	return &parser{spec: newSpec(), resolve: resolve, maxVisited: maxVisitedNodes, topicNames: map[string]string{}}
}

func (p *parser) position(n *yaml.Node) position { return position{p.source, n.Line} }

func (p *parser) errorf(n *yaml.Node, format string, args ...any) {
	if p.visited <= p.maxVisited && len(p.list) < 1000 {
		p.addf(p.position(n), format, args...)
	}
}

// parseSource parses all YAML documents in data.
func (p *parser) parseSource(name string, data []byte) {
	p.source, p.visited = name, 0
	if line := findTruncatedExport(data); line > 0 {
		p.addf(position{name, line}, "this export is truncated, because its last line (%s) is missing; export it "+
			"again, or delete this comment if you have shortened it on purpose", endMarker)
		return
	}
	p.lastLine = data[bytes.LastIndexByte(data, '\n')+1:]
	p.lastLineNumber = bytes.Count(data, []byte("\n")) + 1
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	documents := 0
	for {
		var document yaml.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			p.addSyntaxError(err, data)
			return
		}
		if root := document.Content[0]; !isNull(root) {
			documents++
			p.parseDocument(root)
		}
	}
	if p.visited > p.maxVisited {
		p.addf(position{source: name}, "document expands to more than %d values; use fewer aliases", p.maxVisited)
	}
	if documents == 0 {
		p.addf(position{source: name}, "source is empty; a state file starts with version: 1")
	}
}

// findTruncatedExport returns the number of the line at which an export begins that lacks its end
// marker, or 0. A source can have several exports, and other text around them.
func findTruncatedExport(data []byte) (start int) {
	number := 0
	for line := range bytes.Lines(data) {
		number++
		content, _, _ := bytes.Cut(line, []byte("#"))
		switch {
		case string(bytes.TrimRight(content, " \t\r\n")) == endMarker:
			start = 0
		case !bytes.HasPrefix(line, []byte(exportMarker)):
		case start > 0:
			return start
		default:
			start = number
		}
	}
	return start
}

func (p *parser) addSyntaxError(err error, data []byte) {
	pos := position{source: p.source}
	message := strings.TrimPrefix(err.Error(), "yaml: ")
	if m := regexp.MustCompile(`^line (\d+): (.*)`).FindStringSubmatch(message); m != nil {
		pos.line, _ = strconv.Atoi(m[1])
		message = m[2]
	}
	if strings.Contains(message, "anchor '") { // The name may be an unquoted password.
		message = "unknown or recursive alias; quote values that start with *"
	}
	if strings.Contains(message, "expected <document start>") {
		message += "; if the source has a line of three dots (...), move it to the end"
	}
	// The library may report the line of the enclosing value.
	if tab := regexp.MustCompile(`(?m)^ *\t`).FindIndex(data); tab != nil && !json.Valid(data) {
		message += fmt.Sprintf("; line %d is indented with a tab, but YAML needs spaces",
			bytes.Count(data[:tab[0]], []byte("\n"))+1)
	}
	p.addf(pos, "invalid YAML: %s", message)
}

func dereference(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// children returns the content of n, which must be of the given kind or null.
func (p *parser) children(n *yaml.Node, kind yaml.Kind, what string) []*yaml.Node {
	n = dereference(n)
	if n.Kind != kind && !isNull(n) {
		p.errorf(n, "%s must be a %s", what,
			map[yaml.Kind]string{yaml.MappingNode: "mapping", yaml.SequenceNode: "list"}[kind])
		return nil
	}
	for _, child := range n.Content {
		if p.visited > p.maxVisited {
			break
		}
		p.visited += 1 + len(dereference(child).Value)/scalarBytesPerNode
	}
	if p.visited > p.maxVisited {
		return nil
	}
	return n.Content
}

// forEachEntry calls visit for each entry of a mapping, except for duplicate keys.
func (p *parser) forEachEntry(n *yaml.Node, what string, visit func(key, value *yaml.Node)) {
	lines := map[string]int{}
	for pair := range slices.Chunk(p.children(n, yaml.MappingNode, what), 2) {
		key := pair[0]
		switch first, duplicate := lines[key.Value]; {
		case key.Kind != yaml.ScalarNode || key.Value == "":
			p.errorf(key, "keys in %s must be non-empty strings", what)
		case key.Tag == "!!merge":
			p.errorf(key, "merge keys (<<) are not supported; use an alias for the whole value")
		case duplicate:
			p.errorf(key, "duplicate key in %s; the first is on line %d", what, first)
		default:
			lines[key.Value] = key.Line
			visit(key, dereference(pair[1]))
		}
	}
}

// parseScalar returns the text of a scalar. The result is false after an error.
func (p *parser) parseScalar(n *yaml.Node, what string) (string, bool) {
	n = dereference(n)
	switch {
	case n.Kind != yaml.ScalarNode || isNull(n):
		p.errorf(n, "%s must be a string or a number", what)
	case !p.isLiteral && config.HasPlaceholder(n.Value):
		p.errorf(n, "%s contains ${...}; references are supported only in passwords", what)
	default:
		return n.Value, true
	}
	return "", false
}

// parseNonEmpty is like parseScalar for an optional field. An empty value is probably an unset
// template variable, and must not select the default.
func (p *parser) parseNonEmpty(n *yaml.Node, what string) string {
	text, ok := p.parseScalar(n, what)
	if ok && text == "" {
		p.errorf(n, "%s must not be empty", what)
	}
	return text
}

// parseList returns the elements of a list of scalars. A single scalar is a list of one element.
func (p *parser) parseList(n *yaml.Node, what string) (list []string) {
	elements := []*yaml.Node{n}
	if n.Kind != yaml.ScalarNode {
		elements = p.children(n, yaml.SequenceNode, what)
	}
	for _, element := range elements {
		if text, ok := p.parseScalar(element, what); ok {
			list = append(list, text)
		}
	}
	return list
}

func (p *parser) parseCount(n *yaml.Node, what string, limit int) located[int] {
	count, err := strconv.Atoi(n.Value)
	if err != nil || count < 1 || count > limit {
		p.errorf(n, "%s must be an integer between 1 and %d", what, limit)
	}
	return located[int]{count, p.position(n)}
}

func (p *parser) parseDocument(root *yaml.Node) {
	hasVersion := false
	d := &document{pos: p.position(root)}
	p.forEachEntry(root, "the document", func(key, value *yaml.Node) {
		switch key.Value {
		case "version":
			hasVersion = true
			if value.Value != "1" {
				p.errorf(value, "unsupported version; this release reads version 1")
			}
		case "cluster":
			id := p.parseNonEmpty(value, "cluster")
			if other := p.spec.clusterID; other.value != "" && other.value != id {
				p.errorf(value, "cluster differs from the one at %s", other.pos)
			}
			p.spec.clusterID = located[string]{id, p.position(value)}
		case "scope":
			p.parseScope(&d.scope, key, value)
		default:
			p.parseSection(d, key, value)
		}
	})
	p.spec.documents = append(p.spec.documents, d)
	p.spec.scope.add(&d.scope)
	if !hasVersion && root.Kind == yaml.MappingNode {
		p.errorf(root, "missing version; add version: 1")
	}
}

func (p *parser) parseScope(s *scope, key, n *yaml.Node) {
	s.pos = p.position(key)
	p.forEachEntry(n, "scope", func(key, value *yaml.Node) {
		list := map[string]*[]string{"prefixes": &s.prefixes, "users": &s.users, "brokers": &s.brokers}[key.Value]
		if list == nil {
			p.errorf(key, "unknown field %q in scope; expected prefixes, users or brokers", key.Value)
			return
		}
		for _, name := range p.parseList(value, "scope."+key.Value) {
			if list != &s.brokers || p.checkBrokerName(value, name) {
				*list = append(*list, name)
			}
		}
	})
}

func (p *parser) parseSection(d *document, key, n *yaml.Node) {
	kind := Kind(key.Value)
	switch kind {
	case Topics:
		p.forEachEntry(n, "topics", p.parseTopic)
	case Users:
		p.forEachEntry(n, "users", p.parseUser)
	case Schemas:
		p.forEachEntry(n, "schemas", p.parseSubject)
	case ACLs:
		for _, entry := range p.children(n, yaml.SequenceNode, "acls") {
			p.parseACL(entry)
		}
	case Quotas:
		for _, entry := range p.children(n, yaml.SequenceNode, "quotas") {
			p.parseQuota(entry)
		}
	case Brokers, Groups:
		p.forEachEntry(n, key.Value, func(name, configs *yaml.Node) {
			if kind == Groups || p.checkBrokerName(name, name.Value) {
				r := resource{kind: kind, name: name.Value}
				p.parseConfigs(r, p.addResource(r, name), configs)
			}
		})
	default:
		p.errorf(key,
			"unknown field %q; expected version, cluster, scope, topics, acls, quotas, users, brokers, groups or schemas",
			key.Value)
	}
	// A section without a value may be the end of a truncated file, so it must not enable pruning.
	if !isNull(n) {
		p.spec.sections[kind], d.sections = true, append(d.sections, kind)
	}
}

func (p *parser) checkBrokerName(n *yaml.Node, name string) bool {
	id, err := strconv.ParseUint(name, 10, 31)
	isCanonicalID := err == nil && strconv.FormatUint(id, 10) == name
	ok := name == defaultBroker || isCanonicalID
	if !ok {
		p.errorf(n, "invalid broker %q: must be default or a broker ID", name)
	}
	return ok
}

func (p *parser) addResource(r resource, n *yaml.Node) *resourceSpec {
	if other := p.spec.resources[r]; other != nil {
		p.errorf(n, "%s is already defined at %s", r, other.pos)
	}
	p.spec.resources[r] = &resourceSpec{pos: p.position(n), settings: map[string]located[string]{}}
	return p.spec.resources[r]
}

func (p *parser) parseTopic(name, n *yaml.Node) {
	r := resource{kind: Topics, name: name.Value}
	normalized := strings.ReplaceAll(r.name, ".", "_")
	switch other := p.topicNames[normalized]; {
	case !topics.IsValidName(r.name):
		p.errorf(name, "invalid topic name %q: use up to 249 ASCII letters, digits, '.', '_' and '-'", r.name)
	case topics.IsReserved(r.name):
		p.errorf(name, "%s is internal; internal topics and topics that start with __ cannot be managed", r)
	case other != "" && other != r.name:
		p.errorf(name, "%s collides with topic %s: Kafka treats '.' and '_' as equal", r, other)
	}
	p.topicNames[normalized] = r.name
	spec := p.addResource(r, name)
	p.forEachEntry(n, r.String(), func(key, value *yaml.Node) {
		switch key.Value {
		case "partitions":
			spec.partitions = p.parseCount(value, key.Value, math.MaxInt32)
		case "replicationFactor":
			spec.replicationFactor = p.parseCount(value, key.Value, math.MaxInt16)
		case "config":
			p.parseConfigs(r, spec, value)
		default:
			p.errorf(key, "unknown field %q in %s; expected partitions, replicationFactor or config", key.Value, r)
		}
	})
}

func (p *parser) parseConfigs(r resource, spec *resourceSpec, n *yaml.Node) {
	p.forEachEntry(n, "the configs of "+r.String(), func(key, value *yaml.Node) {
		if reason := unmanagedReason(r.kind, key.Value); reason != "" {
			if n.Style == yaml.FlowStyle && isNull(value) {
				reason += `; within {...}, quote a value that has a comma, as in "compact,delete"`
			}
			p.errorf(key, "cannot set %s on %s: %s", key.Value, r, reason)
			return
		}
		errorCount := len(p.list)
		text, unitErr := admin.ExpandUnit(key.Value, strings.Join(p.parseList(value, key.Value), ","))
		def := config.Lookup(r.kind.configScope(), key.Value)
		_, parseErr := def.Parse(text)
		if err := cmp.Or(unitErr, parseErr); err != nil && len(p.list) == errorCount {
			p.errorf(value, "%s: %v", r, err)
		}
		spec.settings[key.Value] = located[string]{def.Canonical(text), p.position(key)}
	})
}

func (p *parser) parseQuota(n *yaml.Node) {
	var entity quotaEntity
	components := entity.components()
	settings := map[string]located[string]{}
	errorCount := len(p.list)
	p.forEachEntry(n, "a quota", func(key, value *yaml.Node) {
		text, ok := p.parseScalar(value, key.Value)
		if i := slices.IndexFunc(components, func(c quotaComponent) bool { return c.field == key.Value }); i >= 0 {
			*components[i].name = text
			if ok && text == "" {
				p.errorf(value, "%s must not be empty; use %s for the default quota", key.Value, defaultEntity)
			}
			return
		}
		keys := []string{
			"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate",
			"connection_creation_rate",
		}
		number, unitErr := admin.ExpandUnit(key.Value, text)
		limit, err := strconv.ParseFloat(number, 64)
		isPositive := err == nil && limit > 0 && !math.IsInf(limit, 0)
		if !slices.Contains(keys, key.Value) {
			p.errorf(key, "unknown field %q in a quota; expected user, clientId, ip, %s",
				key.Value, strings.Join(keys, ", "))
		} else if unitErr != nil {
			p.errorf(value, "%v", unitErr)
		} else if ok && !isPositive {
			p.errorf(value, "invalid %s %q: must be a positive number", key.Value, text)
		}
		settings[key.Value] = located[string]{formatQuota(limit), p.position(key)}
	})
	combinesIP := entity.ip != "" && entity.user+entity.clientID != ""
	switch {
	case len(p.list) > errorCount:
	case entity == quotaEntity{} || combinesIP:
		p.errorf(n, "a quota needs user, clientId or both, or else ip")
	default:
		p.addResource(entity.toResource(), n).settings = settings
	}
}

func formatQuota(limit float64) string { return strconv.FormatFloat(limit, 'f', -1, 64) }

// aclResourceFields maps the resource fields of an ACL entry to admin.ACL.ResourceType.
func aclResourceFields() map[string]string {
	return map[string]string{
		"topic": "topic", "group": "group", "cluster": "cluster", "transactionalId": "transactional-id",
		"delegationToken": "delegation-token", "user": "user",
	}
}

// parseACL adds one ACL for each combination of an entry's resources and operations.
func (p *parser) parseACL(n *yaml.Node) {
	var common admin.ACL
	var resources, operations []admin.ACL
	errorCount := len(p.list)
	p.forEachEntry(n, "an ACL", func(key, value *yaml.Node) {
		field := map[string]*string{
			"principal":   &common.Principal,
			"host":        &common.Host,
			"patternType": &common.PatternType,
		}[key.Value]
		switch resourceType := aclResourceFields()[key.Value]; {
		case field != nil:
			*field = p.parseNonEmpty(value, key.Value)
		case key.Value == "allow" || key.Value == "deny":
			for _, operation := range p.parseList(value, key.Value) {
				operations = append(operations, admin.ACL{PermissionType: key.Value, Operation: operation})
			}
		case resourceType == "cluster":
			resources = append(resources, admin.ACL{ResourceType: resourceType})
			if value.Value != "true" {
				p.errorf(value, "cluster must be true")
			}
		case resourceType != "":
			name, _ := p.parseScalar(value, key.Value)
			resources = append(resources, admin.ACL{ResourceType: resourceType, ResourceName: name})
		default:
			p.errorf(key,
				"unknown field %q in an ACL; expected principal, allow, deny, topic, group, cluster, transactionalId, "+
					"delegationToken, user, patternType or host", key.Value)
		}
	})
	switch {
	case len(p.list) > errorCount:
	case len(operations) == 0 || len(resources) == 0:
		p.errorf(n, "an ACL needs operations (allow or deny) and a resource (such as topic, group or cluster)")
	case !isValidACLHost(common.Host):
		p.errorf(n, "invalid host %q: must be *, an IP address or a CIDR range", common.Host)
	default:
		for _, r := range resources {
			for _, o := range operations {
				acl := common
				acl.ResourceType = r.ResourceType
				acl.ResourceName = r.ResourceName
				acl.PermissionType = o.PermissionType
				acl.Operation = o.Operation
				p.addACL(n, acl)
			}
		}
	}
}

// isValidACLHost reports whether a broker accepts the host. CreateAcls has no ValidateOnly.
func isValidACLHost(host string) bool {
	if !strings.Contains(host, "/") {
		return true
	}
	prefix, err := netip.ParsePrefix(host)
	return err == nil && !prefix.Addr().Is4In6()
}

func (p *parser) addACL(n *yaml.Node, acl admin.ACL) {
	c, err := acl.ToCreation()
	if err != nil {
		p.errorf(n, "%v", err)
		return
	}
	// Converting back normalizes the spelling of the operation.
	acl = admin.NewACL(
		c.Principal, c.Host, c.ResourceType, c.ResourceName, c.ResourcePatternType, c.Operation, c.PermissionType,
	)
	if other, ok := p.spec.acls[acl]; ok {
		p.errorf(n, "ACL %s is already defined at %s", admin.FormatACL(acl), other)
	}
	p.spec.acls[acl] = p.position(n)
}

// mayBeTruncated reports whether the source ends with the unquoted scalar n. A provider reference is complete.
func (p *parser) mayBeTruncated(n *yaml.Node) bool {
	isReference := strings.HasPrefix(n.Value, "${") && strings.HasSuffix(n.Value, "}")
	return n.Style == 0 && n.Line == p.lastLineNumber && bytes.HasSuffix(p.lastLine, []byte(n.Value)) && !isReference
}

func (p *parser) parseUser(name, n *yaml.Node) {
	if n.Kind != yaml.MappingNode {
		p.errorf(name, "a user must be a mapping: {password: ...}, or {} to leave the password unchanged")
		return
	}
	if other, ok := p.spec.users[name.Value]; ok {
		p.errorf(name, "user %s is already defined at %s", humanize.Name(name.Value), other.pos)
	}
	user := located[config.Password]{pos: p.position(name)}
	p.forEachEntry(n, "a user", func(key, value *yaml.Node) {
		switch {
		case key.Value != "password":
			p.errorf(key, "unknown field in a user; expected password, with the value in quotes")
		case value.Kind != yaml.ScalarNode || isNull(value) || value.Style&yaml.TaggedStyle != 0 || value.Anchor != "":
			p.errorf(key, "password must be a string; put it in quotes")
		case p.mayBeTruncated(value):
			p.errorf(key, "the source ends within this password and may be truncated; put the password in quotes")
		default:
			password, err := p.resolve(p.source, value.Value)
			if err != nil {
				p.errorf(key, "%v", err)
			} else if password == "" {
				p.errorf(key, "password must not be empty")
			}
			user.value = config.Password(password)
		}
	})
	p.spec.users[name.Value] = user
}
