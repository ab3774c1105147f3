package registry

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/registryspec"
)

const (
	intField      = `{"name":"a","type":"int"}`
	longField     = `{"name":"a","type":"long"}`
	requiredField = `{"name":"b","type":"string"}`
	optionalField = `{"name":"b","type":"string","default":""}`
	asProtobuf    = `"schemaType":"PROTOBUF"`
	asJSON        = `"schemaType":"JSON"`
)

func start(t *testing.T) client {
	t.Parallel()
	return newClient(t, starter().Start(t, enabled))
}

func TestRegistrationIsIdempotentAndSharesIDs(t *testing.T) {
	c := start(t)
	v1, v2 := record("R", intField), record("R", intField, optionalField)
	require.Equal(t, 1, c.register("a-value", request(v1)))
	require.Equal(t, 1, c.register("a-value", request(strings.ReplaceAll(v1, ",", " ,\n"))))
	require.Equal(t, 2, c.register("a-value", request(v2)))
	require.Equal(t, 1, c.register("a-value", request(v1)), "an earlier version")
	require.Equal(t, 2, c.register("b%2Fc.proto", request(v2, `"schemaType":"AVRO"`, `"id":-1`, `"metadata":null`)))

	c.expect("GET /subjects", "", `["a-value","b/c.proto"]`)
	c.expect("GET //subjects/?offset=1&limit=5", "", `["b/c.proto"]`)
	c.expect("GET /subjects?subjectPrefix=a", "", `["a-value"]`)
	c.expect("GET /subjects/a-value/versions", "", `[1,2]`)
	c.expect("GET /schemas/ids/2/subjects", "", `["a-value","b/c.proto"]`)
	c.expect("GET /schemas/ids/2/versions", "",
		`[{"subject":"a-value","version":2},{"subject":"b/c.proto","version":1}]`)
	guid := decodeVersion(c.ok("GET /schemas/ids/2", "")).GUID
	latest := fmt.Sprintf(`{"subject":"a-value","version":2,"id":2,"guid":%q,"schema":%s}`, guid, quote(v2))
	for _, version := range []string{"2", "latest", "-1"} {
		c.expect("GET /subjects/a-value/versions/"+version, "", latest)
	}
	c.expect("POST /subjects/a-value?normalize=False", request(v2), latest)
	c.expect("GET /schemas?latestOnly=True&subjectPrefix=a", "", "["+latest+"]")
	require.Equal(t, v2, decodeVersion(c.ok("GET /schemas/guids/"+guid, "")).Schema)
	require.Equal(t, v1, c.ok("GET /schemas/ids/1/schema", ""))
	require.Equal(t, v1, c.ok("GET /subjects/a-value/versions/1/schema", ""))
	c.expect("GET /schemas/types", "", `["JSON","PROTOBUF","AVRO"]`)
	c.expect("GET /", "", `{}`)
	require.Contains(t, c.ok("GET /v1/metadata/id", ""), "kafka-cluster")
	require.Contains(t, c.ok("GET /v1/metadata/version", ""), "version")
}

