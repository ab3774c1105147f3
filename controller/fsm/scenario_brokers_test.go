package fsm

import (
	"fmt"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

func errorName(code int16) string {
	if code == 0 {
		return "ok"
	}
	return kerr.TypedErrorForCode(code).Message
}

// register: register ID [again] [clean] [rack=R] [cluster=C] [dirs=(n,m)] [features=(name=max)]: a new incarnation, or
// the same one again. clean: it says that it stopped as it should.
func (s *story) register(d *datadriven.TestData) []metadata.Record {
	id := int32(number(d.CmdArgs[0].Key))
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID, req.PreviousBrokerEpoch = 4, id, "cluster", -1
	if !d.HasArg("again") {
		s.incarnation++
	}
	req.IncarnationID = metadata.UUID{15: s.incarnation}
	if b := s.image.Broker(id); b != nil && d.HasArg("clean") {
		req.PreviousBrokerEpoch = b.Epoch
	}
	if d.HasArg("rack") {
		rack := one(d, "rack")
		req.Rack = &rack
	}
	if d.HasArg("cluster") {
		req.ClusterID = one(d, "cluster")
	}
	req.LogDirs = [][16]byte{{15: 100 + byte(id)}}
	if d.HasArg("dirs") {
		req.LogDirs = nil
		for _, n := range list(d, "dirs") {
			req.LogDirs = append(req.LogDirs, [16]byte{15: byte(number(n))})
		}
	}
	levels := keyValues(d, "features")
	for _, f := range metadata.SupportedFeatures() {
		highest := f.Max
		if level, ok := levels[f.Name]; ok {
			highest = int16(number(level))
		}
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.Min, MaxSupportedVersion: highest})
	}
	records, resp := s.machine.registerBroker(s.view(), req)
	fmt.Fprintln(&s.out, errorName(resp.ErrorCode), "epoch", resp.BrokerEpoch)
	return records
}

func (s *story) epochOf(d *datadriven.TestData) (id int32, epoch int64) {
	id = int32(number(d.CmdArgs[0].Key))
	if b := s.image.Broker(id); b != nil {
		epoch = b.Epoch
	}
	if d.HasArg("epoch") {
		epoch = int64(number(one(d, "epoch")))
	}
	return id, epoch
}

// heartbeat: heartbeat ID [behind=N] [fence] [shutdown] [offline=DIR] [epoch=N]: the broker has all metadata but N offsets.
func (s *story) heartbeat(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.BrokerID, req.BrokerEpoch = s.epochOf(d)
	req.Version, req.CurrentMetadataOffset = 2, s.image.Offset
	req.WantFence, req.WantShutdown = d.HasArg("fence"), d.HasArg("shutdown")
	if d.HasArg("behind") {
		req.CurrentMetadataOffset -= int64(number(one(d, "behind")))
	}
	for _, n := range list(d, "offline") {
		req.OfflineLogDirs = append(req.OfflineLogDirs, [16]byte{15: byte(number(n))})
	}
	records, resp := s.machine.heartbeat(s.view(), req)
	fmt.Fprint(&s.out, errorName(resp.ErrorCode))
	for _, f := range []struct {
		name string
		set  bool
	}{{"caught-up", resp.IsCaughtUp}, {"fenced", resp.IsFenced}, {"stop-now", resp.ShouldShutdown}} {
		if f.set {
			fmt.Fprint(&s.out, " ", f.name)
		}
	}
	fmt.Fprintln(&s.out)
	return records
}

// place: place ID TOPIC-PARTITION dir=DIR: where a broker says that its replica is.
func (s *story) place(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID, req.BrokerEpoch = s.epochOf(d)
	name, partition, _ := strings.Cut(d.CmdArgs[1].Key, "-")
	req.Directories = []kmsg.AssignReplicasToDirsRequestDirectory{{
		ID: [16]byte{15: byte(number(one(d, "dir")))},
		Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
			TopicID:    s.image.TopicByName(name).ID,
			Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: int32(number(partition))}},
		}},
	}}
	records, resp := s.machine.assignReplicasToDirs(s.view(), req)
	fmt.Fprintln(&s.out, errorName(resp.Directories[0].Topics[0].Partitions[0].ErrorCode))
	return records
}

