package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker/brokerregistry"
	"minikafka/controller/fsm"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
	"minikafka/lock"
)

// issuerTest issues fencing tokens and schema IDs on a broker that has the only replicas of their topics.
type issuerTest struct {
	*storageTest
	dir           string
	token, schema int64 // The latest that were issued.
}

// issue acquires a lock and registers a new schema, and requires a higher token and ID than all before.
func (s *issuerTest) issue() {
	s.t.Helper()
	seeds := kgo.SeedBrokers(s.Addrs()...)
	ctx, cancel := context.WithTimeout(s.t.Context(), testclient.Timeout)
	defer cancel()
	// The name differs, because a restored log can have a holder whose session has yet to expire.
	held, err := lock.Acquire(ctx, lock.Options{Name: fmt.Sprint("after-", s.token), ClientOptions: []kgo.Opt{seeds}})
	require.NoError(s.t, err)
	require.NoError(s.t, held.Release())
	require.Greater(s.t, held.Token(), s.token)
	s.token = held.Token()

	client := testclient.New(s.t, s.Node(1).Addr)
	body := fmt.Sprintf(`{"schemaType":"JSON","schema":"{\"title\":\"after %d\"}"}`, s.schema)
	var registered struct{ ID int64 }
	s.await(func(ctx context.Context, c *assert.CollectT) {
		url := fmt.Sprintf("http://registry/subjects/after-%d/versions", s.schema)
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
		require.NoError(c, err)
		resp, err := kclient.RegistryTransport{Client: client}.RoundTrip(req)
		require.NoError(c, err)
		defer func() { _ = resp.Body.Close() }()
		require.Equal(c, http.StatusOK, resp.StatusCode)
		require.NoError(c, json.NewDecoder(resp.Body).Decode(&registered))
	})
	require.Greater(s.t, registered.ID, s.schema)
	s.schema = registered.ID
}

// restartAfter applies a change to the stopped broker's disk, and then issues a token and an ID.
func (s *issuerTest) restartAfter(stop func(id int), change func()) {
	s.t.Helper()
	stop(1)
	change()
	s.StartNode(1)
	s.issue()
}

// eachLog calls f with the directory of each log that holds tokens, lock groups or schemas.
func (s *issuerTest) eachLog(f func(dir string)) {
	for _, topic := range []string{topics.Locks, topics.ConsumerOffsets, topics.Schemas} {
		f(filepath.Join(s.dir, topic+"-0"))
	}
}

func TestLossOfOnlyReplicaRepeatsNoFencingTokenOrSchemaID(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	for name, lose := range map[string]func(*issuerTest){
		"deleted directories": func(s *issuerTest) {
			s.restartAfter(s.StopNode, func() {
				s.eachLog(func(dir string) { require.NoError(s.t, os.RemoveAll(dir)) })
			})
		},
		"corrupt logs after a kill": func(s *issuerTest) {
			s.restartAfter(s.KillNode, func() {
				s.eachLog(func(dir string) {
					segments, err := filepath.Glob(filepath.Join(dir, "*.log"))
					require.NoError(s.t, err)
					corruptText(s.t, segments[len(segments)-1], "after-")
				})
			})
		},
		"restored backup": func(s *issuerTest) {
			backup := s.t.TempDir()
			s.restartAfter(s.StopNode, func() { require.NoError(s.t, os.CopyFS(backup, os.DirFS(s.dir))) })
			s.restartAfter(s.StopNode, func() {
				require.NoError(s.t, os.RemoveAll(s.dir))
				require.NoError(s.t, os.Rename(backup, s.dir))
			})
		},
		"replaced disk that returns": func(s *issuerTest) {
			s.restartAfter(s.StopNode, func() { require.NoError(s.t, os.Rename(s.dir, s.dir+".old")) })
			s.restartAfter(s.StopNode, func() {
				require.NoError(s.t, os.RemoveAll(s.dir))
				require.NoError(s.t, os.Rename(s.dir+".old", s.dir))
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			starter := testcluster.WithoutTasksOrFsync()
			starter.SchemaRegistry = brokerregistry.New
			c := starter.StartWithDedicatedController(t, 1,
				"offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1",
				"minikafka.schema.registry.listeners=127.0.0.1:0")
			s := &issuerTest{storageTest: &storageTest{Cluster: c, t: t}, dir: c.Node(1).Dir, token: -1}
			s.issue()
			s.issue()
			lose(s)
			s.issue()
			require.LessOrEqual(t, s.token, fsm.ClockFloor(time.Now())+1)
		})
	}
}

// The only disk also has the metadata, so the next run creates the lock topic again.
func TestSingleNodeWithNewDiskRepeatsNoFencingToken(t *testing.T) {
	t.Parallel()
	token := int64(-1)
	for range 2 {
		b := testcluster.WithoutTasksOrFsync().Start(t)
		seeds := kgo.SeedBrokers(b.Addr)
		held, err := lock.Acquire(t.Context(), lock.Options{Name: "job", ClientOptions: []kgo.Opt{seeds}})
		require.NoError(t, err)
		require.NoError(t, held.Release())
		require.Greater(t, held.Token(), token)
		token = held.Token()
	}
}
