package ecosystem

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// Debezium streams a PostgreSQL table to a topic through distributed Kafka Connect with
// exactly-once support.
func TestDebeziumDeliversExactlyOnceAcrossBrokerCrash(t *testing.T) {
	prereq.Need(t, prereq.Product("debezium"))
	s := newScenario(t)
	db := startPostgres(s)
	_, err := fmt.Fprintln(db.stdin, "create table orders (id int primary key);")
	require.NoError(t, err)

	restAddr, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	settings, err := os.ReadFile("connect/worker.properties")
	require.NoError(t, err)
	worker := filepath.Join(t.TempDir(), "worker.properties")
	require.NoError(t,
		os.WriteFile(worker, fmt.Appendf(settings, "bootstrap.servers=%s\nlisteners=http://%s\nplugin.path=%s\n",
			s.broker.Addr, restAddr, cachePath(t, "debezium")), 0o600))
	startProcess(t, "connect", javaCommand(
		t, "500m", "connect/*", "org.apache.kafka.connect.cli.ConnectDistributed", worker,
	)...)
	connector, err := os.ReadFile("debezium/connector.json")
	require.NoError(t, err)
	createConnector(s, restAddr, strings.Replace(string(connector), "PORT", db.port, 1))

	send := func(n int) error {
		_, err := fmt.Fprintf(db.stdin, "insert into orders values (%d);\n", n)
		return err
	}
	const topic = "shop.public.orders"
	total := s.runWithBrokerCrash(send, recordCounter(t, s.broker.Addr, topic))
	c := s.consumeAndVerify(s.broker.Addr, topic, total, insertedRowID)
	require.Zero(t, c.duplicates, "rows written twice")
	s.printResult(
		jarVersion(t, "debezium/connector", "debezium-connector-postgres"),
		"%d rows of PostgreSQL %s exactly once",
		total,
		db.version,
	)
}

// insertedRowID returns the row ID in a Debezium change event, or -1 if there is none.
func insertedRowID(r *kgo.Record) int {
	event := struct{ After struct{ ID int } }{}
	event.After.ID = -1
	if json.Unmarshal(r.Value, &event) != nil {
		return -1
	}
	return event.After.ID
}

// createConnector submits a connector config to the Connect REST API, retrying until the worker
// accepts it.
func createConnector(s *scenario, restAddr, config string) {
	s.waitFor("connector is created", func() bool {
		request, err := http.NewRequestWithContext(
			s.t.Context(), http.MethodPut, "http://"+restAddr+"/connectors/orders/config", strings.NewReader(config),
		)
		require.NoError(s.t, err)
		request.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(request)
		if err != nil {
			return false
		}
		defer resp.Body.Close() //nolint:errcheck // the body is only read
		text, err := io.ReadAll(resp.Body)
		require.NoError(s.t, err)
		if resp.StatusCode == http.StatusBadRequest {
			s.t.Errorf("Kafka Connect rejected the connector: %s", text)
		}
		return resp.StatusCode < http.StatusMultipleChoices
	})
}

// database is a psql session on a new PostgreSQL server. It executes the SQL written to stdin.
type database struct {
	*process
	port, version string
}

func startPostgres(s *scenario) database {
	t := s.t
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	require.NoError(t, err)
	require.NotEmpty(t, found, "PostgreSQL is not installed")
	bin := found[len(found)-1]
	addr, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	_, port, err := net.SplitHostPort(addr)
	require.NoError(t, err)
	dir, err := os.MkdirTemp("", "postgres") // the postgres user cannot access t.TempDir
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	var runAs []string // PostgreSQL does not run as root
	if os.Geteuid() == 0 {
		runAs = []string{
			"setpriv", "--reuid", "postgres", "--regid", "postgres", "--clear-groups", "--pdeathsig", "KILL",
		}
		out, err := exec.Command("chown", "postgres", dir).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	initdb := append(runAs[:len(runAs):len(runAs)], filepath.Join(bin, "initdb"), "-D", dir, "-U", "postgres",
		"--auth=trust")
	out, err := exec.Command(initdb[0], initdb[1:]...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	startProcess(t, "postgres", append(runAs, filepath.Join(bin, "postgres"), "-D", dir, "-k", dir, "-h", "127.0.0.1",
		"-p", port, "-c", "wal_level=logical")...)
	url := "postgres://postgres@" + addr + "/postgres"
	s.waitFor("PostgreSQL is ready", func() bool { return exec.Command("psql", "-qc", "select 1", url).Run() == nil })
	return database{
		process: startProcess(t, "psql", "psql", "-q", "-v", "ON_ERROR_STOP=1", url), port: port,
		version: commandVersion(t, `PostgreSQL\) (\S+)`, filepath.Join(bin, "postgres"), "--version"),
	}
}
