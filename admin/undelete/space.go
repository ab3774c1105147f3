package undelete

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/diskusage"
	"minikafka/internal/humanize"
	"minikafka/internal/kclient"
	"minikafka/internal/privatetag"
)

// A broker evicts even a held log before a write fails, so a copy that does not fit would destroy its own source.
// The controller places the replicas without regard to their sizes. The check therefore assumes that each volume
// with a source gets its share of the replicas, and that these are the largest.

// overheadDivisor gives the fraction of a log's size that is allowed for its indexes and preallocation.
const overheadDivisor = 32

var errNoSpace = admin.Errorf(admin.ErrRejected, "not enough disk space")

// logDir is the state of one online log directory.
type logDir struct {
	broker int32
	path   string
	usage  diskusage.Dir
	// usableBytes includes usage.RetainedBytes. copiedBytes is the size of the target's replicas.
	usableBytes, copiedBytes int64
}

// volume is a file system with the directories that it holds.
type volume struct {
	first logDir
	// availableBytes is the space that the copy can use without evicting its source, including what it uses already.
	availableBytes int64
	hasSource      bool
	dirs           map[int32]int // The number of directories of each broker.
}

// checkSpace returns errNoSpace if the copy may not fit on a volume that has a part of its source.
func (s *Source) checkSpace(ctx context.Context, dryRun bool) error {
	dirs, err := s.describeDirs(ctx)
	if err != nil {
		return err
	}
	var sizes []int64
	for _, p := range s.topic.plans {
		sizes = append(sizes, p.bytes+p.bytes/overheadDivisor)
	}
	replicationFactor := int(cmp.Or(s.Options.ReplicationFactor, s.topic.ReplicationFactor))
	v, needed := findFullVolume(dirs, s.topic.replicas, sizes, replicationFactor)
	if v == nil {
		return nil
	}
	held := " The deleted topic is kept for at least an hour after each attempt."
	if dryRun {
		held = ""
	}
	return admin.Errorf(errNoSpace, "the copy of topic %s may need %s in %s on broker %d, which has %s besides the "+
		"deleted topic; a full disk would evict the deleted topic before it is restored.\nNothing was restored. Free or "+
		"add disk space, add a broker, lower --replication-factor, or accept the risk with --skip-space-check.%s",
		s.topic.Name, humanize.Bytes(needed), v.first.path, v.first.broker,
		humanize.Bytes(max(v.availableBytes, 0)), held)
}

// describeDirs returns the directories of the brokers that respond, if their sizes are known.
func (s *Source) describeDirs(ctx context.Context) (dirs []logDir, _ error) {
	brokers, err := registeredBrokers(ctx, s.client)
	if err != nil {
		return nil, err
	}
	target := kmsg.DescribeLogDirsRequestTopic{Topic: s.targetName()}
	for partition := range s.topic.Partitions {
		target.Partitions = append(target.Partitions, partition)
	}
	req := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{target}}
	req.UnknownTags.Set(privatetag.DiskUsage, []byte{})
	responses, _ := kclient.EachBroker(ctx, s.client, unfenced(brokers), brokerTimeout,
		func(ctx context.Context, _ int32, broker kmsg.Requestor) (*kmsg.DescribeLogDirsResponse, error) {
			return kclient.Send(ctx, broker, req)
		})
	for _, id := range slices.Sorted(maps.Keys(responses)) {
		for i := range responses[id].Dirs {
			if d := &responses[id].Dirs[i]; d.ErrorCode == 0 && d.TotalBytes > 0 {
				dirs = append(dirs, newLogDir(id, d))
			}
		}
	}
	return dirs, nil
}

func newLogDir(broker int32, d *kmsg.DescribeLogDirsResponseDir) logDir {
	dir := logDir{broker: broker, path: d.Dir, usableBytes: d.UsableBytes}
	d.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == privatetag.DiskUsage {
			_ = json.Unmarshal(value, &dir.usage) // Without it, the directory counts as a volume of its own.
		}
	})
	for _, t := range d.Topics {
		for _, p := range t.Partitions {
			dir.copiedBytes += p.Size
		}
	}
	return dir
}

// findFullVolume returns a volume with a source that may lack space for the replicas of partitions with the given
// sizes, and the bytes that it may need. It returns nil if there is none.
func findFullVolume(dirs []logDir, sources []replica, sizes []int64, replicationFactor int) (*volume, int64) {
	volumes, dirsOfBroker := groupByVolume(dirs, sources)
	if len(volumes) == 0 {
		return nil, 0
	}
	replicationFactor = min(replicationFactor, len(dirsOfBroker))
	sizes = slices.SortedFunc(slices.Values(sizes), func(a, b int64) int { return cmp.Compare(b, a) })
	largest := func(n int) (sum int64) {
		for _, size := range sizes[:min(n, len(sizes))] {
			sum += size
		}
		return sum
	}
	divideUp := func(a, b int) int { return (a + b - 1) / b }
	perBroker := divideUp(len(sizes)*replicationFactor, len(dirsOfBroker))
	for _, v := range volumes {
		var needed int64
		for broker, n := range v.dirs {
			needed += largest(divideUp(perBroker*n, dirsOfBroker[broker]))
		}
		needed = min(needed, largest(len(sizes))*int64(replicationFactor))
		if v.hasSource && needed > max(v.availableBytes, 0) {
			return v, needed
		}
	}
	return nil, 0
}

// groupByVolume also returns the number of directories of each broker.
func groupByVolume(dirs []logDir, sources []replica) (volumes []*volume, dirsOfBroker map[int32]int) {
	dirsOfBroker = map[int32]int{}
	byID := map[string]*volume{}
	for _, d := range dirs {
		id := cmp.Or(d.usage.Volume, fmt.Sprint(d.broker, " ", d.path))
		v := byID[id]
		if v == nil {
			v = &volume{first: d, dirs: map[int32]int{}}
			v.availableBytes = d.usableBytes - d.usage.RetainedBytes - d.usage.ReservedBytes
			byID[id], volumes = v, append(volumes, v)
		}
		v.dirs[d.broker]++
		dirsOfBroker[d.broker]++
		v.availableBytes += d.usage.RetainedBytes + d.copiedBytes
		for _, r := range sources {
			if r.broker == d.broker && r.Dir == d.path {
				v.availableBytes -= r.Replica.Bytes
				v.hasSource = true
			}
		}
	}
	return volumes, dirsOfBroker
}
