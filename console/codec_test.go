package console_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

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
