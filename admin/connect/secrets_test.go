package connect

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestConfigShowsOnlyHarmlessValues(t *testing.T) {
	for _, pair := range []string{
		"connector.class=io.debezium.connector.postgresql.PostgresConnector", "tasks.max=3", "topics=a, b",
		`topics.regex=orders\..*`, "database.hostname=db", "database.port=5432", "table.include.list=public.a,public.b",
		"value.converter.schemas.enable=false", "transforms.unwrap.type=io.debezium.ExtractNewRecordState",
		"consumer.override.group.id=结算", "schema.history.internal.kafka.bootstrap.servers=a:9092,b:9092",
		"value.converter.schema.registry.url=http://registry:8081", "database.password=", "name=a & <b> #1",
	} {
		key, value, _ := strings.Cut(pair, "=")
		assert.Equal(t, value, publicValue(key, value))
	}
	for pair, want := range map[string]string{
		"database.password=dbz":  hidden,
		"database.password=true": hidden,
		"kennwort=geheim":        hidden,
		"pin=123456":             hidden,
		"secret.name=abc":        hidden,
		"keyfile={}":             hidden,
		"ssl.keystore.key=-----BEGIN PRIVATE KEY-----":                hidden,
		"consumer.override.sasl.jaas.config=M required password='x';": hidden,
		"http.headers=X-Id: abc":                                      hidden,
		"database.hostname=scott/tiger@db":                            hidden,
		"mongodb.host=scott:tiger":                                    hidden,
		"connection.url=jdbc:oracle:thin:scott/tiger@db:1521/x":       hidden,
		"connection.url=jdbc:sqlserver://db;password=a@b":             hidden,
		"connection.url=jdbc:db2://db:password=a@b":                   hidden,
		"connection.uri=mongodb://scott:123/ger@db":                   hidden,
		"connection.uri=mongodb://scott:ti@ger@db":                    hidden,
		"connection.url=http://a:9200,http://scott:tiger@b:9200":      hidden,
		"connection.uri=mongodb+srv://scott:tiger@a:1,b:2/x":          "mongodb+srv://[hidden]@a:1,b:2/[hidden]",
		"connection.url=jdbc:postgresql://db:5432/x?password=tiger":   "jdbc:postgresql://db:5432/[hidden]",
		"connection.url=jdbc:sqlserver://db;password={ti;ger}":        "jdbc:sqlserver://db;[hidden]",
		"http.api.url=https://hooks.example.org/T0/B0/tiger":          "https://hooks.example.org/[hidden]",
	} {
		key, value, _ := strings.Cut(pair, "=")
		assert.Equal(t, want, publicValue(key, value), pair)
	}
}

