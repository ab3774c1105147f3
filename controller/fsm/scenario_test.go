package fsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

// TestScenarios runs the scripts in testdata/scenarios. Each command runs against the current
// metadata image, prints the response and the records, and applies the records.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		s := newScenario(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.out.Reset()
			s.runCommand(t, d)
			return s.out.String()
		})
	})
}

type scenario struct {
	machine *Machine
	image   *metadata.Image
	static  map[string]string
	out     strings.Builder

	controls    []metadata.ControlRecord
	heartbeats  *HeartbeatManager
	now         time.Time
	caller      Caller
	incarnation byte
}

func newScenario(t *testing.T) *scenario {
	n := byte(0)
	s := &scenario{
		machine: &Machine{nodeID: 1, rng: rand.New(rand.NewPCG(1, 2)), newID: func() metadata.UUID {
			n++
			return metadata.UUID{0: 0xff, 15: n}
		}},
		image: metadata.Empty("cluster"), now: time.Unix(1_800_000_000, 0),
	}
	s.heartbeats = NewHeartbeatManager(s.image, 99, 9*time.Second, s.now)
	s.apply(t, BootstrapTransaction(DefaultFeatures(), 1))
	return s
}

func (s *scenario) view() View {
	return View{
		Image:          s.image,
		NextOffset:     s.image.Offset + 1,
		Config:         BrokerConfig(config.New(s.static), s.image, 1),
		Heartbeats:     s.heartbeats,
		Now:            s.now,
		WallTime:       s.now,
		Caller:         s.caller,
		ControlRecords: &s.controls,
	}
}

func (s *scenario) apply(t *testing.T, records []metadata.Record) {
	t.Helper()
	if len(records) == 0 {
		return
	}
	r := metadata.NewReplayer(s.image)
	image, _, err := r.ApplyBatch(records, metadata.Position{Offset: s.image.Offset + int64(len(records)), Epoch: 1})
	require.NoError(t, err)
	s.image = image
}

func (s *scenario) runCommand(t *testing.T, d *datadriven.TestData) {
	var records []metadata.Record
	switch d.Cmd {
	case "config":
		s.static = keyValues(d, "set")
	case "register":
		records = s.registerBroker(d)
	case "heartbeat":
		records = s.heartbeat(d)
	case "advance":
		records = s.advanceClock(d)
	case "disconnect":
		// disconnect ID [listening]; without "listening", the broker process has exited.
		id, epoch := s.brokerIDAndEpoch(d)
		records = s.machine.HandleBrokerDisconnect(s.view(), id, epoch, !d.HasArg("listening"))
	case "balance":
		records = BalanceLeaders(s.view())
	case "reconcile":
		records = ReconcilePartitions(s.view())
	case "assign-dir":
		records = s.assignDir(d)
	case "reassign":
		records = s.reassign(d)
	case "reassignments":
		s.listReassignments(d)
	case "features":
		records = s.updateFeatures(d)
	case "unregister":
		records = s.unregisterBroker(d)
	case "elect":
		records = s.electLeaders(d)
	case "isr":
		records = s.alterISR(d)
	case "producer-ids":
		records = s.allocateProducerIDs(d)
	case "create":
		records = s.createTopics(d)
	case "add-partitions":
		records = s.createPartitions(d)
	case "delete":
		records = s.deleteTopics(d)
	case "alter":
		records = s.incrementalAlterConfigs(d)
	case "replace":
		records = s.alterConfigs(d)
	case "show":
		s.printPartitions(d)
	default:
		t.Fatalf("%s: unknown command %s", d.Pos, d.Cmd)
	}
	if d.HasArg("first") { // simulate a controller failure after the first N records
		records = records[:mustAtoi(argValue(d, "first"))]
	}
	for _, r := range records {
		fmt.Fprintln(&s.out, formatRecord(r))
	}
	if d.HasArg("validate-only") {
		require.Empty(t, records)
	}
	s.apply(t, records)
}