func TestErrorsHaveConfluentCodes(t *testing.T) {
	c := start(t)
	c.register("s", request(record("R", intField)))
	for _, tc := range []struct {
		code          int
		request, body string
	}{
		{404, "GET /associations/resources/-/t", ""},
		{404, "GET /schemas/ids/x", ""},
		{405, "PUT /subjects", ""},
		{405, "REPLACE /", ""},
		{400, "POST /subjects/s/versions", "{"},
		{400, "GET /subjects?limit=x", ""},
		{422, "POST /subjects/s/versions", ""},
		{422, "PUT /config", `{"defaultMetadata":{"properties":{"a":"b"}}}`},
		{40401, "GET /subjects/none/versions", ""},
		{40401, "GET /subjects/none/versions/latest", ""},
		{40401, "POST /subjects/none", numbered(1)},
		{40401, "DELETE /subjects/none", ""},
		{40401, "DELETE /config/none", ""},
		{40401, "DELETE /mode/none", ""},
		{40401, "POST /compatibility/subjects/none/versions/1", numbered(1)},
		{40402, "GET /subjects/s/versions/2", ""},
		{40402, "DELETE /subjects/s/versions/2", ""},
		{40403, "GET /schemas/ids/2", ""},
		{40403, "GET /schemas/guids/0", ""},
		{40403, "POST /subjects/s", numbered(1)},
		{40405, "DELETE /subjects/s?permanent=true", ""},
		{40407, "DELETE /subjects/s/versions/1?permanent=true", ""},
		{40408, "GET /config/s", ""},
		{40409, "GET /mode/s", ""},
		{409, "POST /subjects/s/versions", request(record("R", intField, requiredField))},
		{409, "POST /subjects/s/versions", request(`{}`, asJSON)},
		{42201, "POST /subjects/s/versions", request(`{"type":"nothing"}`)},
		{42201, "POST /subjects/s/versions", `{}`},
		{42201, "POST /subjects/s/versions", request(`"int"`, `"schemaType":"XML"`)},
		{42201, "POST /subjects/t/versions", request(`"int"`, `"version":2`)},
		{42201, "POST /subjects/t/versions", request(`"int"`, `"references":[{"name":"x","subject":"x","version":1}]`)},
		{42202, "GET /subjects/s/versions/0", ""},
		{42202, "GET /subjects/s/versions/x", ""},
		{42203, "PUT /config", `{"compatibility":"SOME"}`},
		{42203, "PUT /config", `{"compatibilityLevel":"FULL"}`},
		{42204, "PUT /mode", `{"mode":"SOME"}`},
		{42205, "POST /subjects/t/versions", request(`"int"`, `"id":7`)},
		{42205, "PUT /mode", `{"mode":"IMPORT"}`},
		{42207, "POST /subjects/s/versions", request(record("R", intField), `"id":7`)},
		{42208, "POST /subjects/a%00b/versions", numbered(1)},
		{42208, "POST /subjects/:.ctx:/versions", numbered(1)},
		{42208, "POST /subjects/" + strings.Repeat("s", 2000) + "/versions", numbered(1)},
	} {
		c.fails(tc.code, tc.request, tc.body)
	}
	c.expect("GET /subjects", "", `["s"]`)
	require.Equal(t, 2, c.register("t", numbered(1)), "a rejected request has used an ID")
}

func TestLevelsCheckTheRightVersionsAndDirections(t *testing.T) {
	c := start(t)
	history := []string{record("R", intField), record("R", intField, optionalField)}
	candidates := map[string]string{
		"widened":           record("R", longField, optionalField),
		"without a":         record("R", optionalField),
		"requires b":        record("R", intField, requiredField),
		"only b":            record("R", `{"name":"b","type":"string","default":"x"}`, `{"name":"c","type":"int"}`),
		"other doc":         strings.Replace(history[1], `"fields"`, `"doc":"d","fields"`, 1),
		"with new required": record("R", intField, optionalField, `{"name":"c","type":"int"}`),
	}
	for level, accepted := range map[string]string{
		"NONE":                "widened,without a,requires b,only b,other doc,with new required",
		"BACKWARD":            "widened,without a,requires b,other doc",
		"BACKWARD_TRANSITIVE": "widened,without a,other doc",
		"FORWARD":             "requires b,other doc,with new required",
		"FORWARD_TRANSITIVE":  "requires b,other doc,with new required",
		"FULL":                "requires b,other doc",
		"FULL_TRANSITIVE":     "other doc",
	} {
		for _, schema := range history {
			c.register(level, request(schema))
		}
		c.ok("PUT /config/"+level, `{"compatibility":"`+strings.ToLower(level)+`"}`)
		for name, schema := range candidates {
			got := c.ok("POST /compatibility/subjects/"+level+"/versions", request(schema))
			assert.JSONEq(t, fmt.Sprintf(`{"is_compatible":%t}`, strings.Contains(accepted, name)), got, "%s: %s",
				level, name)
		}
	}
	// FORWARD_TRANSITIVE differs from FORWARD only if an older version needs a field that the latest does not.
	c.register("f", request(record("R", intField, requiredField)))
	c.register("f", request(record("R", intField, optionalField)))
	c.ok("PUT /config/f", `{"compatibility":"FORWARD_TRANSITIVE"}`)
	require.Contains(t, c.fails(409, "POST /subjects/f/versions", request(history[0])), "version 1 (reader)")
	c.ok("PUT /config/f", `{"compatibility":"FORWARD"}`)
	c.register("f", request(history[0]))

	verbose := c.ok("POST /compatibility/subjects/BACKWARD/versions/1?verbose=true", request(candidates["requires b"]))
	require.Contains(t, verbose, "the new schema (reader) cannot read data of version 1")
	require.Regexp(t, `\bb\b`, verbose)
	c.expect("POST /compatibility/subjects/new/versions/latest", numbered(1), `{"is_compatible":true}`)
	c.expect("POST /compatibility/subjects/new/versions?verbose=true", numbered(1),
		`{"is_compatible":true,"messages":[]}`)
}

