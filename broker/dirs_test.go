package broker_test

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/testtier"
	"minikafka/internal/vfs"
)

// spread is how many partitions the tests put on their log directories.
const spread = 6

// startWith is a broker on a file system in memory, with the properties over those for development.
func startWith(t *testing.T, fsys vfs.FS, properties ...string) (*broker.Broker, error) {
	t.Helper()
	values, _, err := config.Load(config.Sources{
		Defaults: config.Dev("/unused"), Overrides: append([]string{"listeners=PLAINTEXT://127.0.0.1:0"}, properties...),
	})
	require.NoError(t, err)
	b, err := broker.New(broker.Options{Config: values, FS: fsys, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	if err := b.Start(t.Context()); err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = b.Stop(context.Background()) })
	return b, nil
}

// send writes a record to every partition of a topic.
func send(t *testing.T, b *broker.Broker, topic, value string) {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Endpoints()[0].Address()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	defer c.Close()
	for p := range int32(spread) {
		require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: p, Value: []byte(value)}).FirstErr())
	}
}

// held is how many records each partition of a topic has, -1 where its log is offline.
func held(t *testing.T, b *broker.Broker, topic string) (counts [spread]int) {
	t.Helper()
	c := client(t, b.Endpoints()[0].Address())
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	list := kmsg.NewListOffsetsRequestTopic()
	list.Topic = topic
	for p := range int32(spread) {
		part := kmsg.NewListOffsetsRequestTopicPartition()
		part.Partition, part.Timestamp = p, -1
		list.Partitions = append(list.Partitions, part)
	}
	req.Topics = append(req.Topics, list)
	resp, err := c.Broker(1).Request(t.Context(), req)
	require.NoError(t, err)
	for _, p := range resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
		counts[p.Partition] = int(p.Offset)
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			require.ErrorIs(t, err, kerr.KafkaStorageError)
			counts[p.Partition] = -1
		}
	}
	return counts
}

// all is held when every partition has n records.
func all(n int) (counts [spread]int) {
	for p := range counts {
		counts[p] = n
	}
	return counts
}

// tree is every file below a directory with its content.
func tree(t *testing.T, fsys vfs.FS, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	entries, err := fsys.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		path := strings.TrimSuffix(dir, "/") + "/" + e.Name()
		if e.IsDir() {
			files[path+"/"] = ""
			maps.Copy(files, tree(t, fsys, path))
			continue
		}
		content, err := fsys.ReadFile(path)
		require.NoError(t, err)
		files[path] = string(content)
	}
	return files
}

// stopped is a file system after a broker that had a record in every partition of "t"; by a kill, or a clean stop.
func stopped(t *testing.T, killed bool, properties ...string) *vfs.Mem {
	t.Helper()
	mem := vfs.NewMem()
	b, err := startWith(t, mem, properties...)
	require.NoError(t, err)
	createTopic(t, client(t, b.Endpoints()[0].Address()), "t", spread)
	send(t, b, "t", "first")
	if !killed {
		require.NoError(t, b.Stop(t.Context()))
	}
	return mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll})
}

