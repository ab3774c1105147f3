package fsm

import (
	"fmt"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

func errorName(code int16) string {
	if code == 0 {
		return "ok"
	}
	return kerr.TypedErrorForCode(code).Message
}

// registerBroker registers a new broker incarnation, or the previous one with "again". "clean"
// reports a clean shutdown, and "minikafka" adds the features that Apache Kafka lacks.
//
//	register ID [again] [clean] [minikafka] [rack=R] [cluster=C] [dirs=(n,m)] [features=(name=max)]
func (s *scenario) registerBroker(d *datadriven.TestData) []metadata.Record {
	id := int32(mustAtoi(d.CmdArgs[0].Key))
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID, req.PreviousBrokerEpoch = 4, id, "cluster", -1
	if !d.HasArg("again") {
		s.incarnation++
	}
	req.IncarnationID = metadata.UUID{15: s.incarnation}
	if b := s.image.Broker(id); b != nil && d.HasArg("clean") {
		req.PreviousBrokerEpoch = b.Epoch
	}
	if d.HasArg("rolled-back") {
		req.PreviousBrokerEpoch = EpochRecordsLost
	}
	if d.HasArg("rack") {
		rack := argValue(d, "rack")
		req.Rack = &rack
	}
	if d.HasArg("cluster") {
		req.ClusterID = argValue(d, "cluster")
	}
	req.LogDirs = [][16]byte{{15: 100 + byte(id)}}
	if d.HasArg("dirs") {
		req.LogDirs = nil
		for _, n := range argValues(d, "dirs") {
			req.LogDirs = append(req.LogDirs, [16]byte{15: byte(mustAtoi(n))})
		}
	}
	levels := keyValues(d, "features")
	features := metadata.SupportedFeatures()
	if d.HasArg("minikafka") {
		features = metadata.BrokerFeatures()
	}
	for _, f := range features {
		highest := f.Max
		if level, ok := levels[f.Name]; ok {
			highest = int16(mustAtoi(level))
		}
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name:                f.Name,
			MinSupportedVersion: f.Min,
			MaxSupportedVersion: highest,
		})
	}
	records, resp := s.machine.registerBroker(s.view(), req)
	fmt.Fprintln(&s.out, errorName(resp.ErrorCode), "epoch", resp.BrokerEpoch)
	return records
}

func (s *scenario) brokerIDAndEpoch(d *datadriven.TestData) (id int32, epoch int64) {
	id = int32(mustAtoi(d.CmdArgs[0].Key))
	if b := s.image.Broker(id); b != nil {
		epoch = b.Epoch
	}
	if d.HasArg("epoch") {
		epoch = int64(mustAtoi(argValue(d, "epoch")))
	}
	return id, epoch
}

// heartbeat sends a BrokerHeartbeat. "behind" is the broker's metadata lag in offsets.
//
//	heartbeat ID [behind=N] [fence] [shutdown] [offline=DIR] [cordoned=DIR] [epoch=N]
func (s *scenario) heartbeat(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.BrokerID, req.BrokerEpoch = s.brokerIDAndEpoch(d)
	req.Version, req.CurrentMetadataOffset = 2, s.image.Offset
	req.WantFence, req.WantShutdown = d.HasArg("fence"), d.HasArg("shutdown")
	if d.HasArg("behind") {
		req.CurrentMetadataOffset -= int64(mustAtoi(argValue(d, "behind")))
	}
	for _, n := range argValues(d, "offline") {
		req.OfflineLogDirs = append(req.OfflineLogDirs, [16]byte{15: byte(mustAtoi(n))})
	}
	for _, n := range argValues(d, "cordoned") {
		req.CordonedLogDirs = append(req.CordonedLogDirs, [16]byte{15: byte(mustAtoi(n))})
	}
	records, resp := s.machine.brokerHeartbeat(s.view(), req)
	fmt.Fprint(&s.out, errorName(resp.ErrorCode))
	for _, f := range []struct {
		name string
		set  bool
	}{{"caught-up", resp.IsCaughtUp}, {"fenced", resp.IsFenced}, {"should-shutdown", resp.ShouldShutdown}} {
		if f.set {
			fmt.Fprint(&s.out, " ", f.name)
		}
	}
	fmt.Fprintln(&s.out)
	return records
}

// assignDir sends AssignReplicasToDirs: assign-dir ID TOPIC-PARTITION dir=DIR
func (s *scenario) assignDir(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID, req.BrokerEpoch = s.brokerIDAndEpoch(d)
	name, partition, _ := strings.Cut(d.CmdArgs[1].Key, "-")
	req.Directories = []kmsg.AssignReplicasToDirsRequestDirectory{{
		ID: [16]byte{15: byte(mustAtoi(argValue(d, "dir")))},
		Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
			TopicID: s.image.TopicByName(name).ID,
			Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{
				Partition: int32(mustAtoi(partition)),
			}},
		}},
	}}
	records, resp := s.machine.assignReplicasToDirs(s.view(), req)
	fmt.Fprintln(&s.out, errorName(resp.Directories[0].Topics[0].Partitions[0].ErrorCode))
	return records
}