func TestConfigsInheritFromContextAndRegistry(t *testing.T) {
	c := start(t)
	c.expect("GET /config", "", `{"compatibilityLevel":"BACKWARD"}`)
	c.expect("PUT /config", `{"compatibility":"FULL"}`, `{"compatibility":"FULL"}`)
	c.ok("PUT /config/:.x:", `{"compatibility":"NONE"}`)
	c.ok("PUT /config/s", `{"normalize":true}`)
	c.expect("GET /config/t?defaultToGlobal=true", "", `{"compatibilityLevel":"FULL"}`)
	c.expect("GET /config/:.x:t?defaultToGlobal=true", "", `{"compatibilityLevel":"NONE"}`)
	c.expect("GET /config/s", "", `{"compatibilityLevel":"FULL","normalize":true}`)
	c.ok("PUT /config/s", `{"compatibility":"FORWARD"}`)
	c.expect("DELETE /config/s", "", `{"compatibilityLevel":"FORWARD","normalize":true}`)
	c.ok("PUT /config/s", `{"normalize":true,"validateNewSchemas":false}`)
	c.ok("PUT /config/s", `{"normalize":null}`)
	c.expect("GET /config/s", "", `{"compatibilityLevel":"FULL","validateNewSchemas":false}`)
	c.ok("PUT /config/s", `{"validateNewSchemas":null}`)
	c.fails(40408, "GET /config/s", "")
	c.expect("DELETE /config", "", `{"compatibilityLevel":"FULL"}`)
	c.expect("GET /config", "", `{"compatibilityLevel":"BACKWARD"}`)

	id := c.register("target", numbered(1))
	c.ok("PUT /config/other", `{"alias":"target"}`)
	require.Equal(t, id, decodeVersion(c.ok("GET /subjects/other/versions/latest", "")).ID)
}

func TestMetadataIsPartOfIdentityAndInherited(t *testing.T) {
	c := start(t)
	major := func(n string) string { return `"metadata":{"properties":{"major":"` + n + `"}}` }
	v1 := record("R", intField)
	plain := c.register("s", request(v1))
	tagged := c.register("s", request(v1, major("1")))
	require.NotEqual(t, plain, tagged)
	require.Equal(t, tagged, c.register("s", request(v1)), "a serializer sends no metadata")
	c.register("s", request(record("R", longField)))
	require.JSONEq(t, `{"properties":{"major":"1"}}`,
		string(decodeVersion(c.ok("GET /subjects/s/versions/3", "")).Metadata))

	c.ok("PUT /config/s", `{"compatibilityGroup":"major"}`)
	c.fails(409, "POST /subjects/s/versions", request(`"string"`, major("1")))
	c.register("s", request(`"string"`, major("2")))
	require.Equal(t, 3, decodeVersion(c.ok("GET /subjects/s/metadata?key=major&value=1", "")).Version)
	c.fails(40403, "GET /subjects/s/metadata?key=major&value=3", "")
}

