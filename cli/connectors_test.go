package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin/connect"
	"minikafka/admin/connect/connecttest"
	"minikafka/internal/kclient/properties"
)

const failedTask = "Task 1 of the sink connector archive has failed."

// runWatched runs a command, and passes its standard output to watch. It returns the standard error.
func (t testCLI) runWatched(ctx context.Context, line string, watch writerFunc) string {
	var stderr strings.Builder
	root := t.newRootCommand()
	root.SetOut(watch)
	root.SetErr(&stderr)
	root.SetContext(ctx)
	require.NoError(t, Execute(root, splitWords(line)))
	return slowResponseNotice.ReplaceAllString(stderr.String(), "")
}

func TestTraceAndGroupShowNameFailedTask(t *testing.T) {
	t.Parallel()
	worker := connecttest.Start(t, connecttest.FailedSink("archive"))
	flag := " --connect-url " + worker.URL
	s := startBrokerAndCLI(t, "minikafka.activity.enable=true")
	// A task that fails at its start has no group, and a broker without the activity fails trace.
	for _, command := range []string{"group show connect-archive", "group show connect-archive -o json"} {
		require.Regexp(t, "(?s)"+failedTask+".*does not exist.*status 4", s.runLine(command+flag))
	}
	require.Contains(t, startBrokerAndCLI(t, "minikafka.activity.enable=false").runLine("trace"+flag), failedTask)

	s.runLine("produce orders tea")
	s.runLine("consume orders --group connect-archive")
	s.runLine("consume orders --group billing")
	for _, command := range []string{
		"trace", "trace -o json", "trace --topic orders", "trace --group connect-archive",
		"group show connect-archive", "group show connect-archive -o json",
	} {
		output := s.runLine(command + flag)
		require.Equal(t, 1, strings.Count(output, failedTask), output)
		require.Contains(t, output, "SQLException: the login with [hidden] was refused")
		require.NotRegexp(t, "warning|status \\d", output)
	}
	for _, command := range []string{"trace --topic other" + flag, "group show billing" + flag, "trace"} {
		require.NotContains(t, s.runLine(command), "connector")
	}
	require.Regexp(t, "invalid Kafka Connect URL.*\nstatus 2", s.runLine("trace --connect-url localhost:8083"))

	source := connecttest.Start(t, connecttest.Connector{
		Name: "cdc", Type: "source", State: connect.Failed, UsedTopics: []string{"orders"},
	})
	for options, want := range map[string]string{
		flag: failedTask, " --group billing --connect-url " + source.URL: "The source connector cdc has failed.",
	} {
		ctx, cancel := context.WithCancel(t.Context())
		require.Empty(t, s.runWatched(ctx, "trace --follow"+options, func(text string) {
			if strings.Contains(text, want) {
				cancel()
			}
		}))
		cancel()
	}
}

func TestGroupShowPrintsBeforeWorkerResponds(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("produce orders tea")
	s.runLine("consume orders --group billing")
	printed := make(chan struct{})
	worker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		<-printed
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer worker.Close()
	release := sync.OnceFunc(func() { close(printed) })
	defer release()
	stderr := s.runWatched(t.Context(), "group show billing --connect-url "+worker.URL, func(string) { release() })
	require.Equal(t, "warning: the state of the connectors is unknown: Kafka Connect at "+worker.URL+
		" failed (status 503): Service Unavailable\n", stderr)
}

func TestConnectCredentialsStayWithTheirURL(t *testing.T) {
	for _, name := range []string{"XDG_CONFIG_HOME", "HOME", "AppData"} {
		t.Setenv(name, t.TempDir())
	}
	s := newTestCLIFromEnv(t, "")
	s.runLine("profile create a -b kafka --connect-url https://u:secret@a -X connect.basic.auth.user.info=u:secret " +
		"-X connect.ssl.truststore.password=secret")
	require.Contains(t, s.runLine("profile show a"), "connect.url=https://a\n")
	require.NotContains(t, s.runLine("profile show a"), "secret")

	s.runLine("profile create same --profile a --connect-url https://a/")
	s.runLine("profile create other --profile a --connect-url https://b")
	same, err := readProfile("same")
	require.NoError(t, err)
	require.Equal(t, "u:secret", same[connect.UserInfoProperty])
	other, err := readProfile("other")
	require.NoError(t, err)
	require.Equal(t, properties.Properties{"bootstrap.servers": "kafka:9092", connect.URLProperty: "https://b"}, other)
}