// TestNoOrderOfLogDirsLosesARecord: every start with other directories has all records, or is refused, names the
// places, and changes nothing. Afterwards the first configuration has all records, and those that were sent meanwhile.
func TestNoOrderOfLogDirsLosesARecord(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	const ab, abm = "log.dirs=/a,/b", "log.dirs=/a,/b metadata.log.dir=/m"
	for _, c := range []struct {
		name, first, then string
		refused           []string // what the error names; none: the start succeeds
		away              string   // directories that are gone, or lie empty where a disk is not mounted
		offline           bool     // some partitions are offline meanwhile
	}{
		{name: "the same", first: ab, then: ab},
		{name: "swapped", first: ab, then: "log.dirs=/b,/a"},
		{name: "a third first", first: ab, then: "log.dirs=/c,/a,/b"},
		{name: "a third last", first: ab, then: "log.dirs=/a,/b,/c"},
		{name: "metadata.log.dir set", first: ab, then: abm, refused: []string{"/m", "/a/__cluster_metadata-0"}},
		{name: "metadata.log.dir set to the other", first: ab, then: ab + " metadata.log.dir=/b", refused: []string{"is /b", "/a/__cluster_metadata-0"}},
		{name: "metadata.log.dir set to where it is", first: ab, then: "log.dirs=/b,/a metadata.log.dir=/a"},
		{name: "metadata.log.dir removed", first: abm, then: ab, refused: []string{"metadata.log.dir"}},
		{name: "metadata.log.dir among the others", first: abm, then: "log.dirs=/b,/m,/a"},
		{name: "metadata.log.dir not mounted", first: abm, then: abm, away: "/m", refused: []string{"/m", "metadata"}},
		{name: "the directory of the metadata removed", first: ab, then: "log.dirs=/b", refused: []string{"/b", "metadata"}},
		{name: "the other removed", first: ab, then: "log.dirs=/a", offline: true},
		{name: "the first not mounted", first: ab, then: ab, away: "/a", refused: []string{"/b", "metadata"}},
		{name: "the other not mounted", first: ab, then: ab, away: "/b", refused: []string{"/b"}},
		{name: "the other misspelt", first: ab, then: "log.dirs=/a,/bb", refused: []string{"/bb"}},
		{name: "the only one of records not mounted", first: "log.dirs=/a metadata.log.dir=/m", then: "log.dirs=/a metadata.log.dir=/m", away: "/a", refused: []string{"/a"}},
	} {
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, killed %v", c.name, killed), func(t *testing.T) {
				disk := stopped(t, killed, strings.Fields(c.first)...)
				if c.away != "" {
					require.NoError(t, disk.Rename(c.away, "/away"))
					require.NoError(t, disk.MkdirAll(c.away, 0o755))
				}
				before := tree(t, disk, "/")
				b, err := startWith(t, disk, strings.Fields(c.then)...)
				want := 1
				if len(c.refused) > 0 {
					require.Error(t, err)
					for _, place := range c.refused {
						require.ErrorContains(t, err, place)
					}
					t.Log(err)
					require.Equal(t, before, tree(t, disk, "/"), "a refused start changes nothing")
				} else {
					require.NoError(t, err)
					if c.offline {
						require.Contains(t, held(t, b, "t"), -1)
						require.Contains(t, held(t, b, "t"), 1)
					} else {
						require.Equal(t, all(1), held(t, b, "t"))
						send(t, b, "t", "second")
						want = 2
					}
					require.NoError(t, b.Stop(t.Context()))
				}
				if c.away != "" {
					require.NoError(t, disk.RemoveAll(c.away))
					require.NoError(t, disk.Rename("/away", c.away))
				}
				b, err = startWith(t, disk, strings.Fields(c.first)...)
				require.NoError(t, err)
				require.Equal(t, all(want), held(t, b, "t"))
			})
		}
	}
}

// crashes runs use on a file system, and gives what a crash before each of its changes leaves.
func crashes(t *testing.T, disk *vfs.Mem, use func(vfs.FS)) (clones []*vfs.Mem, before []string) {
	t.Helper()
	var mu sync.Mutex
	use(vfs.Faulty(disk, func(op vfs.Op, path string, n int) error {
		mu.Lock()
		defer mu.Unlock()
		if op == vfs.OpRead {
			return nil
		}
		kept := []vfs.Unsynced{vfs.KeepAll, vfs.KeepNone, vfs.KeepRandom}[len(clones)%3]
		clones = append(clones, disk.CrashClone(vfs.CrashOptions{Unsynced: kept, Seed: uint64(len(clones))}))
		before = append(before, fmt.Sprintf("%v before %s %s, the %dth", kept, op, path, n))
		return nil
	}))
	mu.Lock()
	defer mu.Unlock()
	require.NotEmpty(t, clones)
	return clones, before
}