func TestNormalizationIgnoresOrder(t *testing.T) {
	c := start(t)
	a := request(`{"type":"object","title":"t"}`, asJSON)
	b := request(`{"title":"t","type":"object"}`, asJSON)
	id := c.register("s", a)
	require.Equal(t, id, decodeVersion(c.ok("POST /subjects/s?normalize=true", b)).ID)
	require.Equal(t, id, decodeVersion(c.ok("POST /subjects/s/versions?normalize=true", b)).ID)
	c.ok("PUT /config", `{"normalize":true}`)
	require.Equal(t, c.register("t", a), c.register("u", b))
}

func TestProtobufTextAndDescriptorGetOneID(t *testing.T) {
	c := start(t)
	text := "syntax = \"proto3\";\npackage p;\n// A comment.\nmessage M { N n = 1; message N { int32 a = 1; } }"
	id := c.register("s", request(text, asProtobuf))
	descriptor := decodeVersion(c.ok(fmt.Sprintf("GET /schemas/ids/%d?format=serialized", id), "")).Schema
	require.NotContains(t, descriptor, "message")
	require.Equal(t, id, c.register("s", request(descriptor, asProtobuf)))
	registered := decodeVersion(c.ok("POST /subjects/t/versions", request(descriptor, asProtobuf)))
	require.Equal(t, id, registered.ID)
	require.Equal(t, descriptor, registered.Schema, "the response has the form of the request")
	require.Contains(t, c.ok("POST /subjects/t/versions", request(text, asProtobuf)), "message M")
	require.Contains(t, c.ok(fmt.Sprintf("GET /schemas/ids/%d", id), ""), "message M")
	c.expect("GET /subjects/s/versions", "", `[1]`)
}

func TestDeletionIsSoftThenPermanent(t *testing.T) {
	c := start(t)
	v1, v2 := request(record("R", intField)), request(record("R", longField))
	c.register("s", v1)
	c.register("s", v2)
	c.expect("DELETE /subjects/s/versions/latest", "", `2`)
	c.fails(40406, "DELETE /subjects/s/versions/2", "")
	c.fails(40402, "GET /subjects/s/versions/2", "")
	c.fails(40403, "POST /subjects/s", v2)
	c.ok("POST /subjects/s?deleted=true", v2)
	c.ok("GET /schemas/ids/2", "")
	c.expect("GET /subjects/s/versions?deletedOnly=true", "", `[2]`)
	require.Equal(t, versionBody{ID: 2, Version: 3}, idAndVersion(c.ok("POST /subjects/s/versions", v2)))

	c.ok("PUT /config/s", `{"compatibility":"NONE"}`)
	c.expect("DELETE /subjects/s", "", `[1,3]`)
	c.fails(40404, "DELETE /subjects/s", "")
	c.fails(40408, "GET /config/s", "")
	c.expect("GET /subjects", "", `[]`)
	c.expect("GET /subjects?deleted=true", "", `["s"]`)
	c.expect("DELETE /subjects/s/versions/2?permanent=true", "", `2`)
	c.ok("GET /schemas/ids/2", "")
	c.expect("DELETE /subjects/s?permanent=true", "", `[1,3]`)
	c.fails(40403, "GET /schemas/ids/2/versions?deleted=true", "")
	// The cache responds if the leader takes longer than cachedTimeout.
	eventually(t, func(collect *assert.CollectT) {
		assert.Equal(collect, 40403, c.try("GET /schemas/ids/2", "").code())
	})
	c.expect("GET /subjects?deleted=true", "", `[]`)
	require.Equal(t, versionBody{ID: 3, Version: 1}, idAndVersion(c.ok("POST /subjects/s/versions", v2)))
}

