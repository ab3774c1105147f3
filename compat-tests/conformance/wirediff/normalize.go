package wirediff

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// minBrokerTimestamp is 2025-01-01 in Unix milliseconds. Later timestamps are assumed to come from
// the broker's clock, because the corpus uses older ones.
const minBrokerTimestamp = 1_735_689_600_000

// timestampRangePattern matches the clock-dependent part of an invalid timestamp error message.
var timestampRangePattern = regexp.MustCompile(`within \[-?\d{13,}, -?\d{13,}\]`)

func maskTime(ms int64) string {
	if ms >= minBrokerTimestamp {
		return "<now>"
	}
	return strconv.FormatInt(ms, 10)
}

func maskProducerID(id int64) string {
	if id < 0 {
		return strconv.FormatInt(id, 10)
	}
	return "<pid>"
}

// volatileConfigs lists the configs whose values differ between any two brokers.
var volatileConfigs = map[string]bool{
	"log.dirs":                            true,
	"log.dir":                             true,
	"listeners":                           true,
	"advertised.listeners":                true,
	"metadata.log.dir":                    true,
	"controller.quorum.bootstrap.servers": true,
	"controller.quorum.voters":            true,
	"listener.security.protocol.map":      true,
	"controller.listener.names":           true,
}

// volatileQuorumFields lists, by struct type, the DescribeQuorum response fields that differ
// between runs.
var volatileQuorumFields = map[string][]string{
	"DescribeQuorumResponseTopicPartition": {"HighWatermark", "LeaderEpoch"},
	"DescribeQuorumResponseTopicPartitionReplicaState": {
		"ReplicaDirectoryID", "LogEndOffset", "LastFetchTimestamp", "LastCaughtUpTimestamp",
	},
}

// normalizer converts a response to maps, lists and strings. It omits fields with default values,
// masks volatile fields and sorts the lists in unorderedElementTypes.
type normalizer struct {
	topicNames map[[16]byte]string // Topic names by topic ID.
	port       int32               // port is the broker's port, which is masked in responses.
	// nodesByPort maps the ports of a cluster to their node IDs. It is nil for a single broker.
	nodesByPort map[int32]int32
	// prefix starts the names of this scenario's topics and groups. Those of other scenarios are
	// omitted from responses.
	prefix string
	// members maps each random member ID to the number that replaces it in recordings.
	members map[string]int
	apiKeys map[int16]bool // API keys compared in ApiVersions responses.
	// sortAll enables sorting of every list, not only of those in unorderedElementTypes.
	sortAll bool
}

func (t *normalizer) normalize(resp kmsg.Response) map[string]any {
	return t.normalizeStruct(reflect.ValueOf(resp).Elem())
}

func (t *normalizer) normalizeStruct(v reflect.Value) map[string]any {
	defaults := reflect.New(v.Type())
	if d, ok := defaults.Interface().(interface{ Default() }); ok {
		d.Default()
	}
	out := map[string]any{}
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		f := v.Field(i)
		if name == "Version" {
			continue
		}
		if name == "UnknownTags" {
			if tags := f.Interface().(kmsg.Tags); tags.Len() > 0 {
				out["UnknownTags"] = tags.Len()
			}
			continue
		}
		if reflect.DeepEqual(f.Interface(), defaults.Elem().Field(i).Interface()) {
			continue
		}
		out[name] = t.normalizeValue(name, f)
	}
	for _, name := range volatileQuorumFields[v.Type().Name()] {
		if out[name] != nil {
			out[name] = "<of this quorum>"
		}
	}
	if name, _ := out["Name"].(string); volatileConfigs[name] && out["Value"] != nil {
		out["Value"] = "<of this broker>"
	}
	if name, _ := out["Name"].(string); volatileConfigs[name] {
		delete(out, "ConfigSynonyms")
	}
	return out
}

