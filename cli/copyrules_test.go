package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

const encryptingRuleSet = `{"domainRules":[{"name":"protect","type":"ENCRYPT","mode":"WRITEREAD"}]}`

// registerWithRules registers orderSchema. ruleSet is JSON.
func registerWithRules(t *testing.T, registry, subject, ruleSet string) {
	t.Helper()
	body, err := json.Marshal(map[string]any{"schema": orderSchema, "ruleSet": json.RawMessage(ruleSet)})
	require.NoError(t, err)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, registry+"/subjects/"+subject+"/versions",
		strings.NewReader(string(body)))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusOK, resp.StatusCode)
}

// startRegistryWithoutRules returns the URL of a proxy that ignores rule sets, as some registries do.
func startRegistryWithoutRules(t *testing.T, registry string) string {
	t.Helper()
	target, err := url.Parse(registry)
	require.NoError(t, err)
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		if r.In.Method != http.MethodPost {
			return
		}
		var members map[string]any
		_ = json.NewDecoder(r.In.Body).Decode(&members)
		delete(members, "ruleSet")
		body, _ := json.Marshal(members)
		r.Out.Body, r.Out.ContentLength = io.NopCloser(strings.NewReader(string(body))), int64(len(body))
	}})
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func TestCopyDoesNotWriteThroughSchemaRule(t *testing.T) {
	t.Parallel()
	from, to := startBroker(t, withSchemaRegistry), startBroker(t, withSchemaRegistry)
	p := copyPair{newTestCLI(t, from.Addr), newTestCLI(t, to.Addr)}
	registerWithRules(t, from.SchemaRegistryURL(), "orders-value", "null")
	registerWithRules(t, from.SchemaRegistryURL(), "orders-value", encryptingRuleSet)
	p.from.write("orders", kgo.StringRecord("\x00\x00\x00\x00\x02\x0a"), kgo.StringRecord("\x00\x00\x00\x00\x01\x0a"))
	p.from.run(orderSchema, "schema", "register", "clear-value", "-")
	p.from.run(`{"type":"record","name":"Order","fields":[]}`, "schema", "register", "other-value", "-")
	p.from.prepare(`produce clear --schema clear-value {"total":5}`, `produce other --schema other-value {}`)

	require.Regexp(t, `^Copied 2 records`, p.copy("orders"))
	p.requireSameOutput("orders --decode=false -f %s\\n", 4)
	require.Regexp(t, `rule "protect"`, p.to.runLine(`produce orders --schema orders-value {"total":5}`))

	registerWithRules(t, to.SchemaRegistryURL(), "secret-value", encryptingRuleSet)
	for line, want := range map[string]string{
		"orders --as secret --mask total": `cannot mask.*rule "protect".*as they are`,
		"clear --as secret":               `version 1 has other rules for writes.*Nothing was changed`,
		"other --as secret":               `version 1 has other rules for writes.*Nothing was changed`,
		"orders --as dropped --to-registry " + startRegistryWithoutRules(t, to.SchemaRegistryURL()): `other rules`,
	} {
		require.Regexp(t, `(?s)`+want+`.*status 1`, p.copy(line), line)
	}
	require.NotRegexp(t, "secret|dropped", p.to.runLine("topic list"))

	registerWithRules(t, to.SchemaRegistryURL(), "read-value", `{"domainRules":[{"type":"CEL","mode":"READ"}]}`)
	require.Regexp(t, `^Copied 1 record`, p.copy("clear --as read --mask total"))
}
