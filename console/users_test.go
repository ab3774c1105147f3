package console_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/console"
)

const xssPayload = `</script><img src=x onerror=alert(1)>`

// testConnections is the connection list that Options.Connections returns in tests.
var testConnections = []console.Connection{
	{
		ClientID:  "b",
		Software:  "franz-go 1.22",
		Address:   "192.0.2.1:5",
		Principal: "User:alice",
		Requests:  7,
		Since:     time.UnixMilli(2),
	},
	{ClientID: xssPayload, Address: "192.0.2.2:5", Requests: 9, Since: time.UnixMilli(1)},
	{ClientID: strings.Repeat("ö", 16000), Software: strings.Repeat("x", 32000), Address: "192.0.2.3:5"},
}

func TestListConnectionsFiltersAndSorts(t *testing.T) {
	s := startConsole(t)
	for query, want := range map[string]string{
		"": "2 1 3", "?sort=requests": "2 1 3", "?sort=since": "3 2 1", "?filter=alice": "1", "?filter=franz": "1", "?filter=2.2:": "2", "?limit=1&offset=1": "1",
	} {
		var found struct {
			Items []struct{ ClientID, Software, Address string }
		}
		s.getJSON("/api/v1/connections"+query, &found)
		var got []string
		for _, c := range found.Items {
			require.LessOrEqual(t, max(len(c.ClientID), len(c.Software)), 300,
				"long client IDs and software names must be truncated")
			got = append(got, strings.TrimSuffix(strings.TrimPrefix(c.Address, "192.0.2."), ":5"))
		}
		require.Equal(t, want, strings.Join(got, " "), query)
	}
	status, _ := s.get("/api/v1/connections?sort=colour")
	require.Equal(t, http.StatusBadRequest, status)
}

func TestCreateAndDeleteUsersACLsAndQuotas(t *testing.T) {
	s := startConsole(
		t,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	)
	const post, del = http.MethodPost, http.MethodDelete
	name := url.PathEscape(xssPayload)
	for _, c := range [][4]string{ // Each case is: method, path, request body, expected response.
		{
			post,
			"users",
			`{"name":"` + xssPayload + `","password":"secret"}`,
			`200 {"name":"` + xssPayload + `","mechanisms":["SCRAM-SHA-256","SCRAM-SHA-512"]}`,
		},
		{post, "users", `{"name":"alice"}`, `400 {"error":"name and password are required"}`},
		{
			http.MethodGet,
			"users",
			``,
			`200 {"total":1,"items":[{"name":"` + xssPayload + `","mechanisms":["SCRAM-SHA-256","SCRAM-SHA-512"]}]}`,
		},
		{del, "users/" + name, ``, `200 {"name":"` + xssPayload + `"}`},
		{del, "users/" + name, ``, `404 {"error":"user \"` + xssPayload + `\" does not exist"}`},

		{
			post, "acls",
			`{"principal":"User:alice","permissionType":"allow","operation":"read","resourceType":"topic","resourceName":"ord","patternType":"prefixed"}`,
			`200 {"principal":"User:alice","permissionType":"allow","operation":"read","resourceType":"topic","resourceName":"ord","patternType":"prefixed","host":"*"}`,
		},
		{
			post, "acls",
			`{"principal":"User:bob","permissionType":"deny","operation":"describe-configs","resourceType":"cluster"}`,
			`200 {"principal":"User:bob","permissionType":"deny","operation":"describe-configs","resourceType":"cluster","resourceName":"kafka-cluster","patternType":"literal","host":"*"}`,
		},
		{
			post,
			"acls",
			`{"principal":"User:bob","operation":"any","resourceType":"topic","resourceName":"t"}`,
			`400 {"error":"invalid operation \"any\"`,
		},
		{
			del,
			"acls",
			`{"principal":"User:alice","operation":"read","resourceType":"any","resourceName":"ord"}`,
			`400 {"error":"invalid resourceType \"any\"`,
		},
		{
			post,
			"acls",
			`{"principal":"User:bob","operation":"read","resourceType":"cluster"}`,
			`400 {"error":"invalid permissionType`,
		},
		{
			del,
			"acls",
			`{"principal":"User:bob","permissionType":"deny","operation":"read","resourceType":"cluster","patternType":"any"}`,
			`400 {"error":"invalid patternType`,
		},
		{
			del,
			"acls",
			`{"operation":"read","resourceType":"topic","resourceName":"ord"}`,
			`400 {"error":"principal is required`,
		},
		{
			del,
			"acls",
			`{"principal":"User:alice","permissionType":"allow","operation":"read","resourceType":"topic","resourceName":"ord"}`,
			`404 {"error":"no matching ACL found"}`,
		},
		{
			del,
			"acls",
			`{"principal":"User:alice","permissionType":"allow","operation":"read","resourceType":"topic","resourceName":"ord","patternType":"prefixed"}`,
			`200 {"principal":"User:alice"`,
		},
		{http.MethodGet, "acls", ``, `200 {"total":1,"items":[{"principal":"User:bob","permissionType":"deny",`},

		{
			post,
			"quotas",
			`{"entity":{"user":"alice","client-id":null},"limits":{"producer_byte_rate":1000000}}`,
			`200 {"entity":{"client-id":null,"user":"alice"}`,
		},
		{post, "quotas", `{"entity":{"user":"alice"},"limits":{"speed":1}}`, `409 {"error":"INVALID_REQUEST`},
		{post, "quotas", `{"entity":{"user":"alice"}}`, `400 {"error":"entity and limits are required`},
		{
			http.MethodGet,
			"quotas?filter=ali",
			``,
			`200 {"total":1,"items":[{"entity":{"client-id":null,"user":"alice"},"limits":{"producer_byte_rate":1000000}}]}`,
		},
		{post, "quotas", `{"entity":{"user":"alice","client-id":null},"limits":{"producer_byte_rate":null}}`, `200 `},
		{http.MethodGet, "quotas", ``, `200 {"total":0,"items":[]}`},
	} {
		require.Contains(t, s.request(c[0], "/api/v1/"+c[1], c[2]), c[3], "%s %s %s", c[0], c[1], c[2])
		if c[0] != http.MethodGet {
			require.Equal(t, `403 {"error":"write access denied"}`,
				s.request(c[0], "/api/v1/"+c[1], c[2], "Referer", "read-only-caller"), c)
		}
	}
}

func TestListACLsSucceedsWithoutAuthorizer(t *testing.T) {
	status, body := startConsole(t).get("/api/v1/acls")
	require.Equal(t, http.StatusOK, status)
	require.Contains(t, body, `"total":0,"items":[],"disabledReason":"ACLs are disabled because authorizer.class.name`)
}

func TestDefaultAccessIsReported(t *testing.T) {
	const superUser = "super.users=User:ANONYMOUS"
	for want, properties := range map[string][]string{
		"unrestricted": nil,
		"deny":         {withAuthorizer, superUser},
		"allow":        {withAuthorizer, "allow.everyone.if.no.acl.found=true"},
		"unknown":      {withAuthorizer},
	} {
		status, body := startConsole(t, properties...).get("/api/v1/acls/default")
		require.Equal(t, http.StatusOK, status, body)
		require.JSONEq(t, `{"access":"`+want+`"}`, body)
	}
}
