package console

import (
	"encoding"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/admin"
	"minikafka/admin/balance"
	"minikafka/admin/connect"
	"minikafka/admin/mirror"
	"minikafka/admin/schema"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/spec/catchup"
	"minikafka/internal/spec/health"
	"minikafka/lock"
)

//go:generate go test -count=1 -vet=off -run AreCurrent . -update

var update = flag.Bool("update", false, "regenerate "+apiTypesPath)

const apiTypesPath = "ui/src/api_gen.ts"

// typeParameter stands for the parameter T of a generic type.
type typeParameter struct{}

// apiTypes returns the TypeScript names of the responses and stream events that the UI reads. A nested
// struct needs an entry only if its Go name is unsuitable or not unique.
func apiTypes() map[string]any {
	return map[string]any{
		"Acl":                  admin.ACL{},
		"AclList":              aclsResponse{},
		"DefaultAccess":        defaultAccessResponse{},
		"BackupStatus":         backupsResponse{},
		"BalanceBlocked":       balance.Blocked{},
		"BalanceMove":          elementOf(balance.Status{}.Moves),
		"BalancePlan":          balancePlanResponse{},
		"BalanceStatus":        balance.Status{},
		"BrokerDetail":         admin.BrokerDetail{},
		"Cell":                 cellView{},
		"Cells":                cellsResponse{},
		"Cluster":              overviewResponse{},
		"ClusterEvent":         elementOf(admin.Events{}.Events),
		"Configs":              configsResponse{},
		"Connection":           Connection{},
		"ConnectionList":       connectionsResponse{},
		"Connector":            connect.Connector{},
		"ConnectorList":        connectorsResponse{},
		"ConnectorTask":        connect.Task{},
		"Content":              bytesPreview{},
		"CountTable":           countTable{},
		"DeletionPlan":         admin.DeletionPlan{},
		"TopicGroups":          admin.TopicGroups{},
		"Redriven":             redriveResponse{},
		"Effects":              effectsResponse{},
		"Election":             admin.Election{},
		"ErrorResponse":        errorResponse{},
		"EventsResponse":       admin.Events{},
		"ExportSummary":        querySummary{},
		"Findings":             explain.Summary{},
		"TopicSummary":         explain.Topic{},
		"Flow":                 flowResponse{},
		"Generated":            generateResponse{},
		"Group":                admin.Group{},
		"GroupDetail":          admin.GroupDetail{},
		"HangingTransaction":   admin.HangingTransaction{},
		"Health":               health.Report{},
		"HistoryResponse":      admin.History{},
		"LagForecast":          catchup.Forecast{},
		"List<T>":              listResponse[typeParameter]{},
		"Lock":                 lock.Status{},
		"LockMember":           elementOf(lock.Status{}.Waiters),
		"Loss":                 admin.Loss{},
		"LossAcknowledgment":   admin.LossAcknowledgment{},
		"Message":              recordView{},
		"MessageHeader":        headerView{},
		"Messages":             messagesResponse{},
		"Mirror":               mirror.Description{},
		"MirrorDetail":         mirrorResponse{},
		"MirrorPartition":      elementOf(elementOf(mirror.Description{}.Topics).Partitions),
		"MirrorTopic":          elementOf(mirror.Description{}.Topics),
		"OffsetChanges":        offsetChangesResponse{},
		"Produced":             produceResponse{},
		"Progress":             searchProgress{},
		"QuorumReplica":        admin.QuorumReplica{},
		"Quota":                admin.Quota{},
		"RecordCells":          recordCells{},
		"RecordGroup":          recordGroup{},
		"RecordTrace":          recordTraceResponse{},
		"RemovedMembers":       removedMembersResponse{},
		"ReplicaChanges":       replicaChangesResponse{},
		"DefaultCompatibility": compatibilityBody{},
		"DecodedContent":       decodedPreview{},
		"SchemaExample":        exampleResponse{},
		"SchemaList":           schemasResponse{},
		"SchemaReference":      schema.Reference{},
		"SchemaSummary":        schema.Summary{},
		"SchemaVerdict":        schema.Verdict{},
		"RegisteredSchema":     registeredSchemaResponse{},
		"SubjectDetail":        subjectResponse{},
		"Session":              sessionResponse{},
		"ShareDelivery":        admin.ShareDelivery{},
		"SharePartition":       elementOf(admin.ShareDelivery{}.Partitions),
		"SkippedOffsets":       skippedOffsetsEvent{},
		"Timeline":             timelineResponse{},
		"TimelineEvent":        timelineEvent{},
		"Topic":                admin.Topic{},
		"TopicDetail":          admin.TopicDetail{},
		"Transaction":          admin.Transaction{},
		"User":                 admin.User{},
	}
}

func elementOf[T any]([]T) (zero T) { return zero }

// typeScriptWriter translates Go types into the TypeScript types of their encoding/json output.
//
// A pointer field is nullable unless it is omitted when nil. Slices, maps and pointers to structs in a
// slice are not nullable: handlers must return empty slices and maps instead of nil.
type typeScriptWriter struct {
	t            *testing.T
	names        map[reflect.Type]string
	declared     map[string]reflect.Type
	declarations []string
}

func renderTypeScript(t *testing.T, roots map[string]any) string {
	w := &typeScriptWriter{t: t, names: map[reflect.Type]string{}, declared: map[string]reflect.Type{}}
	for name, value := range roots {
		require.NotContains(t, w.names, reflect.TypeOf(value), "%s has two names", name)
		w.names[reflect.TypeOf(value)] = name
	}
	for _, value := range roots {
		w.expression(reflect.TypeOf(value))
	}
	slices.Sort(w.declarations)
	return strings.Join(w.declarations, "\n")
}

