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

// handleAlterReplicaLogDirs serves AlterReplicaLogDirs v1-v2. It starts moving local replicas
// between log directories without waiting for completion. For a replica that does not exist yet, it
// records the preferred directory.
func (h *Handlers) handleAlterReplicaLogDirs(
	_ context.Context, r *Request, req *kmsg.AlterReplicaLogDirsRequest,
) Result {
	// The map key holds a topic index instead of the name, so that a long name is not hashed again
	// for each partition.
	type replicaKey struct{ topic, partition int32 }
	// For duplicate partitions, the last entry wins.
	topicIndexes := map[string]int32{}
	dirs := map[replicaKey]string{}
	var partitionsByTopic [][]int32
	for _, dir := range req.Dirs {
		for _, t := range dir.Topics {
			index, known := topicIndexes[t.Topic]
			if !known && len(t.Partitions) > 0 {
				index = int32(len(partitionsByTopic))
				topicIndexes[t.Topic] = index
				partitionsByTopic = append(partitionsByTopic, nil)
			}
			for _, p := range t.Partitions {
				if _, duplicate := dirs[replicaKey{index, p}]; !duplicate {
					partitionsByTopic[index] = append(partitionsByTopic[index], p)
				}
				dirs[replicaKey{index, p}] = dir.Dir
			}
		}
	}

	allowed := r.authorizeCluster(opAlter)
	disks := h.Store.Dirs()
	cordoned := h.cordonedDirs()
	resp := &kmsg.AlterReplicaLogDirsResponse{Version: req.Version, Topics: []kmsg.AlterReplicaLogDirsResponseTopic{}}
	for name, index := range topicIndexes {
		t := kmsg.AlterReplicaLogDirsResponseTopic{Topic: strings.Clone(name)}
		for _, p := range partitionsByTopic[index] {
			tp := logstore.TopicPartition{Topic: t.Topic, Partition: p}
			code := kerr.ClusterAuthorizationFailed.Code
			if allowed {
				code = h.alterLogDir(tp, dirs[replicaKey{index, p}], disks, cordoned, req.Version)
			}
			t.Partitions = append(t.Partitions, kmsg.AlterReplicaLogDirsResponseTopicPartition{
				Partition: p,
				ErrorCode: code,
			})
		}
		resp.Topics = append(resp.Topics, t)
	}
	return Result{Response: resp}
}

// maxMovablePartitionNameLen leaves space for the future log suffix in a 255-byte file name.
const maxMovablePartitionNameLen = 255 - len(".00000000000000000000000000000000-future")

// alterLogDir moves a local replica to the log directory at path and returns the error code. If the
// replica does not exist, it records the directory as preferred and still returns an error.
func (h *Handlers) alterLogDir(
	tp logstore.TopicPartition, path string, dirs []logstore.DirInfo, cordoned map[logstore.UUID]bool, version int16,
) int16 {
	index := slices.IndexFunc(dirs, func(d logstore.DirInfo) bool {
		return d.Path == path || reportedDirPath(d) == path
	})
	nameLen := len(tp.Topic) + len("-") + len(strconv.Itoa(int(tp.Partition)))
	switch {
	case nameLen > maxMovablePartitionNameLen:
		return kerr.InvalidTopicException.Code
	case index < 0:
		return kerr.LogDirNotFound.Code
	case dirs[index].Offline:
		return kerr.KafkaStorageError.Code
	case cordoned[dirs[index].ID]:
		return kerr.InvalidReplicaAssignment.Code
	}

	if p := h.Partitions.Partition(tp.Topic, tp.Partition); p != nil {
		return h.errorCodeFor(h.Partitions.AlterLogDir(p, dirs[index].Path), kmsg.AlterReplicaLogDirs, version)
	}

	h.Store.SetPreferredDir(tp, dirs[index].Path)
	topic, err := findTopic(h.Image(), tp.Topic)
	if checkPartitionExists(topic, err, tp.Partition) == nil {
		// The partition exists but has no replica on this broker yet.
		return kerr.ReplicaNotAvailable.Code
	}
	return kerr.UnknownTopicOrPartition.Code
}
