package main

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	"minikafka/internal/lib/schemadef"
)

// mergedStruct describes a generated Go struct: the union of a record's fields across all versions.
type mergedStruct struct {
	name     string
	fields   []*mergedField
	flexible versionSet
}

// mergedField describes one record field across all versions.
type mergedField struct {
	name       string // Kafka's field name, in snake_case
	tag        int
	typ        *schemadef.Type // type in the latest version that has the field
	nested     *mergedStruct
	signatures map[int16]string // type signature by version
	types      map[int16]*schemadef.Type
	present    versionSet
}

// versionSet is a set of schema versions.
type versionSet map[int16]bool

// condition returns a Go expression that tests whether version v is in s, or "" if s contains all
// supported versions.
func (s versionSet) condition(supported versionSet) string {
	if len(s) == len(supported) {
		return ""
	}
	low, high := s.bounds()
	all, last := supported.bounds()
	switch {
	case low == high:
		return fmt.Sprintf("v == %d", low)
	case high == last:
		return fmt.Sprintf("v >= %d", low)
	case low == all:
		return fmt.Sprintf("v <= %d", high)
	}
	return fmt.Sprintf("v >= %d && v <= %d", low, high)
}

func (s versionSet) bounds() (low, high int16) {
	versions := make([]int16, 0, len(s))
	for v := range s {
		versions = append(versions, v)
	}
	slices.Sort(versions)
	return versions[0], versions[len(versions)-1]
}

// nonZeroDefaults lists the tagged fields whose default is not Go's zero value. They are generated
// as pointers that are nil if the field is absent.
//
//nolint:gochecknoglobals // read-only lookup table
var nonZeroDefaults = map[string]string{
	"PartitionChangeRecord.leader":                        "-2",
	"PartitionChangeRecord.leader_recovery_state":         "-1",
	"streamsGroupValue.validated_topology_epoch":          "-1",
	"streamsGroupValue.stored_description_topology_epoch": "-1",
	"streamsGroupValue.failed_description_topology_epoch": "-1",
}

// structNames maps "Owner.field" to the Go type name of the nested struct.
//
//nolint:gochecknoglobals // read-only lookup table
var structNames = map[string]string{
	"RegisterBrokerRecord.end_points":                                         "BrokerEndpoint",
	"RegisterBrokerRecord.features":                                           "BrokerFeature",
	"RegisterControllerRecord.end_points":                                     "BrokerEndpoint",
	"RegisterControllerRecord.features":                                       "BrokerFeature",
	"ClientQuotaRecord.entity":                                                "QuotaEntity",
	"LeaderChangeMessage.voters":                                              "LeaderChangeVoter",
	"LeaderChangeMessage.granting_voters":                                     "LeaderChangeVoter",
	"VotersRecord.voters":                                                     "KRaftVoter",
	"ConsumerGroupMemberMetadataValue.classic_member_metadata":                "classicMemberValue",
	"classicMemberValue.supported_protocols":                                  "classicProtocolValue",
	"ConsumerGroupTargetAssignmentMemberValue.topic_partitions":               "targetPartitions",
	"ConsumerGroupCurrentMemberAssignmentValue.assigned_partitions":           "currentPartitions",
	"ConsumerGroupCurrentMemberAssignmentValue.partitions_pending_revocation": "currentPartitions",
	"ShareGroupTargetAssignmentMemberValue.topic_partitions":                  "targetPartitions",
	"ShareGroupCurrentMemberAssignmentValue.assigned_partitions":              "targetPartitions",
	"ShareGroupStatePartitionMetadataValue.initializing_topics":               "shareTopicValue",
	"ShareGroupStatePartitionMetadataValue.initialized_topics":                "shareTopicValue",
	"ShareGroupStatePartitionMetadataValue.deleting_topics":                   "shareDeletingTopicValue",
	"KRaftVoter.endpoints":                                                    "KRaftVoterEndpoint",
	"KRaftVoter.kraft_version_feature":                                        "KRaftVersionRange",

	"StreamsGroupCurrentMemberAssignmentValue.active_tasks":                     "currentTasks",
	"StreamsGroupCurrentMemberAssignmentValue.active_tasks_pending_revocation":  "currentTasks",
	"StreamsGroupCurrentMemberAssignmentValue.standby_tasks":                    "currentTasks",
	"StreamsGroupCurrentMemberAssignmentValue.standby_tasks_pending_revocation": "currentTasks",
	"StreamsGroupCurrentMemberAssignmentValue.warmup_tasks":                     "currentTasks",
	"StreamsGroupCurrentMemberAssignmentValue.warmup_tasks_pending_revocation":  "currentTasks",
	"StreamsGroupMemberMetadataValue.client_tags":                               "keyValue",
	"StreamsGroupMemberMetadataValue.user_endpoint":                             "endpointValue",
	"StreamsGroupMetadataValue.last_assignment_configs":                         "keyValue",
	"StreamsGroupTargetAssignmentMemberValue.active_tasks":                      "targetTasks",
	"StreamsGroupTargetAssignmentMemberValue.standby_tasks":                     "targetTasks",
	"StreamsGroupTargetAssignmentMemberValue.warmup_tasks":                      "targetTasks",
	"StreamsGroupTopologyValue.subtopologies":                                   "subtopologyValue",
	"internalTopicValue.topic_configs":                                          "keyValue",
	"subtopologyValue.copartition_groups":                                       "copartitionGroupValue",
	"subtopologyValue.repartition_source_topics":                                "internalTopicValue",
	"subtopologyValue.state_changelog_topics":                                   "internalTopicValue",
}

// structNamer returns the name of the struct in a field, or "" if it has none.
type structNamer func(owner, field string) string

func recordStructName(owner, field string) string { return structNames[owner+"."+field] }

