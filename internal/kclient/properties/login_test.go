package properties

import (
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/testutil/testtoken"
)

// parse returns the properties of a SASL client.
func parse(t *testing.T, text string) Properties {
	t.Helper()
	p, err := config.ParseProperties([]byte("bootstrap.servers=localhost:1\nsecurity.protocol=SASL_PLAINTEXT\n" + text))
	require.NoError(t, err)
	return p
}

func firstMessage(t *testing.T, p Properties) (string, error) {
	mechanism, err := p.mechanism()
	if err != nil {
		return "", err
	}
	_, message, err := mechanism.Authenticate(t.Context(), "localhost:1")
	return string(message), err
}

func TestOAuthAcceptsFormsOfJavaStrimziAndLibrdkafka(t *testing.T) {
	for name, text := range map[string]string{
		"Java's JAAS": `sasl.mechanism=OAUTHBEARER
			sasl.oauthbearer.token.endpoint.url=$URL
			sasl.login.callback.handler.class=\
				org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler
			sasl.jaas.config=M required clientId='alice' clientSecret="$SECRET" scope=kafka \
				extension_logicalCluster="lkc-1" extension_identityPoolId="a,b" \
				ssl.truststore.type=PEM ssl.truststore.location="$CA";`,
		"Java's properties": `sasl.mechanism=OAUTHBEARER
			sasl.oauthbearer.token.endpoint.url=$URL
			sasl.oauthbearer.client.credentials.client.id=alice$SPACE
			sasl.oauthbearer.client.credentials.client.secret=$SECRET$SPACE
			sasl.oauthbearer.scope=kafka
			sasl.jaas.config=M required clientId=other extension_logicalCluster="lkc-1" extension_identityPoolId="a,b" \
				ssl.truststore.type=PEM ssl.truststore.location="$CA";`,
		"Strimzi": `sasl.mechanism=OAUTHBEARER
			sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler
			sasl.jaas.config=M required oauth.token.endpoint.uri="$URL" oauth.client.id="alice" \
				oauth.client.secret="$SECRET" oauth.scope="kafka" oauth.sasl.extension.logicalCluster="lkc-1" \
				oauth.sasl.extension.identityPoolId="a,b" \
				oauth.ssl.truststore.type=PEM oauth.ssl.truststore.location="$CA";`,
		"librdkafka": `sasl.mechanisms=oauthbearer
			sasl.oauthbearer.method=oidc
			sasl.oauthbearer.token.endpoint.url=$URL
			sasl.oauthbearer.client.id=alice
			sasl.oauthbearer.client.secret=$SECRET
			sasl.oauthbearer.scope=kafka
			sasl.oauthbearer.extensions=logicalCluster=lkc-1, identityPoolId=a\\,b
			https.ca.location=$CA`,
	} {
		issuer, ca := testtoken.Start(t, time.Hour), filepath.Join(t.TempDir(), "ca.pem")
		server := httptest.NewTLSServer(issuer)
		t.Cleanup(server.Close)
		block := &pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}
		require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(block), 0o600))
		p := parse(t, strings.NewReplacer(
			"$URL", server.URL, "$SECRET", testtoken.Secret, "$CA", filepath.ToSlash(ca), "$SPACE", " ").Replace(text))

		message, err := firstMessage(t, p)
		require.NoError(t, err, name)
		grant := issuer.Grants()[0]
		require.Equal(t, "kafka", grant.Form.Get("scope"), name)
		require.Equal(t, "n,,\x01auth=Bearer "+grant.Token+"\x01identityPoolId=a,b\x01logicalCluster=lkc-1\x01\x01",
			message, name)

		// A broker logs in with the stored form alone.
		secret, err := p.MirrorSecret()
		require.NoError(t, err, name)
		require.NotContains(t, secret.Encode(), grant.Token)
		require.NoError(t, os.Remove(ca))
		stored, err := mirrorspec.ParseSecret(secret.Encode())
		require.NoError(t, err, name)
		_, fromMirror, err := stored.SASL.OAuth.Authenticate(t.Context(), "127.0.0.1:1")
		require.NoError(t, err, name)
		require.Equal(t, message, string(fromMirror), name)
		_, _, err = stored.SASL.OAuth.Authenticate(t.Context(), "source.invalid:1") // The source is not contacted.
		require.ErrorContains(t, err, "is not sent to another host", name)
	}
}

func TestOAuthRereadsTokenFile(t *testing.T) {
	file := filepath.ToSlash(filepath.Join(t.TempDir(), "token"))
	for _, line := range []string{
		TokenEndpointProperty + "=file:///" + strings.TrimPrefix(file, "/"),
		`sasl.jaas.config=M required oauth.access.token.location="` + file + `";`,
	} {
		mechanism, err := parse(t, "sasl.mechanism=OAUTHBEARER\n"+line).mechanism()
		require.NoError(t, err)
		for _, token := range []string{"first", "second"} {
			require.NoError(t, os.WriteFile(file, []byte(token+"\r\n"), 0o600))
			_, message, err := mechanism.Authenticate(t.Context(), "")
			require.NoError(t, err)
			require.Contains(t, string(message), "Bearer "+token+"\x01")
		}
	}
}

