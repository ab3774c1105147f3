package undelete

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/admin"
	"minikafka/internal/admin/restore"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/deletedtopic"
	"minikafka/internal/spec/diskusage"
	"minikafka/internal/spec/privatetag"
)

// A broker evicts even a held log before a write fails, so a copy that does not fit would destroy its own source.
// Long before that, it evicts other deleted topics, which the operator may want to restore next.
// The controller places the replicas without regard to their sizes. The checks therefore assume that each volume
// gets its share of the replicas, and that these are the largest.

// overheadDivisor gives the fraction of a log's size that is allowed for its indexes and preallocation.
const overheadDivisor = 32

var errNoSpace = admin.Errorf(admin.ErrRejected, "not enough disk space")

// logDir is the state of one online log directory.
type logDir struct {
	broker int32
	path   string
	usage  diskusage.Dir
	// usableBytes includes usage.RetainedBytes. copiedBytes is the size of the target's replicas.
	totalBytes, usableBytes, copiedBytes int64
}

// volume is a file system with the directories that it holds.
type volume struct {
	// availableBytes is the space that the copy can use without evicting its source, including what it uses already.
	availableBytes int64
	// spareBytes is the space that the copy can use without any eviction, including what it uses already.
	spareBytes int64
	// otherBytes is the size of the other deleted topics, and neededBytes the estimated size of the copy.
	otherBytes, neededBytes int64
	hasSource               bool
	dirs                    []logDir
}

// evictsOthers reports whether the copy may evict deleted topics that are not its source.
func (v *volume) evictsOthers() bool { return v.otherBytes > 0 && v.neededBytes > v.spareBytes }

// checkSpace returns errNoSpace if the copies of the given topics may evict their sources or another deleted topic.
func (s *Source) checkSpace(ctx context.Context, topics []*topicSource, dryRun bool) error {
	var targets []kmsg.DescribeLogDirsRequestTopic
	var sizes []int64
	var sources []replica
	var names, ids []string
	replicationFactor := 1
	for _, t := range topics {
		target := kmsg.DescribeLogDirsRequestTopic{Topic: t.targetName()}
		for i, p := range t.topic.plans {
			target.Partitions, sizes = append(target.Partitions, int32(i)), append(sizes, withOverhead(p.bytes))
		}
		targets, sources = append(targets, target), append(sources, t.topic.replicas...)
		names, ids = append(names, t.topic.Name), append(ids, t.topic.ID)
		replicationFactor = max(replicationFactor, int(cmp.Or(s.Options.ReplicationFactor, t.topic.ReplicationFactor)))
	}
	dirs, err := describeDirs(ctx, s.client, targets...)
	if err != nil {
		return err
	}
	volumes := estimateVolumes(dirs, sources, sizes, replicationFactor)
	var problem string
	if v := findFullVolume(volumes); v != nil {
		problem = fmt.Sprintf("may need %s in %s on broker %d, which has %s besides the deleted topic; a full disk "+
			"would evict the deleted topic before it is restored", humanize.Bytes(v.neededBytes), v.dirs[0].path,
			v.dirs[0].broker, humanize.Bytes(max(v.availableBytes, 0)))
	} else if problem = describeEviction(ctx, s.client, volumes, ids...); problem == "" {
		return nil
	}
	held := " The deleted topic is kept for at least an hour after each attempt."
	if dryRun {
		held = ""
	}
	return admin.Errorf(errNoSpace, "the copy of topic %s %s.\nNothing was restored. Free or add disk space, add a "+
		"broker, lower --replication-factor, or accept the risk with --skip-space-check.%s",
		strings.Join(names, ", "), problem, held)
}

// EvictionWarnings returns a warning if a planned restore from another source may evict deleted topics. It returns
// none if the disks cannot be described.
func EvictionWarnings(ctx context.Context, client *kgo.Client, plan *restore.Report) []string {
	var sizes []int64
	replicationFactor := 1
	for _, t := range plan.Topics {
		if t.Action != restore.Create {
			continue
		}
		replicationFactor = max(replicationFactor, int(t.ReplicationFactor))
		for _, p := range t.Partitions {
			sizes = append(sizes, withOverhead(p.Bytes))
		}
	}
	dirs, _ := describeDirs(ctx, client)
	volumes := estimateVolumes(dirs, nil, sizes, replicationFactor)
	if problem := describeEviction(ctx, client, volumes); problem != "" {
		return []string{"the restore " + problem}
	}
	return nil
}

func withOverhead(bytes int64) int64 { return bytes + bytes/overheadDivisor }

