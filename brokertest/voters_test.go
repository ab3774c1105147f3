package brokertest_test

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
	"minikafka/brokertest"
	"minikafka/config"
)

// directoryOf is the directory.id of a node's metadata log.
func directoryOf(t *testing.T, dir string) (id [16]byte) {
	t.Helper()
	meta, err := os.ReadFile(filepath.Join(dir, "meta.properties"))
	require.NoError(t, err)
	_, rest, _ := strings.Cut(string(meta), "directory.id=")
	text, _, _ := strings.Cut(rest, "\n")
	raw, err := base64.RawURLEncoding.DecodeString(strings.TrimSpace(text))
	require.NoError(t, err)
	return [16]byte(raw)
}

// addVoter asks the broker of a node to make a controller a voter.
func addVoter(t *testing.T, c *brokertest.Cluster, at, id int, opts ...kgo.Opt) {
	t.Helper()
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID, req.TimeoutMillis = int32(id), directoryOf(t, c.Node(id).Dir), int32(patience.Milliseconds())
	for _, e := range c.Node(id).ControllerEndpoints() {
		req.Listeners = append(req.Listeners, kmsg.AddRaftVoterRequestListener{Name: "CONTROLLER", Host: e.Host, Port: e.Port})
	}
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Node(at).Addr))...)
	require.NoError(t, err)
	defer client.Close()
	for began := time.Now(); ; { // a busy machine may need longer than a controller waits for another
		resp, err := req.RequestWith(t.Context(), client)
		require.NoError(t, err)
		if resp.ErrorCode != kerr.RequestTimedOut.Code || time.Since(began) > patience {
			require.Zero(t, resp.ErrorCode, "%v", resp.ErrorMessage)
			return
		}
	}
}

func removeVoter(t *testing.T, c *brokertest.Cluster, at, id int, directory [16]byte) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(at).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = int32(id), directory
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, resp.ErrorCode, "%v", resp.ErrorMessage)
}

// votersAt are the controllers that vote, and those that only follow, as a broker is told.
func votersAt(t *testing.T, c *brokertest.Cluster, at int) (voters, observers []int32) {
	t.Helper()
	active(t, c, at)
	q := quorumOf(t, c, at)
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

func TestOneControllerGrowsToThreeAndShrinks(t *testing.T) {
	c := brokertest.Growing(t, 3)
	create(t, clientOf(t, c), "a", nil, []int32{1})
	write(t, clientOf(t, c), "a", "0")
	for id := 2; id <= 3; id++ {
		c.StartNode(id)
		voters, observers := votersAt(t, c, 1)
		require.Len(t, voters, id-1)
		require.Equal(t, []int32{int32(id)}, observers)
		versions := kversion.Stable()
		versions.SetMaxKeyVersion(int16(kmsg.AddRaftVoter), int16(id-2))
		addVoter(t, c, id, id, kgo.MaxVersions(versions))
	}
	voters, observers := votersAt(t, c, 1)
	require.Equal(t, []int32{1, 2, 3}, voters)
	require.Empty(t, observers)

	c.KillNode(1) // the others go on, and have what it had
	create(t, clientOf(t, c), "b", nil, []int32{2, 3})
	awaitPartition(t, c, 3, "a", "there", func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == 0 })
	c.StartNode(1)
	require.Equal(t, []string{"0"}, read(t, c, "a", 1))

	for range 2 { // the active one goes each time
		leader := 0
		require.Eventually(t, func() bool { // who was just removed may be active for a moment
			voters, _ := votersAt(t, c, 1)
			leader, _ = active(t, c, 1)
			return slices.Contains(voters, int32(leader))
		}, patience, time.Millisecond)
		removeVoter(t, c, leader, leader, directoryOf(t, c.Node(leader).Dir))
	}
	create(t, clientOf(t, c), "c", nil, []int32{1, 2, 3})
	voters, observers = votersAt(t, c, 1)
	require.Len(t, voters, 1)
	require.Len(t, observers, 2)
	c.StopNodes()
	c.StartNodes(1, 2, 3)
	require.Equal(t, []string{"0"}, read(t, c, "a", 1))
}

