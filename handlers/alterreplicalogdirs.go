package handlers

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/logstore"
)

// AlterReplicaLogDirs v1-v2: moves replicas of this broker between its log directories. The answer says that a move has
// begun, or where a replica that is not here yet will be made.
func (h *Handlers) alterReplicaLogDirs(_ context.Context, r *Request, req *kmsg.AlterReplicaLogDirsRequest) Answer {
	type place struct{ topic, partition int32 }             // the topic by its number: a name may be long, and is hashed once
	numbers, dirs := map[string]int32{}, map[place]string{} // of a partition that comes twice the last one counts
	var partitionsOf [][]int32
	for _, d := range req.Dirs {
		for _, t := range d.Topics {
			n, known := numbers[t.Topic]
			if !known && len(t.Partitions) > 0 {
				n = int32(len(partitionsOf))
				numbers[t.Topic], partitionsOf = n, append(partitionsOf, nil)
			}
			for _, p := range t.Partitions {
				if _, twice := dirs[place{n, p}]; !twice {
					partitionsOf[n] = append(partitionsOf[n], p)
				}
				dirs[place{n, p}] = d.Dir
			}
		}
	}
	allowed, disks, cordoned := r.allowCluster(opAlter), h.Store.Dirs(), h.cordonedDirs()
	resp := &kmsg.AlterReplicaLogDirsResponse{Version: req.Version, Topics: []kmsg.AlterReplicaLogDirsResponseTopic{}}
	for name, n := range numbers {
		t := kmsg.AlterReplicaLogDirsResponseTopic{Topic: strings.Clone(name)}
		for _, p := range partitionsOf[n] {
			tp := logstore.TopicPartition{Topic: t.Topic, Partition: p}
			code := kerr.ClusterAuthorizationFailed.Code
			if allowed {
				code = h.alterLogDir(tp, dirs[place{n, p}], disks, cordoned, req.Version)
			}
			t.Partitions = append(t.Partitions, kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: p, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, t)
	}
	return Answer{Now: resp}
}

// longestMovable is how long a partition's name may be: its copy's has 40 characters more, and a file's name 255 at most.
const longestMovable = 255 - len(".00000000000000000000000000000000-future")

func (h *Handlers) alterLogDir(tp logstore.TopicPartition, path string, dirs []logstore.DirInfo, cordoned map[logstore.UUID]bool, version int16) int16 {
	at := slices.IndexFunc(dirs, func(d logstore.DirInfo) bool { return d.Path == path })
	switch {
	case len(tp.Topic)+1+len(strconv.Itoa(int(tp.Partition))) > longestMovable:
		return kerr.InvalidTopicException.Code
	case at < 0:
		return kerr.LogDirNotFound.Code
	case dirs[at].Offline:
		return kerr.KafkaStorageError.Code
	case cordoned[dirs[at].ID]:
		return kerr.InvalidReplicaAssignment.Code
	}
	if p := h.Partitions.Partition(tp.Topic, tp.Partition); p != nil {
		return h.codeOf(h.Partitions.AlterLogDir(p, dirs[at].Path), kmsg.AlterReplicaLogDirs, version)
	}
	h.Store.Want(tp, dirs[at].Path)
	if t, err := findTopic(h.Image(), tp.Topic); partitionOf(t, err, tp.Partition) == nil {
		return kerr.ReplicaNotAvailable.Code // it is other brokers', or not here yet
	}
	return kerr.UnknownTopicOrPartition.Code
}
