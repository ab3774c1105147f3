package console_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/admin/connect/connecttest"
	"minikafka/console"
)

func TestACLsDecideWhoUsesConnectCredentials(t *testing.T) {
	t.Parallel()
	const list, sink = "/api/v1/connectors", "/api/v1/connectors/a%2Fb%20%C3%BC"
	worker := connecttest.Start(t, connecttest.FailedSink("a/b ü"))
	s, _ := startSecuredConsole(t, func(o *console.Options) {
		o.Connect = console.ConnectClient(t, worker.URL)
		o.HasAuthorizer = true
	})
	s.createTopic("orders", 1)
	_, admin := s.logIn("admin", "root")
	require.Regexp(t, "^200 ", s.request("POST", "/api/v1/users", `{"name":"bo","password":"pw"}`, "Cookie", admin))
	var bo string
	require.Eventually(t, func() bool {
		_, bo = s.logIn("bo", "pw")
		return bo != ""
	}, time.Minute, 10*time.Millisecond)
	// allow waits until bo's view of the list shows the new ACL.
	allow := func(operation, kind, name, want string) {
		acl := fmt.Sprintf(`{"principal":"User:bo","permissionType":"allow","operation":%q,"resourceType":%q,`+
			`"resourceName":%q}`, operation, kind, name)
		require.Regexp(t, "^200 ", s.request("POST", "/api/v1/acls", acl, "Cookie", admin))
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			for _, path := range []string{list, sink} {
				response := s.request("GET", path, "", "Cookie", bo)
				assert.Contains(t, response, want)
				assert.NotContains(t, response, connecttest.Password)
			}
		}, time.Minute, 10*time.Millisecond)
	}

	require.Regexp(t, "^401 ", s.request("GET", list, ""))
	for _, path := range []string{list, sink} {
		require.Regexp(t, "^403 .*DESCRIBE_CONFIGS on the cluster", s.request("GET", path, "", "Cookie", bo))
	}
	allow("describe", "cluster", "kafka-cluster", "403 ")
	allow("describe_configs", "cluster", "kafka-cluster", "you need Read on the connector's topics")
	require.NotContains(t, s.request("GET", sink, "", "Cookie", bo), "SQLException")
	allow("read", "topic", "orders", "SQLException: the login with [hidden] was refused")
	for _, action := range []string{"/restart", "/pause", "/resume"} {
		require.Regexp(t, "^403 .*ALTER on the cluster", s.request("POST", sink+action, "{}", "Cookie", bo))
		require.Regexp(t, "^200 ", s.request("POST", sink+action+"?check=true", "{}", "Cookie", admin))
		require.Regexp(t, "^415 ", s.request("POST", sink+action, "{}", "Cookie", admin, "Content-Type", "text/plain"))
	}
	require.Empty(t, worker.Changes())

	require.Regexp(t, "^200 ", s.request("POST", sink+"/restart", `{"task":0}`, "Cookie", admin))
	require.Equal(t, []string{"POST /connectors/a%2Fb%20%C3%BC/tasks/0/restart"}, worker.Changes())
	require.Regexp(t, "^404 ", s.request("POST", list+"/other/restart", "{}", "Cookie", admin))
	require.Contains(t, s.request("GET", list+"?group=connect-a/b+%C3%BC", "", "Cookie", admin), `"total":1`)
	require.Contains(t, s.request("GET", list+"?group=billing", "", "Cookie", admin), `"total":0`)
}

func TestSlowConnectWorkerDelaysNoOtherRequest(t *testing.T) {
	t.Parallel()
	arrived, respond := make(chan struct{}, 2), make(chan struct{})
	worker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		arrived <- struct{}{}
		<-respond
		w.WriteHeader(http.StatusTeapot)
	}))
	defer worker.Close()
	addr := console.StartBroker(t).Addr
	c := console.New(console.Options{
		Broker: func() string { return addr }, Connect: console.ConnectClient(t, worker.URL),
		ReadOnly: errors.New("read-only"),
	})
	defer c.Close()
	status := func(method, path string) int {
		w := httptest.NewRecorder()
		c.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, "/api/v1/"+path, nil))
		return w.Code
	}
	require.Equal(t, http.StatusForbidden, status("POST", "connectors/a/pause"))

	var requests sync.WaitGroup
	for range cap(arrived) { // This is the limit of one caller.
		// The status would be 503 if the request for the topics had waited for this one to time out.
		requests.Go(func() { assert.Equal(t, http.StatusConflict, status("GET", "connectors")) })
		<-arrived
	}
	assert.Equal(t, http.StatusOK, status("GET", "topics"))
	close(respond)
	requests.Wait()
}