func idAndVersion(body string) versionBody {
	v := decodeVersion(body)
	return versionBody{ID: v.ID, Version: v.Version}
}

func referenceTo(name, subject string, version int) string {
	return fmt.Sprintf(`"references":[{"name":%q,"subject":%q,"version":%d}]`, name, subject, version)
}

func TestReferencesProtectTheirTargets(t *testing.T) {
	c := start(t)
	c.register("inner", request(record("Inner", intField)))
	outer := record("Outer", `{"name":"i","type":"Inner"}`)
	c.fails(42201, "POST /subjects/outer/versions", request(outer))
	id := c.register("outer", request(outer, referenceTo("Inner", "inner", -1)))
	require.Equal(t, id, c.register("outer", request(outer, referenceTo("Inner", "inner", 1))))
	require.Contains(t, c.ok("GET /schemas/ids/2", ""), referenceTo("Inner", "inner", 1))
	c.expect("GET /subjects/inner/versions/1/referencedby", "", `[2]`)

	// The change is in the referenced schema only.
	c.ok("PUT /config/inner", `{"compatibility":"NONE"}`)
	c.register("inner", request(record("Inner", requiredField)))
	c.fails(409, "POST /subjects/outer/versions", request(outer, referenceTo("Inner", "inner", 2)))

	c.fails(42206, "DELETE /subjects/inner", "")
	c.fails(42206, "DELETE /subjects/inner/versions/1", "")
	c.ok("DELETE /subjects/outer", "")
	c.ok("DELETE /subjects/inner", "")
	c.fails(42201, "POST /subjects/other/versions", request(outer, referenceTo("Inner", "inner", 1)))
	c.fails(42206, "DELETE /subjects/inner?permanent=true", "")
	c.ok("DELETE /subjects/outer?permanent=true", "")
	c.ok("DELETE /subjects/inner?permanent=true", "")
}

func TestContextsHaveTheirOwnIDs(t *testing.T) {
	c := start(t)
	require.Equal(t, 1, c.register(":.:s", numbered(1)))
	require.Equal(t, 1, c.register(":.x:t", numbered(2)))
	require.Equal(t, 2, decodeVersion(c.ok("POST /contexts/.x/subjects/u/versions", numbered(1))).ID)
	c.register(":.x:outer", request(record("O", `{"name":"i","type":"R2"}`), referenceTo("R2", "t", 1)))
	c.expect("GET /contexts", "", `[".",".x"]`)
	c.expect("GET /subjects?subjectPrefix=:.x:u", "", `[":.x:u"]`)
	c.expect("GET /contexts/.x/subjects", "", `[":.x:outer",":.x:t",":.x:u"]`)
	c.expect("GET /subjects", "", `[":.x:outer",":.x:t",":.x:u","s"]`)
	for query, name := range map[string]string{"": "R1", "s": "R1", "none": "R1", ":.x:": "R2", "t": "R2"} {
		require.Equal(t, record(name), c.ok("GET /schemas/ids/1/schema?subject="+url.QueryEscape(query), ""), query)
	}
	c.fails(40403, "GET /schemas/ids/2", "")

	c.expect("GET /contexts?contextPrefix=.x", "", `[".x"]`)
	guid := decodeVersion(c.ok("GET /schemas/ids/1", "")).GUID
	c.expect("GET /schemas/guids/"+guid+"/ids", "", `[{"context":".","id":1},{"context":".x","id":2}]`)
	c.expect("GET /schemas/guids/unknown/ids", "", `[]`)
	c.register(":.y:s", request(`"int"`, `"ruleSet":{"domainRules":[{"name":"r","type":"CEL"}]}`))
	require.Equal(t, 1, strings.Count(c.ok("GET /schemas?subjectPrefix=:*:&ruleType=CEL", ""), `"subject"`))
	c.expect("GET /schemas?subjectPrefix=:*:&ruleType=ENCRYPT", "", `[]`)
	c.ok("DELETE /subjects/:.y:s", "")
	c.fails(42211, "DELETE /contexts/.y", "")
	c.ok("DELETE /subjects/:.y:s?permanent=true", "")
	c.ok("DELETE /contexts/.y", "")
}