// advanceClock advances time without heartbeats and fences the expired brokers. "stalled" simulates
// a controller that was paused during that time.
//
//	advance DURATION [stalled]
func (s *scenario) advanceClock(d *datadriven.TestData) (records []metadata.Record) {
	duration, err := time.ParseDuration(d.CmdArgs[0].Key)
	if err != nil {
		panic(err)
	}
	s.now = s.now.Add(duration)
	if d.HasArg("stalled") && s.heartbeats.RenewAfterStall(s.image, s.now) {
		fmt.Fprintln(&s.out, "sessions renewed")
	}
	for _, b := range s.heartbeats.ExpiredBrokers(s.image, s.now) {
		fmt.Fprintln(&s.out, "expired", b.ID)
		records = append(records, FenceBroker(s.view(), b)...)
	}
	return records
}

// alterISR sends AlterPartition.
//
//	isr TOPIC-PARTITION by=LEADER members=(1,2) [leader-epoch=N] [partition-epoch=N] [recovering]
func (s *scenario) alterISR(d *datadriven.TestData) []metadata.Record {
	name, partition, _ := strings.Cut(d.CmdArgs[0].Key, "-")
	t := s.image.TopicByName(name)
	req := kmsg.NewPtrAlterPartitionRequest()
	req.Version, req.BrokerID = 3, int32(mustAtoi(argValue(d, "by")))
	req.BrokerEpoch = s.image.Broker(req.BrokerID).Epoch
	p := kmsg.NewAlterPartitionRequestTopicPartition()
	p.Partition = int32(mustAtoi(partition))
	state := t.Partitions[p.Partition]
	p.LeaderEpoch, p.PartitionEpoch = state.LeaderEpoch, state.PartitionEpoch
	if d.HasArg("leader-epoch") {
		p.LeaderEpoch = int32(mustAtoi(argValue(d, "leader-epoch")))
	}
	if d.HasArg("partition-epoch") {
		p.PartitionEpoch = int32(mustAtoi(argValue(d, "partition-epoch")))
	}
	if d.HasArg("recovering") {
		p.LeaderRecoveryState = LeaderRecovering
	}
	for _, m := range argValues(d, "members") {
		member := kmsg.NewAlterPartitionRequestTopicPartitionNewEpochISR()
		id, epoch, _ := strings.Cut(m, "@")
		member.BrokerID = int32(mustAtoi(id))
		if epoch != "" {
			member.BrokerEpoch = int64(mustAtoi(epoch))
		} else if b := s.image.Broker(member.BrokerID); b != nil {
			member.BrokerEpoch = b.Epoch
		}
		p.NewEpochISR = append(p.NewEpochISR, member)
	}
	req.Topics = []kmsg.AlterPartitionRequestTopic{{
		TopicID:    t.ID,
		Partitions: []kmsg.AlterPartitionRequestTopicPartition{p},
	}}
	records, resp := s.machine.alterPartition(s.view(), req)
	result := resp.Topics[0].Partitions[0]
	fmt.Fprintf(&s.out, "%s leader=%d isr=%v epochs=%d,%d\n",
		errorName(result.ErrorCode), result.LeaderID, result.ISR, result.LeaderEpoch, result.PartitionEpoch)
	return records
}

func (s *scenario) allocateProducerIDs(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerID, req.BrokerEpoch = s.brokerIDAndEpoch(d)
	records, resp := s.machine.allocateProducerIDs(s.view(), req)
	fmt.Fprintln(&s.out, errorName(resp.ErrorCode), "block of", resp.ProducerIDLen, "from", resp.ProducerIDStart)
	return records
}

// electLeaders sends ElectLeaders, by default for all partitions: elect [TOPIC-PARTITION ...]
// [unclean]
func (s *scenario) electLeaders(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrElectLeadersRequest()
	for _, a := range d.CmdArgs {
		if a.Key == "unclean" {
			req.ElectionType = uncleanElection
			continue
		}
		name, partition, _ := strings.Cut(a.Key, "-")
		req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{
			Topic:      name,
			Partitions: []int32{int32(mustAtoi(partition))},
		})
	}
	records, resp := s.machine.electLeaders(s.view(), req)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			s.printResult(fmt.Sprintf("%s-%d", t.Topic, p.Partition), p.ErrorCode, p.ErrorMessage)
		}
	}
	return records
}