func TestActiveControllerIsRemovedByTheNextOne(t *testing.T) {
	c := brokertest.Growing(t, 2)
	c.StartNode(2)
	addVoter(t, c, 1, 2)

	c.Partition(1, 2) // nobody hears of what the active one writes now
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(1).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = 1, directoryOf(t, c.Node(1).Dir)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err = req.RequestWith(ctx, client)
	require.Error(t, err)
	c.KillNode(1)
	c.KillNode(2)
	c.Heal()
	c.StartNodes(1, 2)
	leader, _ := active(t, c, 1)
	require.Contains(t, []int{1, 2}, leader, "they still have a quorum")

	next := 3 - leader
	removeVoter(t, c, next, leader, directoryOf(t, c.Node(leader).Dir))
	voters, _ := votersAt(t, c, next)
	require.Equal(t, []int32{int32(next)}, voters)
}

func TestVoterStaysWhereTheOthersAreTooFewWithoutIt(t *testing.T) {
	c := brokertest.Quorum(t, 3)
	leader, other := active(t, c, 1)
	dead := 6 - leader - other
	directory := directoryOf(t, c.Node(dead).Dir)
	c.KillNode(dead)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(leader).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = int32(other), directoryOf(t, c.Node(other).Dir)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	resp, err := req.RequestWith(ctx, client)
	require.NoError(t, err)
	require.Equal(t, kerr.InvalidRequest.Code, resp.ErrorCode)
	require.Contains(t, *resp.ErrorMessage, fmt.Sprintf("Start [%d], or remove them first", dead))
	create(t, clientOf(t, c), "a", nil, []int32{int32(other)})
	removeVoter(t, c, leader, dead, directory)
	create(t, clientOf(t, c), "b", nil, []int32{int32(other)})
}

func TestNobodyTakesThePlaceOfAControllerThatRuns(t *testing.T) {
	c := brokertest.Growing(t, 1)
	copied := t.TempDir() // it has no lock
	meta, err := os.ReadFile(filepath.Join(c.Node(1).Dir, "meta.properties"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(copied, "meta.properties"), meta, 0o600))
	require.NoError(t, os.CopyFS(filepath.Join(copied, "__cluster_metadata-0"), os.DirFS(filepath.Join(c.Node(1).Dir, "__cluster_metadata-0"))))
	next := config.New(map[string]string{
		"process.roles": "controller", "node.id": "2", "log.dirs": t.TempDir(), "controller.listener.names": "CONTROLLER",
		"listeners": "CONTROLLER://127.0.0.1:0", "controller.quorum.bootstrap.servers": "127.0.0.1:1",
	})
	format := func() error {
		return broker.Format(t.Context(), broker.Options{Config: next, Predecessors: []string{copied}, Logger: slog.New(slog.DiscardHandler)})
	}
	require.ErrorContains(t, format(), "somebody listens at "+c.Node(1).ControllerEndpoints()[0].Address())
	c.KillNode(1)
	require.NoError(t, format())
}

func TestControllerWithANewDiskFollowsUntilItIsMadeAVoterAgain(t *testing.T) {
	c := brokertest.Quorum(t, 3)
	dir := c.Node(2).Dir
	lost := directoryOf(t, dir)
	c.KillNode(2)
	require.NoError(t, os.RemoveAll(dir))
	c.StartNode(2)
	voters, observers := votersAt(t, c, 1)
	require.Equal(t, []int32{1, 2, 3}, voters)
	require.Equal(t, []int32{2}, observers, "what the old disk had promised, the new one does not know")
	removeVoter(t, c, 1, 2, lost)
	addVoter(t, c, 1, 2)
	c.KillNode(3)
	create(t, clientOf(t, c), "a", nil, []int32{1, 2})
}

