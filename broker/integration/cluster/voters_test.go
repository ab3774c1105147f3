package cluster

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/protocol"
)

// directoryID returns the directory.id of a node's metadata log directory.
func directoryID(t *testing.T, dir string) (id [16]byte) {
	t.Helper()
	meta, err := os.ReadFile(filepath.Join(dir, "meta.properties"))
	require.NoError(t, err)
	_, rest, _ := strings.Cut(string(meta), "directory.id=")
	text, _, _ := strings.Cut(rest, "\n")
	raw, err := base64.RawURLEncoding.DecodeString(strings.TrimSpace(text))
	require.NoError(t, err)
	return [16]byte(raw)
}

// addVoter sends AddRaftVoter for controller id through broker via.
func addVoter(t *testing.T, c *testcluster.Cluster, via, id int, opts ...kgo.Opt) {
	t.Helper()
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID, req.TimeoutMillis = int32(id), directoryID(t, c.Node(id).Dir),
		int32(testclient.Timeout.Milliseconds())
	for _, e := range c.Node(id).ControllerEndpoints() {
		req.Listeners = append(req.Listeners, kmsg.AddRaftVoterRequestListener{
			Name: "CONTROLLER",
			Host: e.Host,
			Port: e.Port,
		})
	}
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Node(via).Addr))...)
	require.NoError(t, err)
	defer client.Close()
	// On a loaded machine the controller may time out waiting for the new voter.
	for start := time.Now(); ; {
		resp, err := req.RequestWith(t.Context(), client)
		require.NoError(t, err)
		if resp.ErrorCode != kerr.RequestTimedOut.Code || time.Since(start) > testclient.Timeout {
			require.Zero(t, resp.ErrorCode, "%v", resp.ErrorMessage)
			return
		}
	}
}

func removeVoter(t *testing.T, c *testcluster.Cluster, via, id int, directory [16]byte) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(via).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = int32(id), directory
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, resp.ErrorCode, "%v", resp.ErrorMessage)
}

// quorumMembers returns the voters and observers that DescribeQuorum reports through broker via.
func quorumMembers(t *testing.T, c *testcluster.Cluster, via int) (voters, observers []int32) {
	t.Helper()
	awaitActiveController(t, c, via)
	q := quorumState(t, c, via)
	if q == nil {
		return nil, nil
	}
	for _, v := range q.CurrentVoters {
		voters = append(voters, v.ReplicaID)
	}
	for _, v := range q.Observers {
		observers = append(observers, v.ReplicaID)
	}
	return voters, observers
}

func TestQuorumGrowsToThreeVotersAndShrinks(t *testing.T) {
	t.Parallel()
	c := starter().StartDynamicQuorum(t, 3)
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", nil, []int32{1})
	testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), "a", "0")
	for id := 2; id <= 3; id++ {
		c.StartNode(id)
		voters, observers := quorumMembers(t, c, 1)
		require.Len(t, voters, id-1)
		require.Equal(t, []int32{int32(id)}, observers)
		versions := kversion.Stable()
		versions.SetMaxKeyVersion(int16(kmsg.AddRaftVoter), int16(id-2))
		addVoter(t, c, id, id, kgo.MaxVersions(versions))
	}
	voters, observers := quorumMembers(t, c, 1)
	require.Equal(t, []int32{1, 2, 3}, voters)
	require.Empty(t, observers)

	c.KillNode(1) // The remaining voters have the metadata and stay available.
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "b", nil, []int32{2, 3})
	testclient.AwaitPartition(t, c, 3, "a", "topic exists", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Partition == 0
	})
	c.StartNode(1)
	require.Equal(t, []string{"0"}, testclient.ConsumeValues(t, c, "a", 1))

	for range 2 { // Remove the active controller each time.
		leader := 0
		require.Eventually(t, func() bool { // A removed voter may briefly remain active.
			voters, _ := quorumMembers(t, c, 1)
			leader, _ = awaitActiveController(t, c, 1)
			return slices.Contains(voters, int32(leader))
		}, testclient.Timeout, time.Millisecond)
		removeVoter(t, c, leader, leader, directoryID(t, c.Node(leader).Dir))
	}
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "c", nil, []int32{1, 2, 3})
	voters, observers = quorumMembers(t, c, 1)
	require.Len(t, voters, 1)
	require.Len(t, observers, 2)
	c.StopAll()
	c.StartNodes(1, 2, 3)
	require.Equal(t, []string{"0"}, testclient.ConsumeValues(t, c, "a", 1))
}