func (t *normalizer) normalizeValue(name string, v reflect.Value) any {
	switch x := v.Interface().(type) {
	case [16]byte:
		if topic, ok := t.topicNames[x]; ok {
			return "<id of " + topic + ">"
		}
		return "<id " + hex.EncodeToString(x[:]) + ">"
	case []byte:
		if name == "RecordBatches" || name == "Records" {
			return describeRecords(x)
		}
		if name == "HMAC" && len(x) > 0 {
			return "<secret>"
		}
		return "0x" + hex.EncodeToString(x)
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return t.normalizeValue(name, v.Elem())
	case reflect.Struct:
		return t.normalizeStruct(v)
	case reflect.Slice:
		return t.normalizeList(name, v)
	case reflect.String:
		return t.normalizeString(name, v.String())
	case reflect.Bool:
		return v.Bool()
	case reflect.Uint16:
		if name == "Port" {
			return "<port>"
		}
		return strconv.FormatUint(v.Uint(), 10)
	case reflect.Float64:
		return strconv.FormatFloat(v.Float(), 'g', -1, 64)
	default:
		return t.normalizeInt(name, v.Int())
	}
}

func (t *normalizer) normalizeString(name, s string) string {
	switch name {
	case "ClusterID":
		return "<cluster>"
	case "Dir", "LogDir":
		return "<dir>"
	}
	if (name == "MemberID" || name == "LeaderID" || name == "TokenID") && base64UUIDPattern.MatchString(s) {
		return t.maskMemberID(s)
	}
	if uuidPattern.MatchString(s) {
		return uuidPattern.ReplaceAllStringFunc(s, t.maskMemberID)
	}
	if clusterAuthErrorPattern.MatchString(s) {
		return "Cluster authorization failed."
	}
	if unreachableVoterPattern.MatchString(s) {
		return "The new voter does not answer."
	}
	s = voterDirectoryPattern.ReplaceAllString(s, "${1}<directory>")
	return timestampRangePattern.ReplaceAllString(s, "within <now less x, now plus y>")
}

// clusterAuthErrorPattern matches Kafka's cluster authorization errors that include a dump of the
// request.
var clusterAuthErrorPattern = regexp.MustCompile(`^Request Request\(.* needs [A-Z_]+ permission\.$`)

// unreachableVoterPattern matches Kafka's two errors for an unreachable voter; the message changes
// after the first attempt.
var unreachableVoterPattern = regexp.MustCompile(
	`^Aborted add voter operation for|^New voter .* is not ready to receive requests$`)

// voterDirectoryPattern matches the random directory ID in Kafka's description of the voter set.
var voterDirectoryPattern = regexp.MustCompile(`(set of voters \[ReplicaKey\(id=\d+, directoryId=)[A-Za-z0-9_-]{22}`)

