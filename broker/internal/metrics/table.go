package metrics

import (
	"slices"
	"strings"

	"minikafka/broker/internal/network"
	"minikafka/controller"
	"minikafka/metadata"
	"minikafka/replication"
)

// kind is Prometheus' type of a metric.
type kind string

const (
	counter   kind = "counter"
	gauge     kind = "gauge"
	histogram kind = "histogram"
	summary   kind = "summary"
)

// metric is a row of the table: a family of series.
type metric struct {
	name   string
	kind   kind
	labels string // with commas between; of a topic's, the sum of all has none
	help   string
	write  func(*scrape) // adds its series
}

// metricTable is every metric beside Go's own and the process's. Names are those that jmx_exporter gives Apache Kafka's with the usual rules,
// and kafka_exporter's; what neither has begins with minikafka_. docs/reference/metrics.md derives from it.
func metricTable() []metric {
	return slices.Concat(brokerMetrics(), clusterMetrics(), requestMetrics())
}

// names are a row's. Strimzi's rules for jmx_exporter have no _ in the names of three groups, others do: such rows are there under both.
func (m *metric) names() []string {
	for _, group := range []string{"raft_metrics", "raft_channel_metrics", "broker_metadata_metrics"} {
		if before, after, ok := strings.Cut(m.name, "kafka_server_"+group); ok && before == "" {
			return []string{m.name, "kafka_server_" + strings.ReplaceAll(group, "_", "") + after}
		}
	}
	return []string{m.name}
}

