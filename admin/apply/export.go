package apply

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.yaml.in/yaml/v3"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/config"
	"minikafka/internal/lib/logguard"
)

// SchemaIDsComment is part of each export that has schemas.
const SchemaIDsComment = "# Schema IDs are not exported: another registry assigns other IDs to these schemas.\n" +
	"# If it must decode this cluster's records, mirror or restore _schemas, or use minikafka schema import.\n"

// A truncated YAML file is often valid, and can lack a deny ACL or the host of an allow ACL. An export
// therefore begins with exportMarker, which makes the parser demand endMarker. A file that is cut
// within that comment is empty. Stored exports depend on both texts.
const (
	exportMarker = "# minikafka export:"
	endMarker    = "..."
)

const exportHeader = exportMarker + " this file is complete only if it ends with a line of three dots.\n"

// Export returns a state file with the cluster's resources of the given kinds. prefix limits
// topics, groups, ACLs and subjects to the names that start with it. The file has no passwords,
// internal topics, throttles, or listener and security configs. Nor has it the values that would give a larger
// cluster the redundancy of a single broker. It also returns the file's gaps, which comments at its top repeat.
// A nil registry means the cluster's built-in one.
//
// Without kinds, it exports those that the cluster supports and permits. A named kind is never left out.
func Export(
	ctx context.Context, client *kgo.Client, registry *schema.Client, kinds []Kind, prefix string,
) ([]byte, admin.Gaps, error) {
	s, kinds, err := readAllowedKinds(ctx, client, kinds, prefix)
	if err != nil {
		return nil, nil, err
	}
	if slices.Contains(kinds, Schemas) {
		s.schemas = new(schemaState)
		err := s.schemas.readExport(ctx, cmp.Or(registry, schema.BuiltIn(client)), prefix)
		switch {
		case len(kinds) > 1 && errors.Is(err, schema.ErrNoRegistry):
		case len(kinds) > 1 && schema.IsLookupFailure(err):
			s.schemas = &schemaState{gap: &admin.Gap{
				Action: "export", Subject: "the schemas", Cause: err.Error(), OmitsEntries: true,
			}}
		case err != nil:
			return nil, nil, wrapError("export the schemas", err)
		}
	}
	text, err := s.encode(kinds, prefix)
	return text, s.exportGaps(kinds), err
}

// readAllowedKinds reads kinds, or else the default kinds that the cluster does not decline, and returns them. It
// fails if that leaves no kind besides the schemas.
func readAllowedKinds(
	ctx context.Context, client *kgo.Client, kinds []Kind, prefix string,
) (_ *snapshot, allowed []Kind, _ error) {
	isDefault := len(kinds) == 0
	if isDefault && prefix != "" {
		kinds = []Kind{Topics, ACLs, Groups, Schemas}
	} else if isDefault {
		kinds = Kinds()
	}
	selected := func(r resource) bool { return strings.HasPrefix(r.name, prefix) }
	var omissions admin.Gaps
	s, err := readCluster(ctx, client, func(r *snapshotReader) (declined error) {
		allowed, omissions = nil, nil
		for _, kind := range kinds {
			switch err := r.readKind(ctx, kind, selected); {
			case err == nil:
				allowed = append(allowed, kind)
			case isDefault && admin.IsDeclined(err):
				declined = cmp.Or(declined, err)
				omissions = append(omissions, admin.Omission("the section "+string(kind), err))
			default:
				return err
			}
		}
		if slices.ContainsFunc(allowed, func(kind Kind) bool { return kind != Schemas }) {
			return nil
		}
		return declined
	})
	if err != nil {
		return nil, nil, err
	}
	s.omissions = omissions
	return s, allowed, nil
}

// exportGaps returns a gap for each setting with a hidden value, and for each broker that is down. Only
// a broker itself describes its dynamic configs.
func (s *snapshot) exportGaps(kinds []Kind) admin.Gaps {
	gaps := slices.Clone(s.omissions)
	for r, settings := range s.settings {
		for key, value := range settings {
			if value == hiddenValue && unmanagedReason(r.kind, key) == "" {
				gaps = append(gaps,
					admin.Gap{
						Action:  "export " + key + " of",
						Subject: r.String(),
						Cause:   "the broker hides its value",
					})
			}
		}
	}
	if s.schemas != nil && s.schemas.gap != nil {
		gaps = append(gaps, *s.schemas.gap)
	}
	if !slices.Contains(kinds, Brokers) {
		return gaps
	}
	for _, id := range s.fencedBrokers {
		gaps = append(gaps, admin.Gap{
			Action:       "export the configs of",
			Subject:      brokerResource(id).String(),
			Cause:        "the broker is down",
			OmitsEntries: true,
		})
	}
	return gaps
}

