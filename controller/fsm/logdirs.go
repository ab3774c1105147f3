package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// assignReplicasToDirs notes in which of its directories a broker has put replicas (KIP-858).
func (m *Machine) assignReplicasToDirs(v View, req *kmsg.AssignReplicasToDirsRequest) ([]metadata.Record, *kmsg.AssignReplicasToDirsResponse) {
	resp := req.ResponseKind().(*kmsg.AssignReplicasToDirsResponse)
	b, err := registered(v.Image, req.BrokerID, req.BrokerEpoch)
	if err != nil {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return nil, resp
	}
	var records []metadata.Record
	for _, d := range req.Directories {
		directory := kmsg.NewAssignReplicasToDirsResponseDirectory()
		directory.ID = d.ID
		for _, t := range d.Topics {
			topic := kmsg.NewAssignReplicasToDirsResponseDirectoryTopic()
			topic.TopicID = t.TopicID
			for _, p := range t.Partitions {
				answer := kmsg.NewAssignReplicasToDirsResponseDirectoryTopicPartition()
				answer.Partition = p.Partition
				change, code := assignDirectory(v, b, d.ID, t.TopicID, p.Partition)
				if code != nil {
					answer.ErrorCode = code.Code
				}
				records = appendChange(records, change)
				topic.Partitions = append(topic.Partitions, answer)
			}
			directory.Topics = append(directory.Topics, topic)
		}
		resp.Directories = append(resp.Directories, directory)
	}
	return records, resp
}

func assignDirectory(v View, b *metadata.Broker, directory, topicID metadata.UUID, partition int32) (*metadata.PartitionChangeRecord, *kerr.Error) {
	t := v.Image.TopicByID(topicID)
	switch {
	case t == nil:
		return nil, kerr.UnknownTopicID
	case partition < 0 || int(partition) >= len(t.Partitions):
		return nil, kerr.UnknownTopicOrPartition
	}
	p := &t.Partitions[partition]
	at := slices.Index(p.Replicas, b.ID)
	if at < 0 {
		return nil, kerr.NotLeaderForPartition
	}
	moved := *p
	moved.Directories = slices.Clone(p.Directories)
	moved.Directories[at] = directory
	alive := func(id int32) bool {
		if id == b.ID {
			return b.Active() && hasDirectory(b, &moved)
		}
		return canLead(v.Image, p, id)
	}
	c := changeOf(v, t, partition, alive)
	c.wanted.Directories = moved.Directories
	if !alive(b.ID) {
		c.without(b.ID)
		if directory == metadata.LostDirectory && (len(c.wanted.ISR) > 0 || slices.ContainsFunc(p.ELR, func(id int32) bool { return id != b.ID })) {
			c.unclean = []int32{b.ID} // others have the records; what it had is lost, and may be empty when it is back
		}
	}
	return c.record(), nil
}

// withoutOffline is a broker with the directories alone that work now. One that has none is about to end.
func withoutOffline(b *metadata.Broker, req *kmsg.BrokerHeartbeatRequest) *metadata.Broker {
	online := slices.DeleteFunc(slices.Clone(b.Directories), func(d metadata.UUID) bool { return slices.Contains(req.OfflineLogDirs, [16]byte(d)) })
	if len(online) == 0 || len(online) == len(b.Directories) {
		return b
	}
	left := *b
	left.Directories = online
	return &left
}

// directoryChanges follows what a broker says of its directories: replicas in one that broke are led by others.
func directoryChanges(v View, b, left *metadata.Broker, req *kmsg.BrokerHeartbeatRequest) []metadata.Record {
	change := metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch}
	changed := left != b
	if changed {
		change.LogDirs = left.Directories
	}
	if req.CordonedLogDirs != nil {
		cordoned := make([]metadata.UUID, len(req.CordonedLogDirs))
		for i, d := range req.CordonedLogDirs {
			cordoned[i] = d
		}
		if b.CordonedDirectories == nil || !slices.Equal(b.CordonedDirectories, cordoned) {
			change.CordonedLogDirs, changed = cordoned, true
		}
	}
	if !changed {
		return nil
	}
	records := []metadata.Record{&change}
	if change.LogDirs == nil {
		return records
	}
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if slices.Contains(p.Replicas, b.ID) && hasDirectory(b, p) && !hasDirectory(left, p) {
				alive := func(id int32) bool { return id != b.ID && canLead(v.Image, p, id) }
				records = appendChange(records, changeOf(v, t, int32(i), alive).without(b.ID).record())
			}
		}
	}
	return records
}

// hasDirectory says whether the directory of b's replica works; one that is not assigned yet does.
func hasDirectory(b *metadata.Broker, p *metadata.Partition) bool {
	i := slices.Index(p.Replicas, b.ID)
	if i < 0 || i >= len(p.Directories) {
		return i >= 0
	}
	d := p.Directories[i]
	return d == metadata.MigratingDirectory || d == metadata.UnassignedDirectory || slices.Contains(b.Directories, d)
}
