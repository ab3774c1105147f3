package replication

import (
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/clock"
	"minikafka/internal/vfs"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
)

// stallingDisk holds up what touches the files of one directory, from stall on until the function that it returns is called.
type stallingDisk struct {
	vfs.FS
	mu     sync.Mutex
	gate   chan struct{} // nil: the disk works
	part   string
	waited chan struct{} // a token for each operation that had to wait
}

func newStallingNode(t *testing.T) (*node, *stallingDisk) {
	t.Helper()
	d := &stallingDisk{waited: make(chan struct{}, 1000)}
	n := newNodeOn(t, func(mem *vfs.Mem) vfs.FS {
		d.FS = mem
		return d
	})
	t.Cleanup(n.Close)
	n.firstApply()
	return n, d
}

func (d *stallingDisk) stall(t *testing.T, part string) (end func()) {
	t.Helper()
	gate := make(chan struct{})
	d.set(gate, part)
	end = sync.OnceFunc(func() {
		d.set(nil, "")
		close(gate)
	})
	t.Cleanup(end)
	return end
}

func (d *stallingDisk) set(gate chan struct{}, part string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gate, d.part = gate, part
}

func (d *stallingDisk) wait(name string) {
	d.mu.Lock()
	gate := d.gate
	if !strings.Contains(name, d.part) {
		gate = nil
	}
	d.mu.Unlock()
	if gate != nil {
		d.waited <- struct{}{}
		<-gate
	}
}

func (d *stallingDisk) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	d.wait(name)
	f, err := d.FS.OpenFile(name, flag, perm)
	return stallingFile{f, d}, err
}

func (d *stallingDisk) ReadDir(name string) ([]fs.DirEntry, error) {
	d.wait(name)
	return d.FS.ReadDir(name)
}

func (d *stallingDisk) Rename(from, to string) error {
	d.wait(from)
	return d.FS.Rename(from, to)
}

type stallingFile struct {
	vfs.File
	disk *stallingDisk
}

func (f stallingFile) WriteAt(b []byte, off int64) (int, error) {
	f.disk.wait(f.Name())
	return f.File.WriteAt(b, off)
}

// within fails when f takes as long as only a stalled disk does.
func within(t *testing.T, what string, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(20 * time.Second):
		t.Fatalf("%s waits for the disk", what)
	}
}

func produceInBackground(t *testing.T, p *Partition, acks int16) chan error {
	t.Helper()
	r := AppendRequest{Batch: testBatch(t, 1), Acks: acks, ProduceVersion: 9}
	done := make(chan error, 1)
	go func() {
		_, err := p.Append(r)
		done <- err
	}()
	return done
}

func leaderIs(partition, leader int32) metadata.Record {
	return &metadata.PartitionChangeRecord{TopicID: metadata.UUID{7}, PartitionID: partition, Leader: &leader}
}

// TestAStalledAppendHoldsUpNoMetadata: whatever the metadata says of a partition is true at once, though its disk stands
// still, and so is what it says of all others.
func TestAStalledAppendHoldsUpNoMetadata(t *testing.T) {
	n, disk := newStallingNode(t)
	n.apply(topicRecords("t", 7, 2, 1)...)
	p := n.Partition("t", 0)
	mustAppend(t, p, 1)
	end := disk.stall(t, "t-0")
	stalled := produceInBackground(t, p, 1)
	<-disk.waited

	within(t, "a new topic", func() {
		n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{7}, Directories: []metadata.UUID{{9}}})
		n.apply(topicRecords("u", 8, 1, 1)...)
		mustAppend(t, n.Partition("u", 0), 1)
	})
	within(t, "a config", func() {
		n.apply(&metadata.ConfigRecord{ResourceType: metadata.ResourceTopic, ResourceName: "t", Name: "retention.ms", Value: ptr("1000000")})
	})
	within(t, "a new leader epoch", func() { n.apply(leaderIs(0, 1)) })
	_, epoch, leads := p.Leader()
	require.EqualValues(t, 1, epoch)
	require.True(t, leads)
	read, err := p.Read(ReadRequest{MaxBytes: 1 << 20, CurrentLeaderEpoch: 1, LastFetchedEpoch: -1})
	require.NoError(t, err, "what is there can be read")
	read.Records.Release()
	within(t, "another leader", func() { n.apply(leaderIs(0, 2)) })
	require.ErrorIs(t, p.CheckEpoch(2), ErrNotLeader)

	end()
	require.ErrorIs(t, <-stalled, ErrNotLeader, "another leads by now: the record will go")
}