func (s *snapshot) encode(kinds []Kind, prefix string) ([]byte, error) {
	root := &yaml.Node{Kind: yaml.MappingNode}
	addEntry(root, "version", plainNode("1"))
	for _, kind := range Kinds() {
		if !slices.Contains(kinds, kind) { // The snapshot may have a part of a kind that was declined.
			continue
		}
		if section := s.exportSection(kind, prefix); len(section.Content) > 0 {
			addEntry(root, string(kind), section)
		}
	}
	var out bytes.Buffer
	out.WriteString(exportHeader)
	gaps := s.exportGaps(kinds)
	for _, message := range append(gaps.Messages(), gaps.Omissions()...) {
		out.WriteString("# Incomplete: " + strconv.Quote(message) + "\n") // A group's name can contain a newline.
	}
	if s.schemas != nil && len(s.schemas.histories) > 0 {
		out.WriteString(SchemaIDsComment)
	}
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(root), encoder.Close())
	out.WriteString(endMarker + "\n")
	// The encoder leaves bidirectional controls as they are, which can make a reviewer misread a line.
	return []byte(logguard.Escape(out.String(), "\n\t")), err
}

// stringNode returns a scalar that the encoder quotes if it would otherwise not be a string.
func stringNode(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	hasControls := logguard.Escape(text, "\n\t") != text // Escapes are valid only in double quotes.
	if text == "<<" || hasControls {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// plainNode returns a scalar in which numbers and booleans are not quoted.
func plainNode(text string) *yaml.Node {
	if _, err := strconv.ParseFloat(text, 64); err == nil || text == "true" || text == "false" {
		return &yaml.Node{Kind: yaml.ScalarNode, Value: text}
	}
	return stringNode(text)
}

func addEntry(mapping *yaml.Node, key string, value *yaml.Node) {
	mapping.Content = append(mapping.Content, stringNode(key), value)
}

func (s *snapshot) exportSection(kind Kind, prefix string) *yaml.Node {
	section := &yaml.Node{Kind: yaml.MappingNode}
	switch kind {
	case ACLs:
		return s.exportACLs(prefix)
	case Schemas:
		return s.schemas.export()
	case Users:
		for _, name := range slices.Sorted(maps.Keys(s.users)) {
			addEntry(section, name, &yaml.Node{Kind: yaml.MappingNode})
		}
	case Quotas:
		section.Kind = yaml.SequenceNode
	case Topics, Brokers, Groups:
	}
	for _, r := range slices.SortedFunc(maps.Keys(s.settings), compareResources) {
		if r.kind != kind {
			continue
		}
		settings := s.exportSettings(r)
		switch {
		case kind == Topics:
			addEntry(section, r.name, s.exportTopic(s.topics[r.name], settings))
		case kind == Quotas:
			settings.Style, section.Content = yaml.FlowStyle, append(section.Content, settings)
		case len(settings.Content) > 0:
			addEntry(section, r.name, settings)
		}
	}
	return section
}

func (s *snapshot) exportSettings(r resource) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	for _, c := range r.entity.components() {
		if *c.name != "" {
			addEntry(n, c.field, stringNode(*c.name))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.settings[r])) {
		value := s.settings[r][key]
		// The controller stores the default even if nobody has set it (KIP-966).
		isDefaultMinISR := r.kind == Brokers && key == config.MinInsyncReplicas.Name() && value == "1"
		if unmanagedReason(r.kind, key) == "" && value != hiddenValue && !isDefaultMinISR {
			addEntry(n, key, plainNode(value))
		}
	}
	return n
}

func (s *snapshot) exportTopic(topic *topicState, configs *yaml.Node) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	addEntry(n, "partitions", plainNode(strconv.Itoa(len(topic.partitions))))
	hasChoice := len(s.brokers)+len(s.fencedBrokers) > 1
	if factors := topic.replicationFactors(); hasChoice && len(factors) == 1 { // No single value describes a mix.
		addEntry(n, "replicationFactor", plainNode(strconv.Itoa(factors[0])))
	}
	if len(configs.Content) > 0 {
		addEntry(n, "config", configs)
	}
	return n
}

// exportACLs returns one entry for each run of ACLs that differ only in their operation.
func (s *snapshot) exportACLs(prefix string) *yaml.Node {
	section := &yaml.Node{Kind: yaml.SequenceNode}
	var previous admin.ACL
	var operations *yaml.Node
	for _, acl := range slices.SortedFunc(maps.Keys(s.acls), compareACLs) {
		hasPrefix := hasNamespacedResource(acl) && strings.HasPrefix(acl.ResourceName, prefix)
		if prefix != "" && !hasPrefix {
			continue
		}
		previous.Operation = acl.Operation
		if previous != acl {
			previous = acl
			operations = &yaml.Node{Kind: yaml.SequenceNode}
			section.Content = append(section.Content, exportACL(acl, operations))
		}
		operations.Content = append(operations.Content, stringNode(acl.Operation))
	}
	return section
}

func exportACL(acl admin.ACL, operations *yaml.Node) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode, Style: yaml.FlowStyle}
	addEntry(n, "principal", stringNode(acl.Principal))
	addEntry(n, acl.PermissionType, operations)
	for field, resourceType := range aclResourceFields() {
		switch {
		case resourceType != acl.ResourceType:
		case resourceType == "cluster":
			addEntry(n, field, plainNode("true"))
		default:
			addEntry(n, field, stringNode(acl.ResourceName))
		}
	}
	if acl.PatternType != "literal" {
		addEntry(n, "patternType", stringNode(acl.PatternType))
	}
	if acl.Host != "*" {
		addEntry(n, "host", stringNode(acl.Host))
	}
	return n
}
