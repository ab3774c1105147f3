package connect

import (
	"context"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/admin"
	"minikafka/admin/connect/connecttest"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient/properties"
)

func newTestClient(t *testing.T, url string) *Client {
	t.Helper()
	c, err := New(properties.Properties{URLProperty: url})
	require.NoError(t, err)
	return c
}

func TestChangesReachTheNamedConnectorAndItsFailedTasks(t *testing.T) {
	const name, path = "a/b ?#%2F;结算", " /connectors/a%2Fb%20%3F%23%252F%3B%E7%BB%93%E7%AE%97/"
	worker := connecttest.Start(t, connecttest.FailedSink(name), connecttest.FailedSink(".."))
	c := newTestClient(t, worker.URL+"/")
	sink, err := c.Connector(t.Context(), name)
	require.NoError(t, err)
	require.NoError(t, c.Restart(t.Context(), sink))
	require.NoError(t, c.RestartTask(t.Context(), sink, 0))
	require.NoError(t, c.Pause(t.Context(), sink))
	require.NoError(t, c.Resume(t.Context(), sink))
	require.Equal(t, []string{
		"POST" + path + "tasks/1/restart", "POST" + path + "restart", "POST" + path + "tasks/0/restart",
		"PUT" + path + "pause", "PUT" + path + "resume",
	}, worker.Changes())

	_, err = c.Connector(t.Context(), "a")
	require.ErrorIs(t, err, admin.ErrNotFound)
	dots, err := c.Connector(t.Context(), "..")
	require.NoError(t, err)
	require.ErrorIs(t, c.Pause(t.Context(), dots), admin.ErrInvalidArgument)
	readOnly, err := New(properties.Properties{URLProperty: worker.URL, properties.ReadOnlyProperty: "true"})
	require.NoError(t, err)
	require.ErrorIs(t, readOnly.Restart(t.Context(), sink), admin.ErrRejected)
	require.Empty(t, worker.Changes())
}

func TestClientUsesOnlyItsOwnCredentialsAndTrust(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "ops" || password != "a:b" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = io.WriteString(w, "{}")
	}))
	defer server.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	list := func(trustPrefix, userInfoProperty string) error {
		c, err := New(properties.Properties{
			URLProperty: server.URL, userInfoProperty: "ops:a:b",
			trustPrefix + "ssl.truststore.type": "PEM", trustPrefix + "ssl.truststore.certificates": ca,
		})
		require.NoError(t, err)
		_, err = c.Connectors(t.Context())
		return err
	}
	require.NoError(t, list(PropertyPrefix, UserInfoProperty))
	require.ErrorContains(t, list("", UserInfoProperty), "certificate")
	require.ErrorContains(t, list(PropertyPrefix, "basic.auth.user.info"), "check "+UserInfoProperty)

	for _, url := range []string{
		"localhost:8083", "http://u:secret@a,http://u:secret@b", "http://u:secret@a/%",
		"http://u:/secret@a", "http://u:12#secret@a", "http://u:p@ss/secret@a",
	} {
		_, err := New(properties.Properties{URLProperty: url})
		require.ErrorContains(t, err, "invalid Kafka Connect URL")
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestErrorsAreOneLineWithoutSecrets(t *testing.T) {
	sink := &Connector{Name: "a/b", config: map[string]string{"x": "tiger"}}
	const body = `{"message":"rebalance of\ntiger"}`
	for _, c := range []struct {
		status        int
		read, restart string
	}{
		{http.StatusOK, "does not respond like a Kafka Connect worker", ""},
		{http.StatusFound, "does not respond like a Kafka Connect worker", "status 302"},
		{http.StatusNotFound, "does not respond like a Kafka Connect worker", "rebalance of [hidden]"},
		{http.StatusBadRequest, "(status 400): Bad Request", "create the connector under another name"},
		{http.StatusConflict, "(status 409): Conflict", "(status 409): rebalance of [hidden]"},
		{http.StatusInternalServerError, "(status 500)", "(status 500): rebalance of [hidden]"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			assert.NotEqual(t, "/elsewhere", r.URL.Path)
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, body)
		}))
		client := newTestClient(t, strings.Replace(server.URL, "://", "://u:tiger@", 1))
		_, err := client.Connectors(t.Context())
		require.ErrorContains(t, err, c.read)
		require.NotContains(t, err.Error(), "tiger")
		require.Contains(t, admin.ErrorMessage(client.Restart(t.Context(), sink)), c.restart)

		expired, cancel := context.WithTimeout(t.Context(), 0)
		_, err = client.Connectors(expired)
		cancel()
		require.EqualError(t, err, "Kafka Connect at "+server.URL+" did not respond in time")
		server.Close()
		_, err = client.Connectors(t.Context())
		require.ErrorIs(t, err, admin.ErrUnavailable)
	}
}