// TestATermBeginsBehindTheAppendsOfTheOneBefore: a record that was under way belongs to the old epoch, and counts.
func TestATermBeginsBehindTheAppendsOfTheOneBefore(t *testing.T) {
	n := newNode(t)
	n.apply(topicRecords("t", 7, 1, 1)...)
	p := n.Partition("t", 0)
	mustAppend(t, p, 1)
	p.disk.RLock() // as an append does
	n.apply(leaderIs(0, 1))
	time.Sleep(30 * time.Millisecond) // too short a time only hides an error
	require.False(t, p.Settled())
	_, err := p.log.Append(testBatch(t, 1), 0, logstore.OriginClient, -1)
	require.NoError(t, err)
	p.disk.RUnlock()
	mustAppend(t, p, 1)
	require.Equal(t, []int32{0, 0, 1}, []int32{p.log.EpochAt(0), p.log.EpochAt(1), p.log.EpochAt(2)})
	_, highWatermark, _, logEnd := p.Offsets()
	require.Equal(t, []int64{3, 3}, []int64{highWatermark, logEnd})
}

// TestNoFollowerWritesBesideItsAppendsAsLeader: an append that was admitted in time may reach the log late.
func TestNoFollowerWritesBesideItsAppendsAsLeader(t *testing.T) {
	next := protocol.Batch(testBatch(t, 1))
	next.SetBaseOffset(1)
	next.SetLeaderEpoch(1)
	for what, write := range map[string]func(*Partition) error{
		"replicate": func(p *Partition) error { return p.replicate(p.position(1), next, 0, 0) },
		"truncate":  func(p *Partition) error { return p.truncate(p.position(1), 0, false) },
	} {
		n := newNode(t)
		n.apply(topicRecords("t", 7, 1, 1)...)
		p := n.Partition("t", 0)
		mustAppend(t, p, 1)
		p.disk.RLock() // as the append does
		n.apply(leaderIs(0, 2))
		written := make(chan error, 1)
		go func() { written <- write(p) }()
		select {
		case err := <-written:
			t.Fatalf("%s did not wait: %v", what, err)
		case <-time.After(30 * time.Millisecond): // too short a time only hides an error
		}
		p.disk.RUnlock()
		require.NoError(t, <-written, what)
	}
}

// TestALogThatOpensSlowlyHoldsUpNoMetadata: after a kill a log may have to be read to its end first.
func TestALogThatOpensSlowlyHoldsUpNoMetadata(t *testing.T) {
	n, disk := newStallingNode(t)
	n.apply(topicRecords("t", 7, 2, 1)...)
	mustAppend(t, n.Partition("t", 0), 2)
	require.NoError(t, n.store.Close(1))
	n.startLazily(disk, "/d")
	t.Cleanup(n.Close)
	n.firstApply()
	end := disk.stall(t, "t-0")
	opened := make(chan *Partition, 1)
	go func() { opened <- n.Partition("t", 0) }()
	<-disk.waited
	within(t, "a new leader epoch", func() { n.apply(leaderIs(0, 1)) })
	within(t, "a config", func() {
		n.apply(&metadata.ConfigRecord{ResourceType: metadata.ResourceTopic, ResourceName: "t", Name: "max.message.bytes", Value: ptr("7777")})
	})
	within(t, "a new topic", func() { n.apply(topicRecords("u", 8, 1, 1)...) })
	end()
	p := <-opened
	_, epoch, _ := p.Leader()
	require.EqualValues(t, 1, epoch, "what the metadata said meanwhile is in force")
	require.EqualValues(t, 7777, p.MaxMessageBytes())
	require.EqualValues(t, 2, mustAppend(t, p, 1).FirstOffset)
}

// TestADeletedTopicOnAStalledDiskHoldsUpNoMetadata: its name can be used again, and the new log begins when the old one is gone.
func TestADeletedTopicOnAStalledDiskHoldsUpNoMetadata(t *testing.T) {
	n, disk := newStallingNode(t)
	n.apply(topicRecords("t", 7, 1, 1)...)
	old := n.Partition("t", 0)
	mustAppend(t, old, 2)
	end := disk.stall(t, "t-0")
	stalled := produceInBackground(t, old, 1)
	<-disk.waited
	within(t, "a deletion", func() { n.apply(&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}}) })
	within(t, "a new topic of that name", func() { n.apply(topicRecords("t", 8, 1, 1)...) })
	first := make(chan AppendResult, 1)
	go func() { first <- mustAppend(t, n.Partition("t", 0), 1) }()
	end()
	require.ErrorIs(t, <-stalled, ErrUnknownPartition)
	require.Zero(t, (<-first).FirstOffset)
	require.Empty(t, n.directories("t-0-stray"))
	require.Equal(t, metadata.UUID{8}, metadata.UUID(n.Partition("t", 0).Log().TopicID()))
}