func TestUnsupportedLoginsAreNamed(t *testing.T) {
	const oauth = "sasl.mechanism=OAUTHBEARER\n"
	for text, want := range map[string]string{
		"sasl.mechanism=GSSAPI": "Kerberos",
		"sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required keyTab=/a/b;": "Kerberos",
		"sasl.mechanisms=SCRAM-SHA-1":                                          `"SCRAM-SHA-1"`,
		oauth + loginHandlerProperty + "=com.example.Handler":                  "the Java class com.example.Handler",
		oauth + "sasl.oauthbearer.assertion.file=jwt":                          "sasl.oauthbearer.assertion.file",
		oauth + "sasl.oauthbearer.metadata.authentication.type=azure_imds":     "azure_imds",
		oauth + "sasl.jaas.config=M required oauth.password.grant.username=u;": "oauth.password.grant.username",
		"sasl.mechanism=AWS_MSK_IAM\n" + TokenCommandProperty + "=echo x":      "needs sasl.mechanism=OAUTHBEARER",
		"sasl.mechanism=SCRAM-SHA-512\n" + TokenCommandProperty + "=echo x":    "needs sasl.mechanism=OAUTHBEARER",
	} {
		p := parse(t, text)
		require.ErrorContains(t, p.CheckSupported(), want)
		_, err := p.NewClient()
		require.ErrorContains(t, err, want)
	}
	// Another layer or a config provider can complete these.
	for text, want := range map[string]string{
		"": "sasl.mechanism is not set", "sasl.mechanism=${env:MECHANISM}": "unsupported sasl.mechanism",
		oauth: "needs " + TokenEndpointProperty,
		oauth + TokenEndpointProperty + "=https://id.invalid\n" + ClientIDProperty + "=a": "clientSecret",
	} {
		p := parse(t, text)
		require.NoError(t, p.CheckSupported(), text)
		_, err := p.NewClient()
		require.ErrorContains(t, err, want)
	}
}

func TestMirrorRejectsLoginsThatUseBrokersIdentity(t *testing.T) {
	const oauth = "sasl.mechanism=OAUTHBEARER\n"
	for text, want := range map[string]string{
		"sasl.mechanism=AWS_MSK_IAM": "AWS IAM", "sasl.mechanism=GSSAPI": "Kerberos",
		oauth + loginHandlerProperty + "=iam.IAMOAuthBearerLoginCallbackHandler": "AWS IAM",
		oauth + TokenCommandProperty + "=echo x":                                 "run no commands",
		oauth + TokenEndpointProperty + "=file:token":                            "token file",
	} {
		_, err := parse(t, text).MirrorSecret()
		require.ErrorContains(t, err, want)
	}
	// A client can also send the secret without the command.
	for _, sasl := range []string{
		`"mechanism":"AWS_MSK_IAM"`, `"mechanism":"OAUTHBEARER","username":"u","password":"p"`,
		`"mechanism":"OAUTHBEARER","oauth":{"endpoint":"file:///token","clientId":"u","clientSecret":"p"}`,
		`"mechanism":"OAUTHBEARER","oauth":{"command":"echo x"}`,
	} {
		_, err := mirrorspec.ParseSecret(`{"sasl":{` + sasl + `}}`)
		require.Error(t, err, sasl)
	}
}

func TestTokenCommandRunsOnceAndStaysOutOfErrors(t *testing.T) {
	log := filepath.ToSlash(filepath.Join(t.TempDir(), "log"))
	command := fmt.Sprintf("\n%s=echo run>>%s&& echo ya29.token", TokenCommandProperty, log)
	for text, want := range map[string]string{
		"sasl.mechanism=OAUTHBEARER":                        "n,,\x01auth=Bearer ya29.token\x01\x01",
		"sasl.mechanism=PLAIN\nsasl.username=a@example.com": "\x00a@example.com\x00ya29.token",
	} {
		p := parse(t, text+command)
		require.NoError(t, p.CheckLogin())
		message, err := firstMessage(t, p)
		require.NoError(t, err)
		require.Equal(t, want, message)
	}
	runs, err := os.ReadFile(log)
	require.NoError(t, err)
	require.Len(t, strings.Fields(string(runs)), 1)

	for command, want := range map[string]string{
		"echo hunter2&& echo hunter2 1>&2&& exit 3": "exit status 3", "echo token: hunter2": "only the token",
		"exit 0": "only the token",
	} {
		err := parse(t, "sasl.mechanism=OAUTHBEARER\n"+TokenCommandProperty+"="+command).FetchCredentials(t.Context())
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestOnlyProfileSetsTokenCommand(t *testing.T) {
	for _, name := range []string{"XDG_CONFIG_HOME", "HOME", "AppData"} {
		t.Setenv(name, t.TempDir())
	}
	profiles, err := ProfileDir()
	require.NoError(t, err)
	const command = "echo ${env:HOME}"
	read := func(dir string) (Properties, error) {
		require.NoError(t, os.MkdirAll(dir, 0o700))
		file := filepath.Join(dir, "prod.properties")
		require.NoError(t, os.WriteFile(file, []byte(TokenCommandProperty+"="+command), 0o600))
		return Read(file)
	}
	p, err := read(profiles)
	require.NoError(t, err)
	_, err = read(t.TempDir())
	require.ErrorContains(t, err, "only a profile may run a command")

	p.Override(Properties{
		"config.providers":           "env",
		"config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
	})
	require.NoError(t, p.ResolveReferences())
	require.Equal(t, command, p[TokenCommandProperty])
	p.Override(Properties{"sasl.password": "other"})
	require.NotContains(t, p, TokenCommandProperty)
}