func TestRemoveVoterTransfersLeadershipFirst(t *testing.T) {
	t.Parallel()
	c := starter().StartDynamicQuorum(t, 2)
	c.StartNode(2)
	addVoter(t, c, 1, 2)

	c.PartitionNetwork(1, 2) // The active controller can no longer replicate.
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(1).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = 1, directoryID(t, c.Node(1).Dir)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err = req.RequestWith(ctx, client)
	require.Error(t, err)
	c.KillNode(1)
	c.KillNode(2)
	c.HealNetwork()
	c.StartNodes(1, 2)
	leader, _ := awaitActiveController(t, c, 1)
	require.Contains(t, []int{1, 2}, leader, "the quorum is still available")

	next := 3 - leader
	removeVoter(t, c, next, leader, directoryID(t, c.Node(leader).Dir))
	voters, _ := quorumMembers(t, c, next)
	require.Equal(t, []int32{int32(next)}, voters)
}

func TestRemoveVoterRejectedIfMajorityWouldBeLost(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	leader, other := awaitActiveController(t, c, 1)
	dead := 6 - leader - other
	directory := directoryID(t, c.Node(dead).Dir)
	c.KillNode(dead)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(leader).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = int32(other), directoryID(t, c.Node(other).Dir)
	ctx, cancel := context.WithTimeout(t.Context(), testclient.Timeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, client)
	require.NoError(t, err)
	require.Equal(t, kerr.InvalidRequest.Code, resp.ErrorCode)
	require.Contains(t, *resp.ErrorMessage, fmt.Sprintf("Start or remove [%d] first", dead))
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", nil, []int32{int32(other)})
	removeVoter(t, c, leader, dead, directory)
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "b", nil, []int32{int32(other)})
}

func TestControllerTakeoverRejectedWhilePredecessorRuns(t *testing.T) {
	t.Parallel()
	c := starter().StartDynamicQuorum(t, 1)
	copied := t.TempDir() // The copy is not locked.
	meta, err := os.ReadFile(filepath.Join(c.Node(1).Dir, "meta.properties"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(copied, "meta.properties"), meta, 0o600))
	require.NoError(t, os.CopyFS(
		filepath.Join(copied, "__cluster_metadata-0"), os.DirFS(filepath.Join(c.Node(1).Dir, "__cluster_metadata-0")),
	))
	next := config.New(map[string]string{
		"process.roles": "controller", "node.id": "2", "log.dirs": t.TempDir(), "controller.listener.names": "CONTROLLER",
		"listeners": "CONTROLLER://127.0.0.1:0", "controller.quorum.bootstrap.servers": "127.0.0.1:1",
	})
	format := func() error {
		return broker.Format(t.Context(), broker.Options{
			Config:       next,
			Predecessors: []string{copied},
			Logger:       slog.New(slog.DiscardHandler),
		})
	}
	require.ErrorContains(t, format(), "a process is listening at "+c.Node(1).ControllerEndpoints()[0].Address())
	c.KillNode(1)
	require.NoError(t, format())
}

func TestAutoJoinAddsAndUpdatesVoters(t *testing.T) {
	t.Parallel()
	c := starter().StartDynamicQuorum(t, 3, "controller.quorum.auto.join.enable=true")
	c.StartNode(2)
	c.StartNode(3)
	await := func(description string, condition func(*kmsg.DescribeQuorumResponse) bool) {
		t.Helper()
		require.Eventually(t, func() bool {
			resp := describeQuorum(t, c, 1)
			return resp != nil && condition(resp)
		}, testclient.Timeout, 10*time.Millisecond, description)
	}
	await("all controllers become voters", func(resp *kmsg.DescribeQuorumResponse) bool {
		return len(resp.Topics[0].Partitions[0].CurrentVoters) == 3
	})

	dir := c.Node(3).Dir
	c.KillNode(3)
	require.NoError(t, os.RemoveAll(dir))
	c.StartNode(3)
	disk := directoryID(t, dir)
	await("the new directory becomes a voter", func(resp *kmsg.DescribeQuorumResponse) bool {
		voters := resp.Topics[0].Partitions[0].CurrentVoters
		return len(voters) == 3 && voters[2].ReplicaDirectoryID == disk
	})

	c.StopNode(2)
	c.ChangeControllerAddress(2)
	port := c.StartNode(2).ControllerEndpoints()[0].Port
	await("the voter's address is updated", func(resp *kmsg.DescribeQuorumResponse) bool {
		return resp.Nodes[1].Listeners[0].Port == port
	})
}

func TestUnregisterControllerRemovesKafkaRegistration(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(
		filepath.Join(dir, "__cluster_metadata-0"), os.DirFS("../../../controller/testdata/kafka-4.4.0/standalone"),
	))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "meta.properties"),
		[]byte("version=1\ncluster.id=AAAAAAAAQACEAAAAAAAAAA\nnode.id=1\ndirectory.id=vhM0yFdtRl2T34Oie8FhQw\n"),
		0o600))
	appendMetadataRecord(t, filepath.Join(dir, "__cluster_metadata-0", "00000000000000000000.log"),
		&metadata.RegisterControllerRecord{ControllerID: 2})
	client, err := kgo.NewClient(kgo.SeedBrokers(starter().StartIn(t, dir).Addr))
	require.NoError(t, err)
	defer client.Close()
	unregister := func(id int32) int16 {
		resp, err := (&kmsg.UnregisterControllerRequest{ControllerID: id}).RequestWith(t.Context(), client)
		require.NoError(t, err)
		return resp.ErrorCode
	}
	require.Equal(t, kerr.InvalidRequest.Code, unregister(1), "the active controller must stay registered")
	require.Zero(t, unregister(2))
	require.Equal(t, kerr.ControllerIDNotRegistered.Code, unregister(2))
}