// mergeMessage merges all versions of a record into one struct and returns it with the set of
// versions.
func mergeMessage(m *schemadef.Message) (*mergedStruct, versionSet, error) {
	byVersion := map[int16]*schemadef.Layout{}
	all := versionSet{}
	for v := m.MinVersion; v <= m.MaxVersion; v++ {
		byVersion[v] = m.LayoutAt("record", v)
		all[v] = true
	}
	s, err := mergeLayouts(m.Name, byVersion, recordStructName)
	return s, all, err
}

// mergeLayouts merges the layouts of all versions, preserving the wire order of the fields.
func mergeLayouts(name string, byVersion map[int16]*schemadef.Layout, nameOf structNamer) (*mergedStruct, error) {
	s := &mergedStruct{name: name, flexible: versionSet{}}
	versions := make([]int16, 0, len(byVersion))
	for v := range byVersion {
		versions = append(versions, v)
	}
	slices.Sort(versions)
	for _, v := range versions {
		l := byVersion[v]
		if l.Flexible {
			s.flexible[v] = true
		}
		pos := 0
		for _, f := range slices.Concat(l.Fields, l.Tags) {
			i := slices.IndexFunc(s.fields, func(m *mergedField) bool { return m.name == f.Name })
			if i < 0 {
				i = pos
				s.fields = slices.Insert(s.fields, i, &mergedField{name: f.Name, tag: f.Tag,
					signatures: map[int16]string{}, types: map[int16]*schemadef.Type{}, present: versionSet{}})
			}
			m := s.fields[i]
			if f.Tag < 0 && i < pos || m.tag != f.Tag {
				return nil, fmt.Errorf("%s.%s v%d: field order or tag differs from earlier versions", name, f.Name, v)
			}
			m.typ, m.types[v], m.signatures[v], m.present[v] = f.Type, f.Type, signature(f.Type), true
			pos = i + 1
		}
	}
	for _, f := range s.fields {
		if err := f.mergeStruct(name, nameOf); err != nil {
			return nil, err
		}
	}
	sort.SliceStable(s.fields, func(a, b int) bool { return s.fields[a].tag < s.fields[b].tag })
	return s, nil
}

// mergeStruct merges the nested layouts of a field that is a struct or an array of structs.
func (f *mergedField) mergeStruct(owner string, nameOf structNamer) error {
	byVersion := map[int16]*schemadef.Layout{}
	for v, t := range f.types {
		if t.Kind == "array" {
			t = t.Elem
		}
		if t.Layout != nil {
			byVersion[v] = t.Layout
		}
	}
	if len(byVersion) == 0 {
		return nil
	}
	name := nameOf(owner, f.name)
	if name == "" {
		return fmt.Errorf("no Go name for the struct %s.%s", owner, f.name)
	}
	var err error
	f.nested, err = mergeLayouts(name, byVersion, nameOf)
	return err
}

// acronyms lists the words that need special capitalization in Go names.
//
//nolint:gochecknoglobals // read-only lookup table
var acronyms = map[string]string{"id": "ID", "ids": "IDs", "isr": "ISR", "elr": "ELR", "zk": "Zk", "kraft": "KRaft"}

// goName converts a snake_case field name to an exported Go name.
func goName(name string) string {
	var b strings.Builder
	for _, w := range strings.Split(name, "_") {
		if a, ok := acronyms[w]; ok {
			b.WriteString(a)
		} else {
			b.WriteString(strings.ToUpper(w[:1]) + w[1:])
		}
	}
	return b.String()
}

// goPrimitives maps schema primitive types to Go types.
//
//nolint:gochecknoglobals // read-only lookup table
var goPrimitives = map[string]string{
	"boolean": "bool",
	"int8":    "int8",
	"int16":   "int16",
	"uint16":  "uint16",
	"int32":   "int32",
	"uint32":  "uint32",
	"int64":   "int64",
	"float64": "float64",
	"uuid":    "UUID",
	"string":  "string",
	"bytes":   "[]byte",
}

func (f *mergedField) nullable() bool {
	for _, t := range f.types {
		if t.Nullable {
			return true
		}
	}
	return false
}

// goType returns the field's Go type and the text of its trailing comment, if any.
func (f *mergedField) goType(owner string) (typ, remark string) {
	switch {
	case f.typ.Kind == "array" && f.nested != nil:
		typ = "[]" + f.nested.name
	case f.typ.Kind == "array":
		typ = "[]" + goPrimitives[f.typ.Elem.Kind]
	case f.nested != nil:
		typ = f.nested.name
	default:
		typ = goPrimitives[f.typ.Kind]
	}
	if d, ok := nonZeroDefaults[owner+"."+f.name]; ok {
		return "*" + typ, "nil if absent; the default is " + d
	}
	if f.nullable() {
		if f.typ.Kind == "string" || f.nested != nil && f.typ.Kind == "struct" {
			typ = "*" + typ
		}
		remark = "nullable"
	}
	return typ, remark
}

// versionComment returns the field's version range, such as "v2+", or "" if all versions have the
// field.
func (f *mergedField) versionComment(all versionSet) string {
	if len(f.present) == len(all) {
		return ""
	}
	low, high := f.present.bounds()
	if _, last := all.bounds(); high == last {
		return fmt.Sprintf("v%d+", low)
	}
	return fmt.Sprintf("v%d-v%d", low, high)
}

// signature returns a string that is equal for types with the same encoding. It omits struct
// fields, which the caller must compare individually.
func signature(t *schemadef.Type) string {
	s := t.Kind
	if t.Compact {
		s = "compact_" + s
	}
	if t.Nullable {
		s += "?"
	}
	if t.Elem != nil {
		s += "[" + signature(t.Elem) + "]"
	}
	return s
}