// createTopics sends CreateTopics.
//
//	create NAME... [partitions=N] [factor=N] [assign=(0:1/2,1:2/1)] [config=(k=v)]
//	    [null=(k)] [validate-only]
func (s *scenario) createTopics(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.ValidateOnly = 7, d.HasArg("validate-only")
	for _, name := range topicNameArgs(d) {
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, -1, -1
		if d.HasArg("partitions") {
			topic.NumPartitions = int32(mustAtoi(argValue(d, "partitions")))
		}
		if d.HasArg("factor") {
			topic.ReplicationFactor = int16(mustAtoi(argValue(d, "factor")))
		}
		for _, a := range argValues(d, "assign") {
			p, replicas, _ := strings.Cut(a, ":")
			topic.ReplicaAssignment = append(topic.ReplicaAssignment,
				kmsg.CreateTopicsRequestTopicReplicaAssignment{
					Partition: int32(mustAtoi(p)),
					Replicas:  parseBrokerIDs(replicas),
				})
		}
		for _, k := range slices.Sorted(maps.Keys(keyValues(d, "config"))) {
			value := keyValues(d, "config")[k]
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: k, Value: &value})
		}
		for _, k := range argValues(d, "null") {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: k})
		}
		req.Topics = append(req.Topics, topic)
	}
	records, resp := s.machine.createTopics(s.view(), req)
	for _, r := range resp.Topics {
		s.printResult(r.Topic, r.ErrorCode, r.ErrorMessage)
		if r.ErrorCode == 0 {
			fmt.Fprintf(&s.out, "  id %s, %d partitions, factor %d, %d configs\n",
				shortID(r.TopicID), r.NumPartitions, r.ReplicationFactor, len(r.Configs))
		}
	}
	return records
}

func (s *scenario) createPartitions(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.Version, req.ValidateOnly = 3, d.HasArg("validate-only")
	for _, name := range topicNameArgs(d) {
		topic := kmsg.CreatePartitionsRequestTopic{Topic: name, Count: int32(mustAtoi(argValue(d, "to")))}
		for _, a := range argValues(d, "assign") {
			topic.Assignment = append(topic.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{
				Replicas: parseBrokerIDs(a),
			})
		}
		req.Topics = append(req.Topics, topic)
	}
	records, resp := s.machine.createPartitions(s.view(), req)
	for _, r := range resp.Topics {
		s.printResult(r.Topic, r.ErrorCode, r.ErrorMessage)
	}
	return records
}

func (s *scenario) deleteTopics(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version = 6
	for _, name := range topicNameArgs(d) {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	for _, id := range argValues(d, "ids") {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{TopicID: metadata.UUID{
			0:  0xff,
			15: byte(mustAtoi(id)),
		}})
	}
	records, resp := s.machine.deleteTopics(s.view(), req)
	for _, r := range resp.Topics {
		name := "(no name)"
		if r.Topic != nil {
			name = *r.Topic
		}
		s.printResult(name+" "+shortID(r.TopicID), r.ErrorCode, r.ErrorMessage)
	}
	return records
}

// incrementalAlterConfigs sends IncrementalAlterConfigs.
//
//	alter topic|broker|group|metrics NAME [set=(k=v)] [delete=(k)] [append=(k=v)] [subtract=(k=v)]
func (s *scenario) incrementalAlterConfigs(d *datadriven.TestData) []metadata.Record {
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = configResourceArg(d)
	for _, op := range []kmsg.IncrementalAlterConfigOp{
		kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete,
		kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract,
	} {
		values := keyValues(d, strings.ToLower(op.String()))
		for _, k := range slices.Sorted(maps.Keys(values)) {
			value := strings.ReplaceAll(values[k], "/", ",")
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
				Name:  k,
				Op:    op,
				Value: &value,
			})
		}
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = d.HasArg("validate-only")
	req.Resources = append(req.Resources, r)
	records, resp := s.machine.incrementalAlterConfigs(s.view(), req)
	s.printResult(d.CmdArgs[0].Key, resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
	return records
}

func (s *scenario) alterConfigs(d *datadriven.TestData) []metadata.Record {
	r := kmsg.NewAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = configResourceArg(d)
	values := keyValues(d, "set")
	for _, k := range slices.Sorted(maps.Keys(values)) {
		value := values[k]
		r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: k, Value: &value})
	}
	req := kmsg.NewPtrAlterConfigsRequest()
	req.Resources = append(req.Resources, r)
	records, resp := s.machine.alterConfigs(s.view(), req)
	s.printResult(d.CmdArgs[0].Key, resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
	return records
}

func configResourceArg(d *datadriven.TestData) (kmsg.ConfigResourceType, string) {
	name := ""
	if len(d.CmdArgs) > 1 && len(d.CmdArgs[1].Vals) == 0 && d.CmdArgs[1].Key != "validate-only" {
		name = d.CmdArgs[1].Key
	}
	return map[string]kmsg.ConfigResourceType{
		"topic":   kmsg.ConfigResourceTypeTopic,
		"broker":  kmsg.ConfigResourceTypeBroker,
		"group":   32,
		"metrics": 16,
		"logger":  8,
	}[d.CmdArgs[0].Key], name
}

// printPartitions prints the leader, epochs, replicas, ISR and ELR of every partition.
func (s *scenario) printPartitions(*datadriven.TestData) {
	for t := range sortedTopics(s.image) {
		for i, p := range t.Partitions {
			fmt.Fprintf(&s.out, "%s-%d leader=%d epoch=%d/%d replicas=%v isr=%v elr=%v\n",
				t.Name, i, p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.Replicas, p.ISR, p.ELR)
		}
	}
}