func TestModesRestrictChanges(t *testing.T) {
	c := start(t)
	c.expect("GET /mode", "", `{"mode":"READWRITE"}`)
	c.expect("PUT /mode", `{"mode":"IMPORT"}`, `{"mode":"IMPORT"}`)
	spaced := `{ "type": "record", "name": "R1", "fields": [] }`
	require.Equal(t, 100, c.register("s", request(spaced, `"id":100`, `"version":5`)))
	require.Equal(t, 100, c.register("s", request(spaced, `"id":100`, `"version":5`)))
	require.Equal(t, 100, c.register("t", request(record("R1"), `"id":100`)))
	require.Equal(t, 50, c.register("s", request(`"int"`, `"id":50`, `"version":2`)), "imports skip checks")
	require.Equal(t, spaced, c.ok("GET /schemas/ids/100/schema", ""))
	const guid = "01234567-89ab-cdef-0123-456789abcdef"
	c.register("g", request(`"bytes"`, `"id":60`, `"guid":"`+guid+`"`))
	c.ok("GET /schemas/guids/"+guid, "")
	c.fails(42205, "POST /subjects/u/versions", request(`"long"`, `"id":100`))
	c.fails(42205, "POST /subjects/s/versions", request(`"long"`, `"id":101`, `"version":5`))
	c.fails(42205, "POST /subjects/u/versions", request(`"long"`))
	c.fails(42207, "POST /subjects/s/versions", request(spaced, `"id":101`))
	require.Equal(t, 70, c.register("g", request(`"bytes"`, `"id":70`, `"version":2`)), "a source can have duplicates")

	c.expect("DELETE /mode", "", `{"mode":"IMPORT"}`)
	require.Equal(t, 100, c.register("v", numbered(1)), "an equal schema with another text")
	require.Equal(t, 101, c.register("u", numbered(2)))

	c.ok("PUT /mode", `{"mode":"READONLY"}`)
	c.ok("PUT /mode/open", `{"mode":"READWRITE"}`)
	require.Equal(t, 101, c.register("u", numbered(2)), "producers continue")
	c.register("open", numbered(3))
	for request, body := range map[string]string{
		"POST /subjects/w/versions": numbered(3), "DELETE /subjects/u": "", "DELETE /subjects/u/versions/1": "",
		"PUT /config/u": `{"compatibility":"NONE"}`, "PUT /config": `{"compatibility":"NONE"}`,
	} {
		c.fails(42205, request, body)
	}
	c.ok("PUT /mode", `{"mode":"READONLY_OVERRIDE"}`)
	c.fails(42205, "DELETE /subjects/open", "")
	c.ok("PUT /mode?force=true", `{"mode":"IMPORT"}`)
}

func TestInvalidNewSchemaNeedsValidationOff(t *testing.T) {
	c := start(t)
	invalidDefault := request(record("R", `{"name":"a","type":"int","default":"x"}`, `{"name":"b-c","type":"int"}`))
	for _, route := range []string{"POST /subjects/s/versions", "POST /compatibility/subjects/s/versions"} {
		require.Contains(t, c.fails(42201, route, invalidDefault),
			"validateNewSchemas: minikafka schema config s --validate-new-schemas false")
	}
	c.ok("PUT /config/s", `{"validateNewSchemas":false}`)
	id := c.register("s", invalidDefault)
	c.ok("DELETE /config/s", "")
	require.Equal(t, id, c.register("s", invalidDefault), "a stored schema stays usable")
	c.ok("POST /compatibility/subjects/s/versions", strings.ReplaceAll(invalidDefault, ",", ", "))
}

