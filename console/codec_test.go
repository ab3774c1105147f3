package console_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/console"
)

const twoMessages = `{"type":"protobuf","schema":` +
	`"syntax = \"proto3\"; message A { int32 a = 1; } message B { int32 b = 1; }"}`

func TestKeysAndValuesKeepTheirProtobufMessages(t *testing.T) {
	t.Parallel()
	s := startConsole(t, withSchemaRegistry)
	s.createTopic("t", 1)
	s.mustSend("POST schemas/s/versions", `{"type":"protobuf","schema":`+
		`"syntax = \"proto3\"; message A { int32 a = 1; } message K { int32 k = 1; } message V { int32 v = 1; }"}`)
	s.mustSend("POST topics/t/messages", `{"key":{"k":1},"value":{"v":1},`+
		`"keySchema":{"subject":"s","message":"K"},"valueSchema":{"subject":"s","message":"V"}}`)

	const schemas = `"keySchema":{"subject":"s"},"valueSchema":{"subject":"s"}`
	s.mustSend("POST topics/t/messages", `{"key":{"k":2},"value":{"v":2},`+schemas+`}`)
	s.mustSend("POST topics/t/generate?yes=true", `{"count":1,`+schemas+`}`)
	require.Regexp(t, `^200 key,value\n(.*k.*,.*v.*\n){3}$`,
		s.send("GET topics/t/export?format=csv&select=@key,@value", "")+"\n")
	for query, field := range map[string]string{"": "a", "topic=t": "v", "topic=t&isKey=true": "k", "topic=new": "a"} {
		require.Contains(t, s.send("GET schemas/s/example?"+query, ""), `{\"`+field+`\":`, query)
	}
}

func TestPostWithoutMessageUsesFirstIfTopicHasSeveral(t *testing.T) {
	t.Parallel()
	s := startConsole(t, withSchemaRegistry)
	s.createTopic("t", 1)
	s.mustSend("POST schemas/s/versions", strings.TrimSuffix(twoMessages, `"}`)+` message C { int32 c = 1; }"}`)
	s.mustSend("POST topics/t/messages", `{"value":{"b":1},"valueSchema":{"subject":"s","message":"B"}}`)
	const fitsFirst = `{"value":{"a":2},"valueSchema":{"subject":"s"}}`
	require.Regexp(t, "^400 ", s.send("POST topics/t/messages", fitsFirst), "the consumers expect only B")

	s.mustSend("POST topics/t/messages", `{"value":{"c":1},"valueSchema":{"subject":"s","message":"C"}}`)
	const ambiguous = "^400 .*select one of B, C"
	require.Regexp(t, ambiguous, s.send("POST topics/t/messages", `{"value":{"b":2},"valueSchema":{"subject":"s"}}`))
	require.Regexp(t, ambiguous, s.send("POST topics/t/generate?yes=true", `{"valueSchema":{"subject":"s"}}`))
	s.mustSend("POST topics/t/messages", fitsFirst)
	require.Equal(t, "200 {\"b\":1}\n{\"c\":1}\n{\"a\":2}", s.send("GET topics/t/export?format=values&decode=true", ""))
}

func TestPostWithoutMessageUsesFirstIfTopicIsUnreadable(t *testing.T) {
	t.Parallel()
	s := startConsole(t, withSchemaRegistry)
	s.createTopic("t", 1)
	s.mustSend("POST schemas/s/versions", twoMessages)
	s.produceOversizedBatch("t")
	s.mustSend("POST topics/t/messages", `{"value":{"a":1},"valueSchema":{"subject":"s"}}`)
}

func TestUserWhoMayOnlyWritePostsButReadsNoCells(t *testing.T) {
	t.Parallel()
	s, _ := startSecuredConsole(t, func(o *console.Options) { o.HasAuthorizer = true })
	s.createTopic("t", 1)
	_, admin := s.logIn("admin", "root")
	for _, change := range [][2]string{
		{"schemas/t-value/versions", twoMessages},
		{"users", `{"name":"alice","password":"secret"}`},
		{"acls", `{"principal":"User:alice","permissionType":"allow","operation":"write",` +
			`"resourceType":"topic","resourceName":"t"}`},
	} {
		require.Regexp(t, "^200 ", s.send("POST "+change[0], change[1], "Cookie", admin))
	}
	_, alice := s.logIn("alice", "secret")
	const record = `{"value":{"a":1},"valueSchema":{"subject":"t-value"}}`
	for range 2 {
		require.Regexp(t, "^200 ", s.send("POST topics/t/messages", record, "Cookie", alice))
	}
	const query = "?at=0:0&select=a&paths=true"
	require.Regexp(t, `^200 .*"text":"1"`, s.send("GET topics/t/cells"+query, "", "Cookie", admin))
	require.Regexp(t, "^403 ", s.send("GET topics/t/cells"+query, "", "Cookie", alice))
	require.Regexp(t, "^403 ", s.send("POST topics/t/cells/protobuf"+query, "{}", "Cookie", alice))
}