// topicOfAnother is a topic that broker 2 leads.
func topicOfAnother(name string, id byte, partitions int) []metadata.Record {
	records := topicRecords(name, id, partitions, 2)
	for _, r := range records[1:] {
		p := r.(*metadata.PartitionRecord)
		p.Replicas, p.Directories = []int32{2, 1}, make([]metadata.UUID, 2)
	}
	return records
}

// asking is a fetcher from broker 2, and what it has asked for.
type asking struct {
	*fetcher
	asked map[string]bool
}

func (n *node) asking(partitions ...*Partition) *asking {
	f := &asking{newFetcher(&fetcherOptions{
		clock: clock.Real(), logger: slog.New(slog.DiscardHandler), nodeID: 1, epoch: func() int64 { return 1 }, open: n.openFollowed,
	}, 2, ""), map[string]bool{}}
	for _, p := range partitions {
		f.add(p, 0)
	}
	return f
}

func (f *asking) ask() {
	if req, _ := f.request(func() {}); req != nil {
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				f.asked[fmt.Sprintf("%d-%d", t.TopicID[0], p.Partition)] = true
			}
		}
	}
}

// TestATopicThatIsMadeAgainHoldsUpNoOtherReplica: a follower has one connection for all partitions of a leader, and producers wait for what
// comes over it.
func TestATopicThatIsMadeAgainHoldsUpNoOtherReplica(t *testing.T) {
	n, disk := newStallingNode(t)
	n.apply(topicOfAnother("t", 7, openers)...)
	n.apply(topicOfAnother("u", 8, 1)...)
	var follow []*Partition
	for i := range int32(openers) {
		n.Partition("t", i)
	}
	end := disk.stall(t, "t-")
	n.apply(&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}})
	n.apply(topicOfAnother("t", 9, openers)...)
	for i := range int32(openers) {
		follow = append(follow, n.find("t", i))
	}
	f := n.asking(append(follow, n.find("u", 0))...)
	within(t, "a fetch", f.ask)
	require.Equal(t, map[string]bool{"8-0": true}, f.asked)
	end()
	require.Eventually(t, func() bool { f.ask(); return f.asked["9-0"] }, 20*time.Second, time.Millisecond)
}

// TestALogThatOpensSlowlyHoldsUpNoOtherReplica: until it was read to its end, no replica of that leader got into the ISR.
func TestALogThatOpensSlowlyHoldsUpNoOtherReplica(t *testing.T) {
	n, disk := newStallingNode(t)
	n.apply(topicOfAnother("t", 7, 3)...)
	for i := range int32(3) {
		n.Partition("t", i)
	}
	require.NoError(t, n.store.Close(1))
	n.startLazily(disk, "/d")
	t.Cleanup(n.Close)
	n.firstApply()
	end := disk.stall(t, "t-0")
	f := n.asking(n.find("t", 0), n.find("t", 1), n.find("t", 2))
	within(t, "a fetch", f.ask)
	require.Equal(t, map[string]bool{"7-1": true, "7-2": true}, f.asked)
	end()
	require.Eventually(t, func() bool { f.ask(); return f.asked["7-0"] }, 20*time.Second, time.Millisecond)
}

// TestAFollowerWithoutLogsRests: it looks again in a while, and has no log opened twice.
func TestAFollowerWithoutLogsRests(t *testing.T) {
	n := newNode(t)
	n.apply(topicOfAnother("t", 7, 1)...)
	p, begun := n.find("t", 0), 0
	f := n.asking(p)
	f.o.open = func([]*Partition) { begun++ }
	for range 3 {
		now := time.Now()
		req, next := f.request(func() {})
		require.Nil(t, req)
		require.GreaterOrEqual(t, next.Sub(now), openPatience)
		f.forgetSession() // as after an error
	}
	require.Equal(t, 1, begun)
	n.open(p)
	f.ask()
	require.Equal(t, map[string]bool{"7-0": true}, f.asked)
}

// TestWhoIsToFollowWhileLogsAreOpenedDoesNotWait: no fetch is under way then that could be interrupted.
func TestWhoIsToFollowWhileLogsAreOpenedDoesNotWait(t *testing.T) {
	n := newNode(t)
	n.apply(topicOfAnother("t", 7, 2)...)
	f := n.asking(n.find("t", 0))
	f.connected = true // else no fetch waits
	f.o.open = func(logs []*Partition) {
		f.add(n.find("t", 1), 0)
		n.openFollowed(logs)
	}
	req, _ := f.request(func() {})
	require.Len(t, req.Topics[0].Partitions, 1)
	require.Zero(t, req.MaxWaitMillis)
	f.ask()
	require.Equal(t, map[string]bool{"7-1": true}, f.asked)
}