// TestACrashWhileTheDirectoriesAreOthersLosesNothing crashes before every change that a start with other directories,
// and the stop after it, make on disk.
func TestACrashWhileTheDirectoriesAreOthersLosesNothing(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	const first = "log.dirs=/a,/b"
	for _, then := range []string{"log.dirs=/b,/a", "log.dirs=/c,/b,/a", "log.dirs=/a"} {
		t.Run(then, func(t *testing.T) {
			clones, before := crashes(t, stopped(t, false, first), func(fsys vfs.FS) {
				b, err := startWith(t, fsys, then)
				require.NoError(t, err)
				held(t, b, "t")
				require.NoError(t, b.Stop(t.Context()))
			})
			for i, disk := range clones {
				b, err := startWith(t, disk, first)
				require.NoError(t, err, before[i])
				require.Equal(t, all(1), held(t, b, "t"), before[i])
				require.NoError(t, b.Stop(t.Context()))
			}
		})
	}
}

// TestACrashDuringTheFirstStartIsNoCluster: what is half formatted is formatted again, whatever comes first in log.dirs.
func TestACrashDuringTheFirstStartIsNoCluster(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	for _, metadataDir := range []string{"", "/m"} {
		metadataDir = "metadata.log.dir=" + metadataDir
		clones, before := crashes(t, vfs.NewMem(), func(fsys vfs.FS) {
			b, err := startWith(t, fsys, "log.dirs=/a,/b", metadataDir)
			require.NoError(t, err)
			createTopic(t, client(t, b.Endpoints()[0].Address()), "t", spread)
			send(t, b, "t", "first")
			require.NoError(t, b.Stop(t.Context()))
		})
		for i, disk := range clones {
			b, err := startWith(t, disk, []string{"log.dirs=/a,/b", "log.dirs=/b,/a"}[i%2], metadataDir)
			require.NoError(t, err, before[i])
			require.NoError(t, b.Stop(t.Context()))
		}
	}
}

// TestACrashWhileAControllerIsReplacedLosesNoMetadata: what the crash left is all of the metadata log, or is refused, or there is
// nothing of it yet.
func TestACrashWhileAControllerIsReplacedLosesNoMetadata(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	old := stopped(t, true, "log.dirs=/old")
	properties := []string{"log.dirs=/new", "node.id=2"}
	values, _, err := config.Load(config.Sources{Defaults: config.Dev("/unused"), Overrides: append([]string{"listeners=PLAINTEXT://127.0.0.1:0"}, properties...)})
	require.NoError(t, err)
	clones, before := crashes(t, old, func(fsys vfs.FS) {
		require.NoError(t, broker.Format(t.Context(), broker.Options{Config: values, FS: fsys, Predecessors: []string{"/old"}}))
	})
	whole := 0
	for i, disk := range append(clones, old) {
		entries, _ := disk.ReadDir("/new/__cluster_metadata-0")
		begun := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return strings.HasSuffix(e.Name(), ".log") })
		b, err := startWith(t, disk, properties...)
		if err != nil {
			require.ErrorContains(t, err, "no readable meta.properties in /new", append(before, "the end")[i])
			continue
		}
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client(t, b.Endpoints()[0].Address()))
		require.NoError(t, err)
		require.Equal(t, begun, len(resp.Topics) == 1, append(before, "the end")[i])
		require.NoError(t, b.Stop(t.Context()))
		if begun {
			whole++
		}
	}
	require.Positive(t, whole)
}

// logsIn are the logs of topic "t" in a directory.
func logsIn(t *testing.T, disk vfs.FS, dir string) (paths []string, partitions []int) {
	t.Helper()
	entries, err := disk.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		var p int
		if n, _ := fmt.Sscanf(e.Name(), "t-%d", &p); n == 1 {
			paths, partitions = append(paths, dir+"/"+e.Name()), append(partitions, p)
		}
	}
	require.NotEmpty(t, paths)
	return paths, partitions
}