func brokerMetrics() []metric {
	const topic, partition = "topic", "topic,partition"
	return []metric{
		{"kafka_server_kafkaserver_brokerstate", gauge, "", "Where the node is in its life: 1 starting, 2 recovery, 3 running, 6 controlled shutdown, 7 shutting down.", (*scrape).brokerState},

		{"kafka_server_brokertopicmetrics_messagesin_total", counter, topic, "Records that were appended as leader.", traffic(replication.Messages)},
		{"kafka_server_brokertopicmetrics_bytesin_total", counter, topic, "Bytes of records that were appended as leader.", traffic(replication.BytesIn)},
		{"kafka_server_brokertopicmetrics_bytesout_total", counter, topic, "Bytes of records that consumers were answered.", traffic(replication.BytesOut)},
		{"kafka_server_brokertopicmetrics_bytesrejected_total", counter, topic, "Bytes of batches that were larger than max.message.bytes.", traffic(replication.BytesRejected)},
		{"kafka_server_brokertopicmetrics_totalproducerequests_total", counter, topic, "Appends that were asked for, one for each partition of a request.", traffic(replication.Produces)},
		{"kafka_server_brokertopicmetrics_failedproducerequests_total", counter, topic, "Appends that were refused for what was in the records, or for too few in-sync replicas.", traffic(replication.FailedProduces)},
		{"kafka_server_brokertopicmetrics_totalfetchrequests_total", counter, topic, "Reads, one for each partition of a request, and again when a request that waits looks again.", traffic(replication.Fetches)},
		{"kafka_server_brokertopicmetrics_failedfetchrequests_total", counter, topic, "Reads that the disk failed.", traffic(replication.FailedFetches)},
		{"kafka_server_brokertopicmetrics_replicationbytesin_total", counter, "", "Bytes of records that were fetched from other brokers.", total(replication.ReplicaBytesIn)},
		{"kafka_server_brokertopicmetrics_replicationbytesout_total", counter, "", "Bytes of records that other brokers were answered.", total(replication.ReplicaBytesOut)},

		{"kafka_server_replicamanager_partitioncount", gauge, "", "Replicas on this broker.", replicas(func(*replica) bool { return true })},
		{"kafka_server_replicamanager_leadercount", gauge, "", "Partitions that this broker leads.", replicas((*replica).leads)},
		{"kafka_server_replicamanager_underreplicatedpartitions", gauge, "", "Of these, those with replicas that are not in sync.", replicas((*replica).underReplicated)},
		{"kafka_server_replicamanager_underminisrpartitioncount", gauge, "", "Of these, those that refuse acks=all: fewer than min.insync.replicas are in sync.", replicas((*replica).underMinISR)},
		{"kafka_server_replicamanager_atminisrpartitioncount", gauge, "", "Of these, those that would refuse it with one in-sync replica less.", replicas((*replica).atMinISR)},
		{"kafka_server_replicamanager_offlinereplicacount", gauge, "", "Replicas on this broker whose log cannot be used.", replicas((*replica).offline)},
		{"kafka_server_replicamanager_isrshrinks_total", counter, "", "How often this broker asked for a smaller ISR.", ofBroker(func(s *scrape) int64 { return s.Partitions.Changes().Shrinks.Load() })},
		{"kafka_server_replicamanager_isrexpands_total", counter, "", "How often it asked for a larger one.", ofBroker(func(s *scrape) int64 { return s.Partitions.Changes().Expands.Load() })},
		{"kafka_server_replicafetchermanager_maxlag", gauge, "", "Records that the replica which is farthest behind its leader's high watermark lacks.", ofBroker((*scrape).maxLag)},
		{"kafka_log_logmanager_offlinelogdirectorycount", gauge, "", "Log directories that failed.", ofBroker((*scrape).offlineDirs)},
		{"minikafka_log_directory_usable_bytes", gauge, "directory", "Bytes that are free in the file system of a log directory.", (*scrape).usableBytes},
		{"minikafka_certificate_end_seconds", gauge, "listener", "When the certificate of a listener with TLS ends, in seconds since 1970.", (*scrape).certificateEnds},
		{"kafka_server_kafkaserver_linux_disk_read_bytes", gauge, "", "Bytes that the process had disks read, on Linux, which counts them.", diskBytes("read_bytes")},
		{"kafka_server_kafkaserver_linux_disk_write_bytes", gauge, "", "Those that it had them write.", diskBytes("write_bytes")},

		{"kafka_log_log_size", gauge, partition, "Bytes of a log on this broker.", logs(func(r *replica) int64 { return r.p.Log().SizeBytes() })},
		{"kafka_log_log_logstartoffset", gauge, partition, "Its first offset.", logs(func(r *replica) int64 { return r.p.Log().LogStartOffset() })},
		{"kafka_log_log_logendoffset", gauge, partition, "The offset after its last record.", logs(func(r *replica) int64 { return r.p.Log().LogEndOffset() })},
		{"kafka_cluster_partition_replicascount", gauge, partition, "Replicas of a partition that this broker leads.", led(func(r *replica) int64 { return int64(len(r.state.Replicas)) })},
		{"kafka_cluster_partition_insyncreplicascount", gauge, partition, "Those in sync.", led(func(r *replica) int64 { return int64(len(r.state.ISR)) })},
		{"kafka_cluster_partition_underreplicated", gauge, partition, "1: some are not in sync.", led(func(r *replica) int64 { return one(r.underReplicated()) })},
		{"kafka_cluster_partition_underminisr", gauge, partition, "1: it refuses acks=all.", led(func(r *replica) int64 { return one(r.underMinISR()) })},
		{"kafka_cluster_partition_atminisr", gauge, partition, "1: it would with one in-sync replica less.", led(func(r *replica) int64 { return one(r.atMinISR()) })},

		{"kafka_topic_partitions", gauge, topic, "Partitions of a topic, from the leader of the first.", (*scrape).topicPartitions},
		{"kafka_topic_partition_current_offset", gauge, partition, "The high watermark, from the leader, as all of these.", logsLed(func(r *replica) int64 { _, hw, _, _ := r.p.Offsets(); return hw })},
		{"kafka_topic_partition_oldest_offset", gauge, partition, "The first offset.", logsLed(func(r *replica) int64 { return r.p.Log().LogStartOffset() })},
		{"kafka_topic_partition_leader", gauge, partition, "The leader's node id.", led(func(r *replica) int64 { return int64(r.state.Leader) })},
		{"kafka_topic_partition_leader_is_preferred", gauge, partition, "1: the leader is the first replica.", led(func(r *replica) int64 { return one(r.state.Leader == r.state.Replicas[0]) })},
		{"kafka_topic_partition_replicas", gauge, partition, "Replicas.", led(func(r *replica) int64 { return int64(len(r.state.Replicas)) })},
		{"kafka_topic_partition_in_sync_replica", gauge, partition, "Those in sync.", led(func(r *replica) int64 { return int64(len(r.state.ISR)) })},
		{"kafka_topic_partition_under_replicated_partition", gauge, partition, "1: some are not in sync.", led(func(r *replica) int64 { return one(r.underReplicated()) })},
	}
}