// uuidPattern matches the random part of a classic member ID.
var uuidPattern = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`)

// base64UUIDPattern matches broker-generated KIP-848 member IDs and delegation token IDs.
var base64UUIDPattern = regexp.MustCompile(`^[A-Za-z0-9_-]{22}$`)

// maskMemberID replaces a member ID with a number assigned in order of first appearance.
func (t *normalizer) maskMemberID(id string) string {
	if t.members[id] == 0 {
		t.members[id] = len(t.members) + 1
	}
	return fmt.Sprintf("<%d>", t.members[id])
}

func (t *normalizer) normalizeInt(name string, n int64) any {
	switch {
	case name == "ErrorCode" || name == "AcknowledgeErrorCode":
		text := strconv.FormatInt(n, 10)
		if e := kerr.TypedErrorForCode(int16(n)); e != nil {
			text = e.Message + " " + text
		}
		return text
	case name == "Port" && t.nodesByPort[int32(n)] != 0:
		return fmt.Sprintf("<port of %d>", t.nodesByPort[int32(n)])
	case name == "ControllerID" && t.nodesByPort != nil && n > 0 && n != int64(controllerID):
		return "<a broker>" // Kafka chooses a live broker at random.
	case name == "Port" && int32(n) == t.port:
		return "<port>"
	case (name == "TotalBytes" || name == "UsableBytes") && n >= 0:
		return "<bytes>"
	case name == "SessionID":
		return "<session>"
	case name == "ProducerID":
		return maskProducerID(n)
	case (name == "ExpiryTimestamp" || name == "MaxTimestamp") && n >= minBrokerTimestamp:
		return fmt.Sprintf("<in %d min>", time.Until(time.UnixMilli(n)).Round(time.Minute)/time.Minute)
	case name == "FinalizedFeaturesEpoch" && n >= 0:
		return "<epoch>"
	case (name == "LogAppendTime" || name == "Timestamp" || name == "LogAppendTimeMs" || name == "LastTimestamp" ||
		name == "StartTimestamp" || name == "IssueTimestamp") &&
		n >= minBrokerTimestamp:
		return "<now>"
	}
	return strconv.FormatInt(n, 10)
}

func (t *normalizer) normalizeList(name string, v reflect.Value) any {
	if v.IsNil() {
		return nil
	}
	type entry struct {
		key   string
		value any
	}
	entries := []entry{}
	for i := range v.Len() {
		e := v.Index(i)
		key, keep := t.sortKey(name, e)
		if keep {
			entries = append(entries, entry{key, t.normalizeValue(name, e)})
		}
	}
	if t.sortAll || unorderedElementTypes[v.Type().Elem().Name()] || name == "SubscribedTopics" {
		slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.key, b.key) })
	}
	out := make([]any, 0, len(entries))
	for _, e := range entries {
		out = append(out, e.value)
	}
	return out
}

// unorderedElementTypes lists the element types of arrays that Kafka fills from a hash map. All
// other arrays are compared in wire order.
var unorderedElementTypes = map[string]bool{
	"AddPartitionsToTxnResponseTopicPartition":                             true,
	"AddPartitionsToTxnResponseTransactionTopicPartition":                  true,
	"AlterClientQuotasResponseEntry":                                       true,
	"AlterClientQuotasResponseEntryEntity":                                 true,
	"AlterReplicaLogDirsResponseTopic":                                     true,
	"AlterReplicaLogDirsResponseTopicPartition":                            true,
	"ApiVersionsResponseFinalizedFeature":                                  true,
	"ApiVersionsResponseSupportedFeature":                                  true,
	"AssignmentTopicPartition":                                             true,
	"ConsumerGroupDescribeResponseGroup":                                   true,
	"ConsumerGroupDescribeResponseGroupMember":                             true,
	"ConsumerGroupHeartbeatResponseAssignmentTopic":                        true,
	"CreatePartitionsResponseTopic":                                        true,
	"DeleteACLsResponseResultMatchingACL":                                  true,
	"DeleteGroupsResponseGroup":                                            true,
	"DeleteTopicsResponseTopic":                                            true,
	"DescribeACLsResponseResource":                                         true,
	"DescribeACLsResponseResourceACL":                                      true,
	"DescribeClientQuotasResponseEntry":                                    true,
	"DescribeClientQuotasResponseEntryEntity":                              true,
	"DescribeClientQuotasResponseEntryValue":                               true,
	"DescribeConfigsResponseResourceConfig":                                true,
	"DescribeDelegationTokenResponseTokenDetail":                           true,
	"DescribeGroupsResponseGroup":                                          true,
	"DescribeGroupsResponseGroupMember":                                    true,
	"DescribeLogDirsResponseDirTopic":                                      true,
	"DescribeLogDirsResponseDirTopicPartition":                             true,
	"JoinGroupResponseMember":                                              true,
	"ListConfigResourcesResponseConfigResource":                            true,
	"ListGroupsResponseGroup":                                              true,
	"ListOffsetsResponseTopicPartition":                                    true,
	"MetadataResponseTopic":                                                true,
	"OffsetFetchResponseGroupTopic":                                        true,
	"OffsetFetchResponseGroupTopicPartition":                               true,
	"OffsetFetchResponseTopicPartition":                                    true,
	"ProduceResponseTopicPartition":                                        true,
	"AlterShareGroupOffsetsResponseTopicPartition":                         true,
	"DeleteShareGroupOffsetsResponseTopic":                                 true,
	"DescribeShareGroupOffsetsResponseGroupTopic":                          true,
	"DescribeShareGroupOffsetsResponseGroupTopicPartition":                 true,
	"ShareFetchResponseTopic":                                              true,
	"ShareFetchResponseTopicPartition":                                     true,
	"StreamsGroupDescribeResponseGroup":                                    true,
	"StreamsGroupDescribeResponseGroupMember":                              true,
	"StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition": true,
	"ShareGroupDescribeResponseGroup":                                      true,
	"ShareGroupDescribeResponseGroupMember":                                true,
	"ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition":        true,
	"ShareGroupHeartbeatResponseAssignmentTopicPartition":                  true,
}

// sortKey returns the sort key of a list element and reports whether the element is compared.
func (t *normalizer) sortKey(list string, e reflect.Value) (string, bool) {
	switch x := e.Interface().(type) {
	case kmsg.ApiVersionsResponseApiKey:
		return fmt.Sprintf("%05d", x.ApiKey), t.apiKeys[x.ApiKey]
	case kmsg.MetadataResponseTopic:
		return t.topicKey(x.Topic, x.TopicID)
	case kmsg.DescribeTopicPartitionsResponseTopic:
		return t.topicKey(x.Topic, x.TopicID)
	case kmsg.ElectLeadersResponseTopic:
		return x.Topic, strings.HasPrefix(x.Topic, t.prefix)
	case kmsg.ListConfigResourcesResponseConfigResource:
		kind := kmsg.ConfigResourceType(x.Type)
		inScope := kind == kmsg.ConfigResourceTypeBroker ||
			kind == kmsg.ConfigResourceTypeBrokerLogger ||
			strings.HasPrefix(x.Name, t.prefix)
		return kind.String() + x.Name, inScope
	case kmsg.ListGroupsResponseGroup:
		return x.Group, strings.HasPrefix(x.Group, t.prefix)
	case kmsg.DescribeLogDirsResponseDirTopic:
		return x.Topic, strings.HasPrefix(x.Topic, t.prefix)
	case kmsg.DescribeClientQuotasResponseEntry:
		return entityKey(x.Entity, func(e kmsg.DescribeClientQuotasResponseEntryEntity) (string, *string) {
			return e.Type, e.Name
		}), true
	case kmsg.DescribeDelegationTokenResponseTokenDetail:
		return fmt.Sprintf("%s %v %d", x.PrincipalName, x.Renewers, x.MaxTimestamp-x.IssueTimestamp), true
	case kmsg.DescribeClientQuotasResponseEntryValue:
		return x.Key, true
	case kmsg.AlterClientQuotasResponseEntry:
		return entityKey(x.Entity, func(e kmsg.AlterClientQuotasResponseEntryEntity) (string, *string) {
			return e.Type, e.Name
		}), true
	}
	if list == "SubscribedTopics" {
		return e.String(), true
	}
	if list == "ConfigSynonyms" || list == "ErrorRecords" || e.Kind() != reflect.Struct {
		return "", true
	}
	key := ""
	for i := range e.NumField() {
		f := e.Field(i)
		switch e.Type().Field(i).Name {
		case "Topic", "Name", "ResourceName", "Group", "GroupID", "Principal", "Host", "Type":
			if f.Kind() == reflect.Pointer {
				if f.IsNil() {
					continue
				}
				f = f.Elem()
			}
			key += f.String() + "\x00"
		case "MemberID":
			key += t.normalizeString("MemberID", f.String()) + "\x00"
		case "Partition", "NodeID", "ReplicaID", "ResourceType", "ErrorCode", "ResourcePatternType", "Operation":
			key += fmt.Sprintf("%010d\x00", f.Int()+1)
		case "TopicID":
			key += t.topicNames[f.Interface().([16]byte)] + "\x00"
		}
	}
	return key, true
}

func (t *normalizer) topicKey(name *string, id [16]byte) (string, bool) {
	if name == nil {
		return t.topicNames[id], true
	}
	inScope := strings.HasPrefix(*name, t.prefix) || !strings.Contains(*name, ".")
	return *name, inScope && !strings.HasPrefix(*name, "__")
}

// flattenJSON adds each leaf of the decoded JSON value v to leaves, keyed by its path.
func flattenJSON(path string, v any, leaves map[string]string) {
	switch x := v.(type) {
	case map[string]any:
		for k, e := range x {
			flattenJSON(strings.TrimPrefix(path+"."+k, "."), e, leaves)
		}
		if len(x) == 0 {
			leaves[path] = "{}"
		}
	case []any:
		for i, e := range x {
			elemPath := fmt.Sprintf("%s[%d]", path, i)
			// Index by name so that an extra entry does not shift the others. Config synonyms keep
			// their positions because they are ordered and may share a name.
			if m, ok := e.(map[string]any); ok && m["Name"] != nil && !strings.HasSuffix(path, "ConfigSynonyms") {
				elemPath = fmt.Sprintf("%s[%s]", path, m["Name"])
			}
			if m, ok := e.(map[string]any); ok && m["ApiKey"] != nil {
				elemPath = fmt.Sprintf("%s[%s]", path, m["ApiKey"])
			}
			flattenJSON(elemPath, e, leaves)
		}
		if len(x) == 0 {
			leaves[path] = "[]"
		}
	default:
		text, _ := json.Marshal(x)
		leaves[path] = string(text)
	}
}