func TestOldClientsGetOnlyOriginalMembers(t *testing.T) {
	current := start(t)
	old := current
	old.prepare = func(r *http.Request) { r.Header.Del(registryspec.AcceptUnknownHeader) }
	old.expect("GET /schemas", "", `[]`)
	old.expect("POST /subjects/s/versions", request(`"int"`), `{"id":1}`)
	const version = `{"subject":"s","version":1,"id":1,"schema":"\"int\""}`
	old.expect("POST /subjects/s", request(`"int"`), version)
	old.expect("GET /subjects/s/versions/latest", "", version)
	old.expect("GET /schemas", "", "["+version+"]")
	old.expect("GET /schemas/ids/1", "", `{"schema":"\"int\""}`)
	old.expect("GET /schemas/ids/1/schema", "", `"int"`)
	require.NotEmpty(t, decodeVersion(current.ok("GET /schemas/ids/1", "")).GUID)
	python := old
	python.prepare = func(r *http.Request) {
		old.prepare(r)
		r.Header.Set("Confluent-Client-Version", "python/2.16.2")
	}
	require.NotEmpty(t, decodeVersion(python.ok("GET /subjects/s/versions/latest", "")).GUID)
	old.ok("DELETE /subjects/s", "")
	old.expect("GET /schemas?deleted=true", "", "["+version+"]")
	old.expect("GET /subjects/s/versions/1?deleted=true", "", version)

	old.expect("POST /subjects/j/versions", request(`{}`, asJSON), `{"id":2}`)
	old.expect("GET /schemas/ids/2", "", `{"schemaType":"JSON","schema":"{}"}`)
	const rules = `"ruleSet":{"domainRules":[{"name":"encrypt"}]}`
	current.register("r", request(`"int"`, rules))
	old.expect("POST /subjects/r/versions", request(`"int"`), request(`"int"`, `"id":3,"version":1`, rules))
	const metadata = `"metadata":{"properties":{"a":"b","guid":"c"}}`
	current.register("m", request(`"int"`, metadata))
	old.expect("GET /schemas/ids/4", "", request(`"int"`, metadata))
}

func TestRejectionsAreJSONAndNameTheirSetting(t *testing.T) {
	c := start(t)
	c.register("s", request(`"int"`))
	for _, tc := range []struct {
		globalMode, request, body string
		code                      int
		want                      string
	}{
		{"READWRITE", "POST /subjects/s/versions", numbered(1), 409, "schema config s --compatibility NONE"},
		{"READWRITE", "PUT /mode", `{"mode":"IMPORT"}`, 42205, "schema mode --set IMPORT --force"},
		{"READWRITE", "POST /subjects/a%20b/versions", request(`"int"`, `"id":7`), 42205, "mode SUBJECT --set IMPORT"},
		{"IMPORT", "POST /subjects/t/versions", numbered(1), 42205, "schema mode --set READWRITE"},
		{"READONLY", "POST /subjects/t/versions", numbered(1), 42205, "schema mode --set READWRITE"},
		{"READONLY", "DELETE /subjects/s", "", 42205, "schema mode --set READWRITE"},
		{"READWRITE", "PUT /config/:.frozen:t", `{"normalize":true}`, 42205, "schema mode :.frozen: --set READWRITE"},
		{"READONLY_OVERRIDE", "PUT /config/:.frozen:t", `{"normalize":true}`, 42205, "schema mode --set READWRITE"},
	} {
		c.ok("PUT /mode/:.frozen:", `{"mode":"READONLY"}`)
		c.ok("PUT /mode?force=true", `{"mode":"`+tc.globalMode+`"}`)
		assert.Contains(t, c.fails(tc.code, tc.request, tc.body), tc.want)
	}
	c.prepare = func(r *http.Request) { r.Host = "schemas.example.com:8081" }
	require.Regexp(t, `^{"error_code":421,"message":".*schemas.example.com.*minikafka.http.allowed.hosts .*"}`,
		c.fails(421, "GET /subjects", ""))
	c.prepare = func(r *http.Request) { r.Host = "schema-registry:8081" }
	c.fails(401, "GET /subjects", "") // The name is accepted, but the broker serves only local clients.
	for name, value := range map[string]string{"Origin": "http://cafe.local:8081", "User-Agent": "Mozilla/5.0"} {
		c.prepare = func(r *http.Request) {
			r.Host = "cafe.local:8081"
			r.Header.Set(name, value)
		}
		c.fails(421, "GET /subjects", "")
	}
	c.prepare = func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") }
	require.Contains(t, c.fails(403, "GET /subjects", ""), `{"error_code":403,`)
}