func clusterMetrics() []metric {
	return []metric{
		{"kafka_coordinator_group_groupmetadatamanager_numgroups", gauge, "", "Groups that this broker coordinates.", groupsIn()},
		{"kafka_coordinator_group_groupmetadatamanager_numgroupsstable", gauge, "", "Of these, the stable ones.", groupsIn("Stable")},
		{"kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance", gauge, "", "Those that wait for members to join.", groupsIn("PreparingRebalance")},
		{"kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance", gauge, "", "Those that wait for their leader's assignment.", groupsIn("CompletingRebalance")},
		{"kafka_coordinator_group_groupmetadatamanager_numgroupsempty", gauge, "", "Those without members.", groupsIn("Empty")},
		{"kafka_coordinator_group_groupmetadatamanager_numgroupsdead", gauge, "", "Those that are about to go.", groupsIn("Dead")},
		{"kafka_consumergroup_members", gauge, "consumergroup", "Members of a group, from its coordinator, as all of these.", (*scrape).groupMembers},
		{"kafka_consumergroup_current_offset_sum", gauge, "consumergroup,topic", "The sum of the offsets that it has committed of a topic.", sumOfOffsets((*scrape).committed)},
		{"kafka_consumergroup_current_offset", gauge, "consumergroup,topic,partition", "The offset that it has committed.", ofOffsets((*scrape).committed)},
		{"kafka_consumergroup_lag", gauge, "consumergroup,topic,partition", "Records between that and the high watermark; none where the coordinator has no replica of the partition.", ofOffsets((*scrape).behind)},
		{"kafka_consumergroup_lag_sum", gauge, "consumergroup,topic", "The sum of these.", sumOfOffsets((*scrape).behind)},

		{"kafka_controller_kafkacontroller_activecontrollercount", gauge, "", "1 on the active controller, 0 on the others.", ofController(func(s *scrape) int64 { id, _ := s.Controller.Leader(); return one(id == s.NodeID) })},
		{"kafka_controller_kafkacontroller_activebrokercount", gauge, "", "Brokers that serve, as each controller knows it.", ofController(func(s *scrape) int64 { return s.brokers(func(b *metadata.Broker) bool { return !b.Fenced }) })},
		{"kafka_controller_kafkacontroller_fencedbrokercount", gauge, "", "Brokers that are registered and do not.", ofController(func(s *scrape) int64 { return s.brokers(func(b *metadata.Broker) bool { return b.Fenced }) })},
		{"kafka_controller_kafkacontroller_globaltopiccount", gauge, "", "Topics of the cluster.", ofController(func(s *scrape) int64 { return int64(s.Image.TopicCount()) })},
		{"kafka_controller_kafkacontroller_globalpartitioncount", gauge, "", "Partitions of the cluster.", ofController(func(s *scrape) int64 { return s.everywhere(func(*metadata.Partition) bool { return true }) })},
		{"kafka_controller_kafkacontroller_offlinepartitionscount", gauge, "", "Partitions without a leader.", ofController(func(s *scrape) int64 { return s.everywhere(func(p *metadata.Partition) bool { return p.Leader < 0 }) })},
		{"kafka_controller_kafkacontroller_preferredreplicaimbalancecount", gauge, "", "Partitions that their first replica does not lead.", ofController(func(s *scrape) int64 {
			return s.everywhere(func(p *metadata.Partition) bool { return p.Leader != p.Replicas[0] })
		})},
		{"kafka_controller_kafkacontroller_metadataerrorcount", gauge, "", "Changes of the metadata that failed for a bug, and what ended the quorum.", ofController(func(s *scrape) int64 { return s.now.quorum.Errors })},
		{"kafka_controller_controllerstats_uncleanleaderelections_total", counter, "", "Leaders that this controller elected although they may lack records.", ofController(func(s *scrape) int64 { return s.now.quorum.UncleanElections })},
		{"kafka_brokers", gauge, "", "Brokers that are registered.", ofController(func(s *scrape) int64 { return s.brokers(func(*metadata.Broker) bool { return true }) })},
		{"kafka_broker_info", gauge, "address,id", "1 for each of them, with the address of its first listener.", (*scrape).brokerInfo},
		{"kafka_server_raft_metrics_current_state", gauge, "current_state", "1 for what this controller is: leader, follower, observer (no voter), candidate, prospective, unattached or unattached-voted.", (*scrape).quorumState},
		{"kafka_server_raft_metrics_current_leader", gauge, "", "The active controller's node id; -1: none is known.", ofController(func(s *scrape) int64 { id, _ := s.Controller.Leader(); return int64(id) })},
		{"kafka_server_raft_metrics_current_epoch", gauge, "", "Its epoch.", ofController(func(s *scrape) int64 { _, epoch := s.Controller.Leader(); return int64(epoch) })},
		{"kafka_server_raft_metrics_current_vote", gauge, "", "For whom this controller votes in the epoch; -1: for nobody, or it follows a leader.", ofController(func(s *scrape) int64 { return int64(s.now.quorum.Vote) })},
		{"kafka_server_raft_metrics_high_watermark", gauge, "", "How far the metadata log is committed, as this controller knows it.", ofController(func(s *scrape) int64 { return s.now.quorum.HighWatermark })},
		{"kafka_server_raft_metrics_log_end_offset", gauge, "", "The end of its copy.", ofController(func(s *scrape) int64 { return s.now.quorum.LogEndOffset })},
		{"kafka_server_raft_metrics_commit_latency_avg", gauge, "", "Milliseconds until what it wrote as the active controller was committed, of the last minute or two.", (*scrape).commitLatency},
		{"kafka_server_raft_metrics_append_records_rate", gauge, "", "Records a second that it wrote as the active controller, of the last minute or two.", quorumRate(func(c *controller.Counts) int64 { return c.Appended })},
		{"kafka_server_raft_metrics_fetch_records_rate", gauge, "", "Records a second that it took from another one.", quorumRate(func(c *controller.Counts) int64 { return c.Fetched })},
		{"kafka_server_raft_metrics_election_latency_max", gauge, "", "Milliseconds that the last election took in which it stood.", ofController(func(s *scrape) int64 { return s.now.quorum.Election.Milliseconds() })},
		{"kafka_server_raft_channel_metrics_incoming_byte_total", counter, "", "Bytes of what controllers answered this one.", ofController(func(s *scrape) int64 { return s.QuorumTraffic.BytesIn.Load() })},
		{"kafka_server_raft_channel_metrics_outgoing_byte_total", counter, "", "Bytes of what it asked them.", ofController(func(s *scrape) int64 { return s.QuorumTraffic.BytesOut.Load() })},
		{"kafka_server_raft_channel_metrics_request_total", counter, "", "Requests that it sent them.", ofController(func(s *scrape) int64 { return s.QuorumTraffic.Requests.Load() })},
		{"kafka_server_raft_channel_metrics_response_total", counter, "", "Answers to these.", ofController(func(s *scrape) int64 { return s.QuorumTraffic.Responses.Load() })},
		{"kafka_server_broker_metadata_metrics_last_applied_record_offset", gauge, "", "How far in the metadata log this node is.", (*scrape).applied},
	}
}