// restart starts, gives what each partition of "t" has, and stops.
func restart(t *testing.T, disk vfs.FS, dirs string) [spread]int {
	t.Helper()
	b, err := startWith(t, disk, dirs)
	require.NoError(t, err)
	defer func() { require.NoError(t, b.Stop(t.Context())) }()
	return held(t, b, "t")
}

func TestALogThatIsGoneIsOfflineUntilSomebodyGivesItUp(t *testing.T) {
	for _, dirs := range []string{"log.dirs=/a", "log.dirs=/a,/b"} {
		disk := stopped(t, false, dirs)
		paths, partitions := logsIn(t, disk, "/a")
		require.NoError(t, disk.Rename(paths[0], "/elsewhere"))
		want := all(1)
		want[partitions[0]] = -1
		require.Equal(t, want, restart(t, disk, dirs))
		require.Equal(t, want, restart(t, disk, dirs), "nor does the next start make it anew")
		given := disk.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll})

		require.NoError(t, disk.Rename("/elsewhere", paths[0]))
		require.Equal(t, all(1), restart(t, disk, dirs))

		require.NoError(t, given.Mkdir(paths[0], 0o755))
		want[partitions[0]] = 0
		require.Equal(t, want, restart(t, given, dirs))
	}
}

func TestAStrayLogOfTheTopicIsTakenBack(t *testing.T) {
	const hex = ".0123456789abcdef0123456789abcdef-stray"
	disk := stopped(t, false, "log.dirs=/a,/b")
	paths, _ := logsIn(t, disk, "/a")
	require.NoError(t, disk.Rename(paths[0], paths[0]+hex))
	require.Equal(t, all(1), restart(t, disk, "log.dirs=/a,/b"))

	require.NoError(t, disk.Rename(paths[1], paths[1]+hex))
	require.NoError(t, disk.Mkdir(paths[1], 0o755)) // an earlier version made an empty one
	require.Equal(t, all(1), restart(t, disk, "log.dirs=/a,/b"))
}

// TestATopicMadeAgainWhileADirectoryWasAway: the directory comes back with logs of the topic before.
func TestATopicMadeAgainWhileADirectoryWasAway(t *testing.T) {
	disk := stopped(t, false, "log.dirs=/a,/b")
	b, err := startWith(t, disk, "log.dirs=/a")
	require.NoError(t, err)
	c := client(t, b.Endpoints()[0].Address())
	deleteTopic(t, c, "t")
	createTopic(t, c, "t", spread)
	send(t, b, "t", "new")
	send(t, b, "t", "new")
	require.NoError(t, b.Stop(t.Context()))
	require.Equal(t, all(2), restart(t, disk, "log.dirs=/b,/a"))
}

// TestADeletedLogIsNotMissed crashes before every change that deleting a topic and making it again make on disk.
func TestADeletedLogIsNotMissed(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	clones, before := crashes(t, stopped(t, false, "log.dirs=/a,/b"), func(fsys vfs.FS) {
		b, err := startWith(t, fsys, "log.dirs=/a,/b", "log.segment.delete.delay.ms=0")
		require.NoError(t, err)
		c := client(t, b.Endpoints()[0].Address())
		deleteTopic(t, c, "t")
		createTopic(t, c, "t", spread)
		require.Equal(t, all(0), held(t, b, "t"))
		require.NoError(t, b.Stop(t.Context()))
	})
	for i, disk := range clones {
		b, err := startWith(t, disk, "log.dirs=/a,/b")
		require.NoError(t, err, before[i])
		if _, there := topicsOf(t, client(t, b.Endpoints()[0].Address()))["t"]; there {
			require.NotContains(t, held(t, b, "t"), -1, before[i])
		}
		require.NoError(t, b.Stop(t.Context()))
	}
}

func deleteTopic(t *testing.T, c *kgo.Client, name string) {
	t.Helper()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis, req.TopicNames = 60_000, []string{name}
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode)
}
