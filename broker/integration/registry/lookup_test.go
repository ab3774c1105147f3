package registry

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/topics"
)

// requireFound checks that a lookup and a registration return id.
func (c client) requireFound(id int, subject, body string) {
	c.t.Helper()
	require.Equal(c.t, id, decodeVersion(c.ok("POST /subjects/"+subject, body)).ID, "lookup of %s", body)
	require.Equal(c.t, id, c.register(subject, body), "registration of %s", body)
}

func fieldOf(typ string) string { return `{"name":"f","type":` + typ + `}` }

func TestEquivalentFormsFindOneVersion(t *testing.T) {
	c := start(t)
	inner := record("a.Inner", intField)
	middle := func(typ string) string { return record("b.Middle", fieldOf(typ)) }
	c.register("inner", request(inner))
	c.register("middle", request(middle(`"a.Inner"`), referenceTo("a.Inner", "inner", 1)))
	const timestamp = "google/protobuf/timestamp.proto"
	c.register("timestamp", request(`syntax = "proto3"; package google.protobuf; message Timestamp {}`, asProtobuf))
	const event = `syntax = "proto3"; import "` + timestamp + `"; message E { google.protobuf.Timestamp at = 1; }`
	for name, forms := range map[string][]string{
		"nested": {
			request(record("Outer", fieldOf(`"b.Middle"`)), referenceTo("b.Middle", "middle", 1)),
			request(record("Outer", fieldOf(middle(inner)))),
		},
		"partly": {
			request(record("Outer", fieldOf(middle(`"a.Inner"`))), referenceTo("a.Inner", "inner", 1)),
			request(record("Outer", fieldOf(`"b.Middle"`)), `"references":[{"name":"b.Middle","subject":"middle",`+
				`"version":1},{"name":"a.Inner","subject":"inner","version":1}]`),
		},
		"union": {request(`["null","a.Inner"]`, referenceTo("a.Inner", "inner", 1)), request(`["null",` + inner + `]`)},
		"properties": {
			request(`{"type":"bytes","scale":2,"precision":9,"logicalType":"decimal"}`),
			request(`{"logicalType":"decimal","precision":9,"scale":2,"type":"bytes"}`),
		},
		"members": {request(`{"type":"object","title":"t"}`, asJSON), request(`{"title":"t","type":"object"}`, asJSON)},
		"fields": {
			request(`syntax = "proto3"; message M { int32 b = 2; int32 a = 1; }`, asProtobuf),
			request(`syntax = "proto3"; message M { int32 a = 1; int32 b = 2; }`, asProtobuf),
		},
		"built-in": {request(event, asProtobuf, referenceTo(timestamp, "timestamp", 1)), request(event, asProtobuf)},
	} {
		for first := range forms {
			subject := fmt.Sprint(name, first)
			c.requireFound(c.register(subject, forms[first]), subject, forms[1-first])
			c.expect("GET /subjects/"+subject+"/versions", "", `[1]`)
		}
	}
}

func TestDifferentSchemasAreNotEquivalent(t *testing.T) {
	c := start(t)
	inner := record("Inner", optionalField)
	c.register("inner", request(inner))
	c.register("copy", request(inner))
	outer := record("Outer", fieldOf(`"Inner"`))
	c.register("avro", request(outer, referenceTo("Inner", "inner", 1)))
	const messages = `syntax = "proto3"; message %s {} message %s {}`
	c.register("protobuf", request(fmt.Sprintf(messages, "A", "B"), asProtobuf))
	inlined := func(from, to string) string {
		return request(record("Outer", fieldOf(strings.Replace(inner, from, to, 1))))
	}
	for name, body := range map[string]string{
		"avro default":   inlined(`"default":""`, `"default":"x"`),
		"avro doc":       inlined(`"fields"`, `"doc":"d","fields"`),
		"avro property":  inlined(`"string"`, `{"type":"string","avro.java.string":"String"}`),
		"avro reference": request(outer, referenceTo("Inner", "copy", 1)),
		"avro metadata":  request(record("Outer", fieldOf(inner)), `"metadata":{"properties":{"a":"b"}}`),
		"protobuf order": request(fmt.Sprintf(messages, "B", "A"), asProtobuf),
	} {
		subject, _, _ := strings.Cut(name, " ")
		assert.Equal(t, 40403, c.do("POST /subjects/"+subject, body).code(), name)
	}
}

// Other registries have stored equivalent schemas as several versions.
func TestEachDuplicateVersionKeepsItsID(t *testing.T) {
	n := startNode(t)
	n.CreateTopic(topics.Schemas, 1, "cleanup.policy=compact")
	inner, reference := record("Inner", intField), referenceTo("Inner", "inner", 1)
	referencing, inlined := record("Outer", fieldOf(`"Inner"`)), record("Outer", fieldOf(inner))
	const unsorted, sorted = `{"type":"object","title":"t"}`, `{"title":"t","type":"object"}`
	const spacedSign = `syntax = "proto3"; message M { int32 a = 1 [(r) = { min : - 9 }]; }`
	n.seed(
		schemaKey("inner", 1), schemaValue("inner", 1, 1, inner),
		schemaKey("a", 1), schemaValue("a", 1, 2, referencing, reference),
		schemaKey("a", 2), schemaValue("a", 2, 3, inlined),
		schemaKey("b", 1), schemaValue("b", 1, 3, inlined),
		schemaKey("b", 2), schemaValue("b", 2, 2, referencing, reference),
		schemaKey("j", 1), schemaValue("j", 1, 4, unsorted, asJSON),
		schemaKey("j", 2), schemaValue("j", 2, 5, sorted, asJSON),
		schemaKey("p", 1), schemaValue("p", 1, 6, spacedSign, asProtobuf),
	)
	for range 2 {
		n.restart(enabled)
		for _, space := range []string{"", " "} { // The stored text, and another spelling of it.
			for _, subject := range []string{"a", "b"} {
				n.requireFound(2, subject, request(space+referencing, reference))
				n.requireFound(3, subject, request(space+inlined))
			}
			n.requireFound(4, "j", request(space+unsorted, asJSON))
			n.requireFound(5, "j", request(space+sorted, asJSON))
		}
		n.requireFound(6, "p", request(strings.Replace(spacedSign, "- 9", "-9", 1), asProtobuf))
	}
	n.ok("DELETE /subjects/a/versions/2", "")
	n.requireFound(2, "a", request(inlined))

	n.ok("PUT /mode/a?force=true", `{"mode":"IMPORT"}`)
	require.Equal(t, 9, n.register("a", request(inlined, `"id":9`, `"version":3`)), "an import keeps duplicates")
}