// silence: silence DURATION [asleep]: nobody sends a heartbeat; who is overdue after it, is fenced. asleep: the controller
// did not look meanwhile.
func (s *story) silence(d *datadriven.TestData) (records []metadata.Record) {
	duration, err := time.ParseDuration(d.CmdArgs[0].Key)
	if err != nil {
		panic(err)
	}
	s.now = s.now.Add(duration)
	if d.HasArg("asleep") && s.sessions.RenewAfterStall(s.image, s.now) {
		fmt.Fprintln(&s.out, "new sessions")
	}
	for _, b := range s.sessions.ExpiredBrokers(s.image, s.now) {
		fmt.Fprintln(&s.out, "expired", b.ID)
		records = append(records, FenceBroker(s.view(), b)...)
	}
	return records
}

// isr: isr TOPIC-PARTITION by=LEADER members=(1,2) [leader-epoch=N] [partition-epoch=N] [recovering]
func (s *story) isr(d *datadriven.TestData) []metadata.Record {
	name, partition, _ := strings.Cut(d.CmdArgs[0].Key, "-")
	t := s.image.TopicByName(name)
	req := kmsg.NewPtrAlterPartitionRequest()
	req.Version, req.BrokerID = 3, int32(number(one(d, "by")))
	req.BrokerEpoch = s.image.Broker(req.BrokerID).Epoch
	p := kmsg.NewAlterPartitionRequestTopicPartition()
	p.Partition = int32(number(partition))
	state := t.Partitions[p.Partition]
	p.LeaderEpoch, p.PartitionEpoch = state.LeaderEpoch, state.PartitionEpoch
	if d.HasArg("leader-epoch") {
		p.LeaderEpoch = int32(number(one(d, "leader-epoch")))
	}
	if d.HasArg("partition-epoch") {
		p.PartitionEpoch = int32(number(one(d, "partition-epoch")))
	}
	if d.HasArg("recovering") {
		p.LeaderRecoveryState = LeaderRecovering
	}
	for _, m := range list(d, "members") {
		member := kmsg.NewAlterPartitionRequestTopicPartitionNewEpochISR()
		id, epoch, _ := strings.Cut(m, "@")
		member.BrokerID = int32(number(id))
		if epoch != "" {
			member.BrokerEpoch = int64(number(epoch))
		} else if b := s.image.Broker(member.BrokerID); b != nil {
			member.BrokerEpoch = b.Epoch
		}
		p.NewEpochISR = append(p.NewEpochISR, member)
	}
	req.Topics = []kmsg.AlterPartitionRequestTopic{{TopicID: t.ID, Partitions: []kmsg.AlterPartitionRequestTopicPartition{p}}}
	records, resp := s.machine.alterPartition(s.view(), req)
	answer := resp.Topics[0].Partitions[0]
	fmt.Fprintf(&s.out, "%s leader=%d isr=%v epochs=%d,%d\n", errorName(answer.ErrorCode), answer.LeaderID, answer.ISR, answer.LeaderEpoch, answer.PartitionEpoch)
	return records
}

func (s *story) producerIDs(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerID, req.BrokerEpoch = s.epochOf(d)
	records, resp := s.machine.allocateProducerIDs(s.view(), req)
	fmt.Fprintln(&s.out, errorName(resp.ErrorCode), "block of", resp.ProducerIDLen, "from", resp.ProducerIDStart)
	return records
}

// elect: elect [TOPIC-PARTITION …] [unclean]: without partitions, for all.
func (s *story) elect(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrElectLeadersRequest()
	for _, a := range d.CmdArgs {
		if a.Key == "unclean" {
			req.ElectionType = uncleanElection
			continue
		}
		name, partition, _ := strings.Cut(a.Key, "-")
		req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: name, Partitions: []int32{int32(number(partition))}})
	}
	records, resp := s.machine.electLeaders(s.view(), req)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			s.answer(fmt.Sprintf("%s-%d", t.Topic, p.Partition), p.ErrorCode, p.ErrorMessage)
		}
	}
	return records
}