func (s *scenario) printResult(label string, code int16, message *string) {
	if code == 0 {
		fmt.Fprintf(&s.out, "%s: ok\n", label)
		return
	}
	text := "null"
	if message != nil {
		text = *message
	}
	fmt.Fprintf(&s.out, "%s: %s %q\n", label, kerr.TypedErrorForCode(code).Message, text)
}

// formatRecord formats a metadata record as one line of script output.
func formatRecord(rec metadata.Record) string {
	switch r := rec.(type) {
	case *metadata.TopicRecord:
		return fmt.Sprintf("+ topic %s %s", r.Name, shortID(r.TopicID))
	case *metadata.RemoveTopicRecord:
		return "- topic " + shortID(r.TopicID)
	case *metadata.PartitionRecord:
		return fmt.Sprintf("+ partition %s-%d replicas=%v isr=%v leader=%d epochs=%d,%d",
			shortID(r.TopicID), r.PartitionID, r.Replicas, r.ISR, r.Leader, r.LeaderEpoch, r.PartitionEpoch)
	case *metadata.PartitionChangeRecord:
		return "~ partition " + shortID(r.TopicID) + "-" + fmt.Sprint(r.PartitionID) + formatPartitionChange(r)
	case *metadata.ConfigRecord:
		if r.Value == nil {
			return fmt.Sprintf("- config %d/%s %s", r.ResourceType, r.ResourceName, r.Name)
		}
		return fmt.Sprintf("+ config %d/%s %s=%s", r.ResourceType, r.ResourceName, r.Name, *r.Value)
	case *metadata.RegisterBrokerRecord:
		return fmt.Sprintf("+ broker %d epoch=%d fenced=%v", r.BrokerID, r.BrokerEpoch, r.Fenced)
	case *metadata.BrokerRegistrationChangeRecord:
		return fmt.Sprintf("~ broker %d epoch=%d fenced=%d shutdown=%d",
			r.BrokerID, r.BrokerEpoch, r.Fenced, r.InControlledShutdown)
	case *metadata.ProducerIdsRecord:
		return fmt.Sprintf("+ producer ids of broker %d up to %d", r.BrokerID, r.NextProducerID)
	case *metadata.ClearElrRecord:
		return "- eligible replicas of " + strconv.Quote(r.TopicName)
	}
	return fmt.Sprintf("%T %+v", rec, rec)
}

func formatPartitionChange(r *metadata.PartitionChangeRecord) string {
	var b strings.Builder
	for _, f := range []struct {
		name string
		list []int32
	}{
		{"replicas", r.Replicas},
		{"adding", r.AddingReplicas},
		{"removing", r.RemovingReplicas},
		{"isr", r.ISR},
		{"elr", r.EligibleLeaderReplicas},
		{"last-known-elr", r.LastKnownELR},
	} {
		if f.list != nil {
			fmt.Fprintf(&b, " %s=%v", f.name, f.list)
		}
	}
	if r.Leader != nil {
		fmt.Fprintf(&b, " leader=%d", *r.Leader)
	}
	if r.LeaderRecoveryState != nil {
		fmt.Fprintf(&b, " recovery=%d", *r.LeaderRecoveryState)
	}
	return b.String()
}

func shortID(id metadata.UUID) string { return fmt.Sprintf("#%d", id[15]) }

func mustAtoi(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil {
		panic(err)
	}
	return n
}

func topicNameArgs(d *datadriven.TestData) (out []string) {
	for _, a := range d.CmdArgs {
		if len(a.Vals) == 0 && a.Key != "validate-only" {
			out = append(out, a.Key)
		}
		if a.Key == "name" {
			out = append(out, a.Vals...)
		}
	}
	return out
}

func argValue(d *datadriven.TestData, key string) string { return argValues(d, key)[0] }

func argValues(d *datadriven.TestData, key string) []string {
	for _, a := range d.CmdArgs {
		if a.Key == key {
			return a.Vals
		}
	}
	return nil
}

// keyValues parses a script argument of the form key=(a=b, c=d). Values are optional.
func keyValues(d *datadriven.TestData, key string) map[string]string {
	out := map[string]string{}
	for _, kv := range argValues(d, key) {
		k, v, _ := strings.Cut(kv, "=")
		out[k] = v
	}
	return out
}

func parseBrokerIDs(s string) (out []int32) {
	for _, id := range strings.FieldsFunc(s, func(r rune) bool { return r == '/' }) {
		out = append(out, int32(mustAtoi(id)))
	}
	return out
}
