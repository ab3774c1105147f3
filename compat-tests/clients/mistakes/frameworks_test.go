package mistakes

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/testutil/prereq"
)

// frameworks holds applications of frameworks. The copiers are those of clients/ecosystem.
var frameworks = []correctApplication{
	inRelease(streams("at_least_once", "classic")),
	streams("at_least_once", "streams"),
	streams("exactly_once_v2", "classic"),
	streams("exactly_once_v2", "streams"),
	{
		name: "streams-standby", topics: streamsTopics, inputs: streamsInputs, readers: streamsReaders,
		checkIdle: checkPurgedTopic,
		notice:    `^\S+ totals has no reader .* disconnected without leaving`, // One instance stops before the other.
		start: func(a *application) { // The second instance restores the stores, and then follows them.
			configs := []string{"num.standby.replicas=1", "commit.interval.ms=1000"}
			startStreams(a, configs...)
			a.awaitLine(`counts: \d+ record`)
			startStreams(a, configs...)
			a.await("the second instance", func() bool {
				return slices.ContainsFunc(a.recent().Groups, func(g activity.Group) bool {
					return len(g.Members) == 2 && !g.IsRebalancing
				})
			})
		},
	},
	{
		name: "spring-retry-topics", needs: prereq.Product("spring"),
		topics: []string{"orders", "orders-retry-50000"}, inputs: []string{"orders"},
		readers: []string{"orders billing"},
		stalls:  []string{"orders-retry-50000 billing-retry-50000"},
		start: func(a *application) {
			// It has run before. Until a group's first commit, a record waits only until it is fetched.
			a.run("group reset billing-retry-50000 --create --topic orders-retry-50000 --to 0")
			classPath := a.compileJava(productPath("spring/jars/*"), "programs/Retrying.java")
			a.startProgram(javaCommand(classPath, "shop.Retrying", "--spring.kafka.bootstrap-servers="+a.Addr,
				"--spring.kafka.consumer.auto-offset-reset=earliest")...)
		},
	},
	{
		name: "flink", needs: prereq.Product("flink"),
		topics: []string{"in:3", "out:3"}, inputs: []string{"in"}, readers: []string{"in copiers"},
		start: func(a *application) {
			classPath := productPath("flink/classes") + ":" + productPath("flink/jars/*")
			a.startProgram(javaCommand(classPath, "shop.Copier", a.Addr)...)
		},
	},
	{
		name: "quarkus", needs: prereq.Product("quarkus"),
		topics: []string{"in:3", "out:3"}, inputs: []string{"in"}, readers: []string{"in copiers"},
		start: func(a *application) {
			a.startProgram(javaCommand(productPath("quarkus/quarkus-app/quarkus-run.jar"),
				"io.quarkus.bootstrap.runner.QuarkusEntryPoint")...)
		},
	},
	{
		name:   "aiokafka",
		topics: []string{"in:3", "out:3"}, inputs: []string{"in"}, readers: []string{"in copiers"},
		start: func(a *application) { a.startProgram(pythonCommand("../ecosystem/aiokafka/main.py", a.Addr)...) },
	},
	{
		name: "connect", needs: prereq.Product("connect"),
		topics: []string{"orders", "lines"}, inputs: []string{"orders"},
		readers: []string{"orders connect-sink"}, stalls: []string{"orders connect-sink"},
		finally: "lines: 2 records from connector-producer-source-0",
		start:   startConnect,
	},
}

var (
	streamsTopics  = []string{"orders:2", "customers:2", "prices", "counts"}
	streamsInputs  = []string{"orders", "customers", "prices"}
	streamsReaders = []string{"orders totals", "customers totals"}
)

func streams(guarantee, protocol string) correctApplication {
	return correctApplication{
		name:   "streams-" + guarantee + "-" + protocol,
		topics: streamsTopics, inputs: streamsInputs, readers: streamsReaders,
		start: func(a *application) { startStreams(a, "processing.guarantee="+guarantee, "group.protocol="+protocol) },
	}
}

func inRelease(c correctApplication) correctApplication {
	c.isInRelease = true
	return c
}

// checkPurgedTopic checks the line about the repartition topic, whose records Streams deletes when it has read them.
func checkPurgedTopic(a *application) {
	summary := a.run("trace --topic totals-KSTREAM-AGGREGATE-STATE-STORE-0000000010-repartition")
	assert.NotRegexp(a, "received nothing|Perhaps", summary)
}

func startStreams(a *application, configs ...string) {
	command := javaCommand(langsPath("java/jars/*"), "programs/Totals.java", "bootstrap.servers="+a.Addr,
		"state.dir="+a.TempDir())
	a.startProgram(append(command, configs...)...)
}

// startConnect runs the worker of docs/guides/streams-groups.md, with its source and its sink.
func startConnect(a *application) {
	addr := brokerproc.MustFreeAddr(a)
	worker := a.readFile("examples/connect/worker.properties") +
		"listeners=http://" + addr + "\nplugin.discovery=service_load\n"
	a.startProgram(javaCommand(productPath("connect/*"), "org.apache.kafka.connect.cli.ConnectDistributed",
		a.writeFile("worker.properties", worker))...)

	dir := a.TempDir()
	require.NoError(a, os.WriteFile(filepath.Join(dir, "in.txt"), []byte("tea\ncoffee\n"), 0o600))
	for name, config := range map[string]string{
		"source": `{"connector.class": "FileStreamSource", "file": "%s/in.txt", "topic": "lines"}`,
		"sink":   `{"connector.class": "FileStreamSink", "file": "%s/out.txt", "topics": "orders"}`,
	} {
		a.await("the connector "+name, func() bool {
			status := a.sendJSON(http.MethodPut, "http://"+addr+"/connectors/"+name+"/config", fmt.Sprintf(config, dir))
			return status == http.StatusCreated || status == http.StatusOK
		})
	}
}

// sendJSON returns the status of an HTTP request, or 0 if there is no response.
func (a *application) sendJSON(method, url, body string) int {
	req, err := http.NewRequestWithContext(a.Context(), method, url, strings.NewReader(body))
	require.NoError(a, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}