// appendMetadataRecord appends a record to a metadata log segment, in the epoch of its last batch.
func appendMetadataRecord(t *testing.T, segment string, record metadata.Record) {
	data, err := os.ReadFile(segment)
	require.NoError(t, err)
	var last protocol.Batch
	for rest := data; len(rest) > 0; {
		last, rest, err = protocol.NextBatch(rest)
		require.NoError(t, err)
	}
	options := protocol.NoProducer()
	options.BaseOffset = last.NextOffset()
	options.LeaderEpoch = last.LeaderEpoch()
	var b protocol.Builder
	b.Reset(options)
	b.Append(last.MaxTimestamp(), nil, metadata.AppendRecord(nil, record, 0), nil)
	data, err = b.AppendTo(data)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(segment, data, 0o600))
}

// One of four voters is down. Either of two live voters may be removed, but not both.
func TestConcurrentRemoveVoterPreservesMajority(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 4)
	leader, _ := awaitActiveController(t, c, 1)
	others := slices.DeleteFunc([]int{1, 2, 3, 4}, func(id int) bool { return id == leader })
	c.KillNode(others[2])
	ctx, cancel := context.WithTimeout(t.Context(), testclient.Timeout)
	defer cancel()
	outcomes := make(chan error, 2)
	for _, id := range others[:2] {
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(leader).Addr))
		require.NoError(t, err)
		t.Cleanup(client.Close)
		req := kmsg.NewPtrRemoveRaftVoterRequest()
		req.VoterID, req.VoterDirectoryID = int32(id), directoryID(t, c.Node(id).Dir)
		go func() {
			resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
			if err == nil {
				err = kerr.ErrorForCode(resp.ErrorCode)
			}
			outcomes <- err
		}()
	}
	require.ElementsMatch(t, []error{nil, kerr.InvalidRequest}, []error{<-outcomes, <-outcomes})
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", nil, []int32{int32(leader)})
}

// An election appends to the log before any new address has been recorded.
func TestQuorumElectsLeaderAfterAllAddressesChange(t *testing.T) {
	t.Parallel()
	c := starter().StartDynamicQuorum(t, 2)
	c.StartNode(2)
	addVoter(t, c, 1, 2)
	c.StopAll()
	c.ChangeControllerAddress(1)
	c.ChangeControllerAddress(2)
	c.StartNodes(1, 2)
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", nil, []int32{1, 2})
}

// While a voter is being removed, its node ID becomes available to AddRaftVoter. The new voter must
// still be reachable and caught up.
func TestAddVoterDuringRemovalRequiresCaughtUpReplica(t *testing.T) {
	t.Parallel()
	c := starter().StartDynamicQuorum(t, 2)
	c.StartNode(2)
	addVoter(t, c, 1, 2)
	ctx, cancel := context.WithTimeout(t.Context(), testclient.Timeout)
	defer cancel()
	outcomes := make(chan error, 8)
	for range cap(outcomes) {
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(1).ControllerEndpoints()[0].Address()))
		require.NoError(t, err)
		t.Cleanup(client.Close)
		req := kmsg.NewPtrAddRaftVoterRequest()
		req.VoterID, req.VoterDirectoryID, req.TimeoutMillis = 2, [16]byte{1, 2, 3}, 5000
		req.Listeners = []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: "127.0.0.1", Port: 1}}
		go func() {
			for {
				resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
				if err != nil || resp.ErrorCode != kerr.DuplicateVoter.Code {
					outcomes <- err
					return
				}
			}
		}()
	}
	removeVoter(t, c, 1, 2, directoryID(t, c.Node(2).Dir))
	for range cap(outcomes) {
		require.NoError(t, <-outcomes)
	}
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", nil, []int32{1})
}

// The other voters would also elect a leader once the port is closed, but the old leader learns the
// new epoch only if it transfers leadership.
func TestActiveControllerTransfersLeadershipOnShutdown(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	// The transfer times out after a second, which can happen on a loaded machine.
	for try := 0; ; try++ {
		require.Less(t, try, 3, "the controller stopped without transferring leadership")
		leader, _ := awaitActiveController(t, c, 1)
		file := filepath.Join(c.Node(leader).Dir, "__cluster_metadata-0", "quorum-state")
		c.StopNode(leader)
		state, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Contains(t, string(state), `"leaderId":`)
		if !strings.Contains(string(state), fmt.Sprintf(`"leaderId":%d,`, leader)) {
			return
		}
		c.StartNode(leader)
	}
}