func TestHostileSchemasAreRejectedWithoutIO(t *testing.T) {
	c := start(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = ln.Close() }()
	var connections atomic.Int32
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			connections.Add(1)
			_ = conn.Close()
		}
	}()
	file := filepath.Join(t.TempDir(), "schema")
	require.NoError(t, os.WriteFile(file+".json", []byte(`{}`), 0o600))
	require.NoError(t, os.WriteFile(file+".proto", []byte(`syntax = "proto3";`), 0o600))
	const depth = 30_000
	for name, body := range map[string]string{
		"http ref":    request(`{"$ref":"http://`+ln.Addr().String()+`/s"}`, asJSON),
		"file ref":    request(`{"$ref":`+quote("file://"+filepath.ToSlash(file)+".json")+`}`, asJSON),
		"file import": request(`syntax = "proto3"; import `+quote(file+".proto")+`;`, asProtobuf),
		"deep Avro": request(strings.Repeat(`{"type":"array","items":`, depth) + `"int"` + strings.Repeat("}",
			depth)),
		"deep JSON":  request(strings.Repeat(`{"not":`, depth)+`{}`+strings.Repeat("}", depth), asJSON),
		"deep proto": request(strings.Repeat(`message M {`, depth)+strings.Repeat("}", depth), asProtobuf),
	} {
		r := c.do("POST /subjects/s/versions", body)
		require.Contains(t, []int{42201, 42209}, r.code(), "%s: %.200s", name, r.body)
		require.Less(t, len(r.body), 64<<10)
	}
	c.fails(42209, "POST /subjects/s/versions", request(`"`+strings.Repeat("x", 2<<20)+`"`))
	c.fails(42209, "POST /subjects/s/versions", request(`"int"`, `"metadata":{"x":"`+strings.Repeat("x", 100<<10)+`"}`))
	c.fails(400, "POST /subjects/s/versions", request(`"int"`, `"metadata":`+strings.Repeat("[", depth)))
	c.prepare = func(r *http.Request) { r.ContentLength = -1 }
	c.fails(42209, "POST /subjects/s/versions", strings.Repeat(" ", registryspec.MaxBodyBytes+1))
	require.Zero(t, connections.Load())
	c.expect("GET /subjects", "", `[]`)
}

func TestKafkaClientsReachTheRegistryWithoutItsURL(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, "minikafka.schema.registry.listeners=:0")
	kafka := newKafkaClient(t, b.Addr)
	c := overKafka(t, kafka)
	large := request(strings.Replace(record("R"), `"fields"`, `"doc":"`+strings.Repeat("x", 600<<10)+`","fields"`, 1))
	require.Equal(t, 1, c.register("s", large+strings.Repeat(" ", 1<<20)))
	c.fails(42209, "POST /subjects/s/versions", strings.Repeat(" ", 2*registryspec.MaxBodyBytes))
	discovered, err := kclient.RegistryURL(t.Context(), kafka)
	require.NoError(t, err)
	require.Equal(t, strings.Replace(b.SchemaRegistryURL(), "localhost", "127.0.0.1", 1), discovered)
	newClient(t, b).expect("GET /subjects", "", `["s"]`)
}