// describeEviction returns the end of a sentence that names the deleted topics, except those with sourceIDs, that a
// copy may evict. It returns "" if there are none.
func describeEviction(ctx context.Context, client *kgo.Client, volumes []*volume, sourceIDs ...string) string {
	i := slices.IndexFunc(volumes, (*volume).evictsOthers)
	if i < 0 {
		return ""
	}
	v := volumes[i]
	deleted, _, _ := List(ctx, client, "") // The listing only supplies the names.
	var names []string
	for _, t := range deleted {
		if !slices.Contains(sourceIDs, t.ID) && slices.ContainsFunc(t.replicas, v.holds) {
			names = append(names, t.Name)
		}
	}
	if names = slices.Compact(names); len(names) > maxProblems {
		names = append(names[:maxProblems], "and others")
	}
	return fmt.Sprintf("may need %s in %s on broker %d, which has %s unless it evicts deleted topics (%s); remove "+
		"those that you do not need with minikafka topic delete --deleted", humanize.Bytes(v.neededBytes),
		v.dirs[0].path, v.dirs[0].broker, humanize.Bytes(v.spareBytes), strings.Join(names, ", "))
}

func (v *volume) holds(r replica) bool {
	return slices.ContainsFunc(v.dirs, func(d logDir) bool { return r.broker == d.broker && r.Dir == d.path })
}

// describeDirs returns the directories of the brokers that respond, if their sizes are known.
func describeDirs(
	ctx context.Context, client *kgo.Client, targets ...kmsg.DescribeLogDirsRequestTopic,
) (dirs []logDir, _ error) {
	brokers, err := admin.RegisteredBrokers(ctx, client)
	if err != nil {
		return nil, err
	}
	// A nil list would describe every topic.
	req := &kmsg.DescribeLogDirsRequest{Topics: append([]kmsg.DescribeLogDirsRequestTopic{}, targets...)}
	privatetag.DiskUsage.Request().Set(&req.UnknownTags, privatetag.Empty{})
	responses, _ := kclient.EachBroker(ctx, client, unfenced(brokers), brokerTimeout,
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
	dir := logDir{broker: broker, path: d.Dir, totalBytes: d.TotalBytes, usableBytes: d.UsableBytes}
	// Without the tag, the directory counts as a volume of its own.
	dir.usage, _, _ = privatetag.DiskUsage.Response().Get(&d.UnknownTags)
	for _, t := range d.Topics {
		for _, p := range t.Partitions {
			dir.copiedBytes += p.Size
		}
	}
	return dir
}

// findFullVolume returns a volume on which the copy may evict its source, or nil.
func findFullVolume(volumes []*volume) *volume {
	for _, v := range volumes {
		if v.hasSource && v.neededBytes > max(v.availableBytes, 0) {
			return v
		}
	}
	return nil
}

// estimateVolumes returns the volumes of dirs, with the space that each may need for the replicas of partitions with
// the given sizes.
func estimateVolumes(dirs []logDir, sources []replica, sizes []int64, replicationFactor int) []*volume {
	volumes, dirsOfBroker := groupByVolume(dirs, sources)
	if len(volumes) == 0 {
		return nil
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
		counts := map[int32]int{}
		for _, d := range v.dirs {
			counts[d.broker]++
		}
		for broker, n := range counts {
			v.neededBytes += largest(divideUp(perBroker*n, dirsOfBroker[broker]))
		}
		v.neededBytes = min(v.neededBytes, largest(len(sizes))*int64(replicationFactor))
	}
	return volumes
}

// groupByVolume also returns the number of directories of each broker.
func groupByVolume(dirs []logDir, sources []replica) (volumes []*volume, dirsOfBroker map[int32]int) {
	dirsOfBroker = map[int32]int{}
	byID := map[string]*volume{}
	for _, d := range dirs {
		id := cmp.Or(d.usage.Volume, fmt.Sprint(d.broker, " ", d.path))
		v := byID[id]
		if v == nil {
			free := d.usableBytes - d.usage.RetainedBytes - d.usage.ReservedBytes
			v = &volume{availableBytes: free, spareBytes: max(free-deletedtopic.HeadroomBytes(d.totalBytes), 0)}
			byID[id], volumes = v, append(volumes, v)
		}
		v.dirs = append(v.dirs, d)
		dirsOfBroker[d.broker]++
		v.availableBytes += d.usage.RetainedBytes + d.copiedBytes
		v.spareBytes += d.copiedBytes
		v.otherBytes += d.usage.RetainedBytes
	}
	for _, r := range sources {
		if i := slices.IndexFunc(volumes, func(v *volume) bool { return v.holds(r) }); i >= 0 {
			v := volumes[i]
			v.availableBytes -= r.Replica.Bytes
			v.otherBytes -= r.Replica.Bytes
			v.hasSource = true
		}
	}
	return volumes, dirsOfBroker
}