// requestMetrics are of all listeners, those of controllers too.
func requestMetrics() []metric {
	return []metric{
		{"kafka_server_socket_server_metrics_connection_count", gauge, "listener", "Open connections.", (*scrape).connections},
		{"kafka_network_requestmetrics_requests_total", counter, "request,version", "Requests.", (*scrape).requests},
		{"kafka_network_requestmetrics_errors_total", counter, "request,error", "Error codes in answers, with those of each topic and partition; NONE is where all went well.", (*scrape).errors},
		{"kafka_network_requestmetrics_totaltimems", summary, "request,quantile", "Milliseconds from a whole request to its answer, of the last minute or two, as all of these.", timesOf((*network.APIStats).TotalTime)},
		{"kafka_network_requestmetrics_localtimems", summary, "request,quantile", "Of these, those in which the request was worked on.", timesOf((*network.APIStats).LocalTime)},
		{"kafka_network_requestmetrics_remotetimems", summary, "request,quantile", "Those in which it waited for others: records, replicas, members.", timesOf((*network.APIStats).RemoteTime)},
		{"kafka_network_requestmetrics_requestqueuetimems", summary, "request,quantile", "Those in which a large request waited for memory. Nothing else has to wait for its turn.", timesOf((*network.APIStats).RequestQueueTime)},
		{"kafka_network_requestmetrics_responsequeuetimems", summary, "request,quantile", "Milliseconds in which an answer waited for those of earlier requests.", timesOf((*network.APIStats).ResponseQueueTime)},
		{"kafka_network_requestmetrics_responsesendtimems", summary, "request,quantile", "Milliseconds until the client had taken it. Of answers that are sent together the last counts.", timesOf((*network.APIStats).ResponseSendTime)},
		{"kafka_network_requestchannel_requestqueuesize", gauge, "", "Requests that wait for memory.", (*scrape).waiting},
		{"kafka_network_socketserver_networkprocessoravgidle_percent", gauge, "", "The part of its processors that the process did not use in the last minute or two, from 0 to 1: it has no threads for the network alone.", (*scrape).idle},
		{"kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", gauge, "", "The same: nor has it any for requests alone.", (*scrape).idle},
		{"minikafka_request_duration_seconds", histogram, "request", "From a whole request to its answer, with what it waits for: records, replicas, members.", (*scrape).durations},
	}
}

// Names are those of the table.
func Names() (names []string) {
	for _, m := range metricTable() {
		names = append(names, m.name)
	}
	return names
}