func TestTraceLosesSecretsAndKeepsTheRest(t *testing.T) {
	const jaas = `org.apache.kafka.common.security.plain.PlainLoginModule required username="scott" password="ti ger";`
	const pem = "-----BEGIN PRIVATE KEY-----\nMIIEvQIBADANBgkq\nhkiGAQEFAASC\n-----END PRIVATE KEY-----"
	for _, c := range []struct{ config, trace, want string }{
		{"x=tiger", "login tiger failed at offset 1", "login [hidden] failed at offset 1"},
		{"x=#!", "login #! failed", "login [hidden] failed"},
		{"transforms.flatten.delimiter=.", "no column a.b.", ""},
		{"api.version=1", "failed at offset 1", ""},
		{"query=SELECT a FROM b WHERE c is null", "table is missing", ""},
		{
			"sasl.jaas.config=" + jaas, "kafka login required: no value for 'ger'",
			"kafka login required: no value for [hidden]",
		},
		{
			"a.url=jdbc:mysql://db/shop?user=scott&password=p%40word", "user p@word at db:3306",
			"user [hidden] at db:3306",
		},
		{"x=Id=a;Key=abcd=;b=c", "bad abcd=", "bad [hidden]"},
		{"k=" + pem, "bad key hkiGAQEFAA...", "bad key [hidden]"},
		{`keyfile={"type":"sa","private_key":"A\nMIIEvQIBAD\n"}`, "type of MIIEvQIBAD", "type of [hidden]"},
		{
			"database.password=debezium",
			"io.debezium.DebeziumException: no debezium\n\tat io.debezium.Task.start(Task.java:1)",
			"io.debezium.DebeziumException: no [hidden]\n\tat io.debezium.Task.start(Task.java:1)",
		},
		// These secrets are not in the connector's config.
		{"", "bad key " + pem + " in file", "bad key [hidden] in file"},
		{"", "no driver for jdbc:pg://db:1/x?password=a b", "no driver for jdbc:pg://db:1/[hidden]"},
		{"", "no route to 'mongodb://scott:tiger@db'.", "no route to 'mongodb://[hidden]@db'."},
		{"x=:", "no route to db://scott:tiger@db", "no route to db[hidden]//[hidden]@db"},
		{"x=@", "no route to db://scott:tiger@db", "no route to db://[hidden][hidden]db"},
		{"x=********", "login 'tiger' failed", "login [hidden] failed"},
		{"x=[hidden]", "login 'tiger' failed", "login [hidden] failed"},
		{"", "no route to jdbc:oracle:thin:scott/tiger@db", "no route to [hidden]"},
		{"", `sent {"clientSecret": "ti ger"}`, `sent {"clientSecret": [hidden]`},
		{"", "sent Basic c2NvdHQ=", "sent Basic [hidden]"},
		{"", "sent ghp_16C7e42F292c6912E7710c838347Ae178B4a", "sent [hidden]"},
		{
			"", "Invalid value ti ger for configuration x: too short",
			"Invalid value [hidden] for configuration x: too short",
		},
		{"", `FATAL: password authentication failed for user "scott"`, ""},
		{
			"x=${file:/run/db:password}", "password 'tiger' or hunter2 is wrong.",
			"password [hidden] or [hidden] is wrong.",
		},
	} {
		key, value, _ := strings.Cut(c.config, "=")
		if c.want == "" {
			c.want = c.trace
		}
		assert.Equal(t, c.want, newRedactor(map[string]string{key: value}).redact(c.trace), c.config)
	}
	assert.Equal(t, "login [hidden] failed", newRedactor(nil).redact("login 'tiger' failed"), "the config is unknown")
}

func TestRandomSecretNeverLeavesConnector(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		// The letters of the secret occur nowhere else.
		secret := "Q"
		for range rng.IntN(16) {
			secret += string([]rune("QZXЖ79 =:/@;&?%\\\"'{}$#,.")[rng.IntN(24)])
		}
		secret += "Z"
		quoted, err := json.Marshal(secret)
		require.NoError(t, err)
		configs := [][2]string{
			{"unusual", secret},
			{"sasl.jaas.config", "a.PlainLoginModule required password=" + string(quoted) + ";"},
			{"connection.uri", "mongodb://u:" + url.QueryEscape(secret) + "@db/x"},
			{"connection.url", "jdbc:pg://db/x?user=u&password=" + url.QueryEscape(secret)},
			{"keyfile", `{"private_key":` + string(quoted) + `}`},
		}
		config := configs[rng.IntN(len(configs))]
		var response connectorResponse
		response.Info.Config = map[string]string{config[0]: config[1]}
		response.Status.Connector = stateResponse{State: Failed, Trace: fmt.Sprintf(
			"a.BadException: with %s\nwith %s\nwith (%s)\nwith %s\nBasic %s", secret, quoted, url.QueryEscape(secret),
			config[1], base64.StdEncoding.EncodeToString([]byte(secret)))}
		shown, err := json.Marshal(newConnector("c", response))
		require.NoError(t, err)
		require.NotRegexp(t, "[QZXЖ]", string(shown), "%q", config)
	}
}