func TestControllerFindsItsPlaceByItself(t *testing.T) {
	c := brokertest.Growing(t, 3, "controller.quorum.auto.join.enable=true")
	c.StartNode(2)
	c.StartNode(3)
	await := func(what string, right func(*kmsg.DescribeQuorumResponse) bool) {
		t.Helper()
		require.Eventually(t, func() bool {
			resp := quorumAnswer(t, c, 1)
			return resp != nil && right(resp)
		}, patience, 10*time.Millisecond, what)
	}
	await("all vote", func(resp *kmsg.DescribeQuorumResponse) bool {
		return len(resp.Topics[0].Partitions[0].CurrentVoters) == 3
	})

	dir := c.Node(3).Dir
	c.KillNode(3)
	require.NoError(t, os.RemoveAll(dir))
	c.StartNode(3)
	disk := directoryOf(t, dir)
	await("its new disk votes", func(resp *kmsg.DescribeQuorumResponse) bool {
		voters := resp.Topics[0].Partitions[0].CurrentVoters
		return len(voters) == 3 && voters[2].ReplicaDirectoryID == disk
	})

	c.StopNode(2)
	c.MoveController(2)
	port := c.StartNode(2).ControllerEndpoints()[0].Port
	await("its new address is known", func(resp *kmsg.DescribeQuorumResponse) bool { return resp.Nodes[1].Listeners[0].Port == port })
}

func TestControllerOfApacheKafkaIsForgotten(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(dir, "__cluster_metadata-0"), os.DirFS("../controller/testdata/kafka-4.4.0/standalone")))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "meta.properties"),
		[]byte("version=1\ncluster.id=AAAAAAAAQACEAAAAAAAAAA\nnode.id=1\ndirectory.id=vhM0yFdtRl2T34Oie8FhQw\n"), 0o600))
	client, err := kgo.NewClient(kgo.SeedBrokers(brokertest.StartIn(t, dir).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrUnregisterControllerRequest()
	req.ControllerID = 1
	for _, want := range []int16{0, kerr.ControllerIDNotRegistered.Code} {
		resp, err := req.RequestWith(t.Context(), client)
		require.NoError(t, err)
		require.Equal(t, want, resp.ErrorCode)
	}
}

// Of four voters one is dead. Either of two others may go, but not both.
func TestOneOfTwoVotersStaysThatAreRemovedAtOnce(t *testing.T) {
	c := brokertest.Quorum(t, 4)
	leader, _ := active(t, c, 1)
	others := slices.DeleteFunc([]int{1, 2, 3, 4}, func(id int) bool { return id == leader })
	c.KillNode(others[2])
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	outcomes := make(chan error, 2)
	for _, id := range others[:2] {
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(leader).Addr))
		require.NoError(t, err)
		t.Cleanup(client.Close)
		req := kmsg.NewPtrRemoveRaftVoterRequest()
		req.VoterID, req.VoterDirectoryID = int32(id), directoryOf(t, c.Node(id).Dir)
		go func() {
			resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
			if err == nil {
				err = kerr.ErrorForCode(resp.ErrorCode)
			}
			outcomes <- err
		}()
	}
	require.ElementsMatch(t, []error{nil, kerr.InvalidRequest}, []error{<-outcomes, <-outcomes})
	create(t, clientOf(t, c), "a", nil, []int32{int32(leader)})
}

// An election writes to the log, and names nobody's new address yet.
func TestVotersThatHaveAllMovedElectOneOfThem(t *testing.T) {
	c := brokertest.Growing(t, 2)
	c.StartNode(2)
	addVoter(t, c, 1, 2)
	c.StopNodes()
	c.MoveController(1)
	c.MoveController(2)
	c.StartNodes(1, 2)
	create(t, clientOf(t, c), "a", nil, []int32{1, 2})
}

// While a voter is being removed, its node id is free for the next change. Who takes it has to be there, like any other.
func TestNobodyTakesThePlaceOfAVoterWithoutTheLog(t *testing.T) {
	c := brokertest.Growing(t, 2)
	c.StartNode(2)
	addVoter(t, c, 1, 2)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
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
	removeVoter(t, c, 1, 2, directoryOf(t, c.Node(2).Dir))
	for range cap(outcomes) {
		require.NoError(t, <-outcomes)
	}
	create(t, clientOf(t, c), "a", nil, []int32{1})
}

// The others would elect one without it, too, when its port refuses. But only who hands over learns of the next epoch.
func TestActiveControllerHandsOverBeforeItStops(t *testing.T) {
	c := brokertest.Quorum(t, 3)
	for try := 0; ; try++ { // it waits a second, which a busy machine may need for less
		require.Less(t, try, 3, "it was active until its end")
		leader, _ := active(t, c, 1)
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