func TestRootCauseIsInnermostException(t *testing.T) {
	const wrapper, frame = "a.ConnectException: Exiting\n", "\tat java.base/java.lang.Thread.run(Thread.java:1)\n"
	for want, trace := range map[string]string{
		"ConnectException: Exiting": wrapper + frame + "\tSuppressed: a.XError\n\tCaused by: a.YError\n",
		"EOFException": wrapper + frame + "Caused by: a.DataException: x\n" + frame +
			"Caused by: java.io.EOFException\n\t... 1 more",
		"SQLException: chain: PSQLException: no table": wrapper +
			"Caused by: a.SQLException: chain:\r\nb.PSQLException: no table\r\n" + frame,
		`a\x1b[2Jb`: "a\x1b[2Jb",
	} {
		assert.Equal(t, want, rootCause(trace))
	}
	require.Len(t, []rune(rootCause(strings.Repeat("x", 9000))), 501)
}

func TestFindingsConcernGroupsAndTopicsOfHaltedConnectors(t *testing.T) {
	failed := []string{"a.XException: x", "a.XException: x"}
	renamed := connecttest.FailedSink("renamed")
	renamed.Config["consumer.override.group.id"] = "team:archive"
	renamed.Config["topics"] = "invoices"
	worker := connecttest.Start(t, connecttest.FailedSink("my sink"), renamed,
		connecttest.Connector{Name: "healthy", Type: "sink", State: "RUNNING", Traces: []string{""}},
		connecttest.Connector{
			Name: "paused", Type: "sink", State: Paused, UsedTopics: []string{},
			Config: map[string]string{"topics.regex": "log-.*"},
		},
		connecttest.Connector{
			Name: "cdc", Type: "source", State: "RUNNING", Traces: failed, UsedTopics: []string{"db.a"},
		},
		connecttest.Connector{Name: "new", Type: "source", State: Failed})
	halted, err := newTestClient(t, worker.URL).Halted(t.Context())
	require.NoError(t, err)
	for _, c := range []struct {
		selector    explain.Selector
		groupTopics []string
		want        string
	}{
		{explain.Selector{}, nil, "cdc,my sink,new,paused,renamed"},
		{explain.Selector{Group: "connect-my sink"}, []string{"orders"}, "my sink"},
		{explain.Selector{Group: "team:archive"}, nil, "renamed"},
		{explain.Selector{Group: "connect-renamed"}, nil, ""},
		{explain.Selector{Group: "connect-cdc"}, nil, ""},
		{explain.Selector{Group: "billing"}, []string{"db.a", "orders"}, "cdc"},
		{explain.Selector{Topic: "orders"}, nil, "my sink,new"},
		{explain.Selector{Topic: "log-1"}, nil, "new,paused"},
		{explain.Selector{Client: "connector-producer-cdc-0"}, nil, "cdc"},
	} {
		var names []string
		for _, connector := range halted {
			if connector.Concerns(c.selector, c.groupTopics) {
				names = append(names, connector.Name)
			}
		}
		assert.Equal(t, c.want, strings.Join(names, ","), "%+v", c.selector)
	}
	var lines []string
	for _, connector := range halted[:4] {
		for _, f := range connector.Findings() {
			lines = append(lines, f.Problem+" "+f.Cause)
		}
	}
	require.Equal(t, []string{
		"Tasks 0, 1 of the source connector cdc have failed. XException: x",
		`Task 1 of the sink connector "my sink" has failed. SQLException: the login with [hidden] was refused`,
		"The source connector new has failed. The worker reports no error.",
		"The sink connector paused is paused. That was requested through the REST API of Kafka Connect.",
	}, lines)
}