func (w *typeScriptWriter) expression(t reflect.Type) string {
	switch {
	case t == reflect.TypeFor[typeParameter]():
		return "T"
	case t == reflect.TypeFor[health.Status]():
		var values []string
		for _, status := range health.Statuses() {
			values = append(values, "'"+string(status)+"'")
		}
		return strings.Join(values, " | ")
	case t.Kind() == reflect.Pointer:
		return w.expression(t.Elem()) + " | null"
	case t == reflect.TypeFor[time.Time](), t == reflect.TypeFor[[]byte]():
		return "string"
	case reflect.PointerTo(t).Implements(reflect.TypeFor[json.Marshaler]()):
		w.t.Fatalf("cannot derive the encoding of %s, which has a MarshalJSON method", t)
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()), t.Kind() == reflect.String:
		return "string"
	case t.Kind() == reflect.Bool:
		return "boolean"
	case t.ConvertibleTo(reflect.TypeFor[float64]()):
		return "number"
	case t.Kind() == reflect.Slice:
		return w.arrayOf(t.Elem())
	case t.Kind() == reflect.Map:
		return "Record<string, " + w.expression(t.Elem()) + ">"
	case t.Kind() == reflect.Struct && t.Name() != "":
		return w.declare(t)
	}
	w.t.Fatalf("no TypeScript type for %s", t)
	return ""
}

func (w *typeScriptWriter) arrayOf(element reflect.Type) string {
	if element.Kind() == reflect.Pointer && element.Elem().Kind() == reflect.Struct {
		element = element.Elem()
	}
	text := w.expression(element)
	if strings.Contains(text, "|") {
		return "(" + text + ")[]"
	}
	return text + "[]"
}

// declare adds the declaration of a struct type, if it is new, and returns its name.
func (w *typeScriptWriter) declare(t reflect.Type) string {
	name, ok := w.names[t]
	if !ok {
		name = t.Name()
	}
	if other, ok := w.declared[name]; ok {
		require.True(w.t, other == t, "%s and %s are both named %s; add one to apiTypes", other, t, name)
		return name
	}
	w.declared[name] = t
	goName, _, _ := strings.Cut(t.Name(), "[")
	var text strings.Builder
	fmt.Fprintf(&text, "export type %s = {\n  // %s.%s\n", name, path.Base(t.PkgPath()), goName)
	for _, field := range jsonFields(t) {
		fmt.Fprintf(&text, "  %s\n", w.property(field))
	}
	w.declarations = append(w.declarations, text.String()+"}\n")
	return name
}

func (w *typeScriptWriter) property(field jsonField) string {
	name, t := field.name, field.Type
	omitsEmpty := slices.Contains(field.options, "omitempty") && t.Kind() != reflect.Struct
	if omitsEmpty || slices.Contains(field.options, "omitzero") {
		name += "?"
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
	}
	if slices.Contains(field.options, "string") {
		return name + ": string"
	}
	return name + ": " + w.expression(t)
}

type jsonField struct {
	reflect.StructField
	name    string
	options []string
}

// jsonFields returns the encoded fields of a struct. As in encoding/json, the fields of an untagged
// embedded struct are promoted, unless the outer struct has a field of the same name.
func jsonFields(t reflect.Type) []jsonField {
	var promoted, own []jsonField
	for field := range t.Fields() {
		tag := strings.Split(field.Tag.Get("json"), ",")
		switch {
		case field.Anonymous && tag[0] == "" && field.Type.Kind() == reflect.Pointer:
			promoted = append(promoted, jsonFields(field.Type.Elem())...)
		case field.Anonymous && tag[0] == "":
			promoted = append(promoted, jsonFields(field.Type)...)
		case !field.IsExported() || tag[0] == "-":
		case tag[0] == "":
			own = append(own, jsonField{field, field.Name, tag[1:]})
		default:
			own = append(own, jsonField{field, tag[0], tag[1:]})
		}
	}
	promoted = slices.DeleteFunc(promoted, func(p jsonField) bool {
		return slices.ContainsFunc(own, func(o jsonField) bool { return o.name == p.name })
	})
	return append(promoted, own...)
}

func TestAPITypesAreCurrent(t *testing.T) {
	want := "// Code generated by console/apitypes_test.go (make gen). DO NOT EDIT.\n" +
		"// The first line of each type names the Go struct that documents its fields.\n\n" +
		renderTypeScript(t, apiTypes())
	if *update {
		require.NoError(t, os.WriteFile(apiTypesPath, []byte(want), 0o600))
	}
	have, err := os.ReadFile(apiTypesPath)
	require.NoError(t, err)
	require.Equal(t, want, string(have), "run make gen, then npm run check in console/ui")
}

func TestTypeScriptTypesFollowJSONEncodingRules(t *testing.T) {
	type Inner struct {
		Promoted bool `json:"promoted"`
		Shadowed bool `json:"id"`
	}
	type outer struct {
		*Inner
		ID       int64            `json:"id,string"`
		Nullable *int             `json:"nullable"`
		Optional *int             `json:"optional,omitempty"`
		Always   time.Time        `json:"always,omitempty"`
		Time     time.Time        `json:"time,omitzero"`
		Data     []byte           `json:"data"`
		Series   []*float64       `json:"series"`
		Nested   map[int32]*Inner `json:"nested"`
		Skipped  int              `json:"-"`
		Untagged string
	}
	require.Equal(t, `export type Inner = {
  // console.Inner
  promoted: boolean
  id: boolean
}

export type Outer = {
  // console.outer
  promoted: boolean
  id: string
  nullable: number | null
  optional?: number
  always: string
  time?: string
  data: string
  series: (number | null)[]
  nested: Record<string, Inner | null>
  Untagged: string
}
`, renderTypeScript(t, map[string]any{"Outer": outer{}}))
}
