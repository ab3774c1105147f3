package kafkatests;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import kafka.cluster.Partition;
import kafka.server.BrokerServer;
import kafka.server.KafkaConfig;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.common.message.OffsetCommitRequestData;
import org.apache.kafka.common.message.OffsetCommitRequestData.OffsetCommitRequestPartition;
import org.apache.kafka.common.message.OffsetCommitRequestData.OffsetCommitRequestTopic;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.internal.FileRecords;
import org.apache.kafka.common.requests.FetchRequest;
import org.apache.kafka.common.requests.FetchResponse;
import org.apache.kafka.common.requests.OffsetCommitRequest;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.server.HostedPartition;
import org.apache.kafka.server.ProcessRole;
import org.apache.kafka.storage.internals.checkpoint.OffsetCheckpointFile;
import org.apache.kafka.storage.internals.checkpoint.PartitionMetadataFile;
import org.apache.kafka.storage.internals.log.LogCleaner;
import org.apache.kafka.storage.internals.log.LogDirFailureChannel;
import org.apache.kafka.storage.internals.log.LogFileUtils;
import org.apache.kafka.storage.internals.log.LogSegment;
import org.apache.kafka.storage.internals.log.ProducerStateManagerConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/**
 * Stand-ins for a broker's ReplicaManager, LogManager, partitions and logs. Those that change a log for a test's
 * setup do it as an operator would, through requests or the file system.
 */
final class Replicas {
    /** The last Fetch version that identifies topics by name. */
    private static final short FETCH_VERSION = 12;

    private final Node node;

    Replicas(Node node) {
        this.node = node;
    }

    StandIn replicaManager() {
        return new StandIn(ReplicaManager.class)
            .getter("metadataCache", node::metadataCache)
            .getter("logManager", this::logManager)
            .method("onlinePartition", args -> partition((TopicPartition) args[0]))
            .method("getPartition", args -> partition((TopicPartition) args[0])
                .<Object>map(partition -> new HostedPartition.Online<>(partition.instance()))
                .orElse(new HostedPartition.None<>()))
            .method("handleLogDirFailure", args -> failLogDir((String) args[0]))
            .getter("checkpointHighWatermarks", this::awaitHighWatermarkCheckpoints)
            .method("getLog", args -> log((TopicPartition) args[0], false))
            .method("localLog", args -> log((TopicPartition) args[0], false))
            .method("localLogOrException", args -> log((TopicPartition) args[0], false)
                .orElseThrow(Errors.NOT_LEADER_OR_FOLLOWER::exception));
    }

    StandIn logManager() throws NoSuchMethodException {
        // The class has moved between Kafka's versions.
        return new StandIn(BrokerServer.class.getMethod("logManager").getReturnType())
            .method("getLog", args -> log((TopicPartition) args[0], args.length > 1 && (boolean) args[1]))
            .getter("cleaner", () -> new StandIn(LogCleaner.class)
                .method("awaitCleaned", args -> awaitCleaned((TopicPartition) args[0], (long) args[1])))
            .getter("producerStateManagerConfig", this::producerStateManagerConfig)
            .getter("liveLogDirs", this::liveLogDirs)
            .method("isLogDirOnline", args -> liveLogDirs().contains(new File((String) args[0])));
    }

    /** Lets one test wait for a dynamic config, whose effect it then checks through requests. */
    private ProducerStateManagerConfig producerStateManagerConfig() throws Exception {
        if (!Harness.isCalledBy("testDynamicProducerIdExpirationMs")) {
            throw new Unsupported("LogManager.producerStateManagerConfig");
        }
        KafkaConfig config = Servers.withDynamicConfigs(node);
        return new ProducerStateManagerConfig(config.getInt("producer.id.expiration.ms"),
            config.getBoolean("transaction.partition.verification.enable"));
    }

    StandIn logDirFailureChannel() {
        return new StandIn(LogDirFailureChannel.class)
            .method("maybeAddOfflineLogDir", args -> failLogDir((String) args[0]))
            .method("hasOfflineLogDir", args -> !liveLogDirs().contains(new File((String) args[0])));
    }

    /** Replaces a log directory with a file, and waits until the node has detected the failure. */
    private Object failLogDir(String path) throws Exception {
        Path dir = Path.of(path);
        Files.move(dir, Files.createTempDirectory("failed").resolve("logs"));
        Files.createFile(dir);
        node.await("the failure of " + dir, () -> !liveLogDirs().contains(dir.toFile()));
        return null;
    }

    /** Waits until each directory has failed or has a checkpoint with the current high watermarks. */
    private Object awaitHighWatermarkCheckpoints() throws Exception {
        node.await("a high watermark checkpoint", () -> {
            List<File> dirs = liveLogDirs();
            if (dirs.size() < node.config().logDirs().size()) {
                return true; // The test has caused a failure, which it expects the checkpoint to detect.
            }
            for (File dir : dirs) {
                if (!dir.isDirectory()) {
                    return false;
                }
            }
            for (File dir : dirs) {
                for (var entry : readCheckpoint(dir, "replication-offset-checkpoint").entrySet()) {
                    if (entry.getValue() != highWatermark(entry.getKey())) {
                        return false;
                    }
                }
            }
            return dirs.stream().allMatch(dir -> new File(dir, "replication-offset-checkpoint").length() > 4);
        });
        return null;
    }

    private static Map<TopicPartition, Long> readCheckpoint(File dir, String name) throws IOException {
        File file = new File(dir, name);
        return file.exists() ? new OffsetCheckpointFile(file, null).read() : Map.of();
    }

    private boolean awaitCleaned(TopicPartition id, long offset) throws Exception {
        File dir = directory(id, false).orElseThrow().getParentFile();
        node.await("the compaction of " + id, () ->
            readCheckpoint(dir, "cleaner-offset-checkpoint").getOrDefault(id, -1L) >= offset);
        return true;
    }

    /** Rolls the only partition of __consumer_offsets, with an unrelated offset commit while segment.ms is 1. */
    private Object roll(TopicPartition id, File dir) throws Exception {
        if (!id.topic().equals(Topic.GROUP_METADATA_TOPIC_NAME)) {
            throw new Unsupported("UnifiedLog.roll");
        }
        long endOffset = metric("kafka_log_log_logendoffset", id);
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, id.topic());
        var commit = new OffsetCommitRequestData().setGroupId("adapter").setTopics(List.of(
            new OffsetCommitRequestTopic().setName(id.topic()).setPartitions(List.of(
                new OffsetCommitRequestPartition()))));
        try (Connection connection = node.connectToBroker()) {
            connection.setConfig(topic, "segment.ms", "1");
            node.await("a new segment of " + id, () -> {
                connection.send(OffsetCommitRequest.Builder.forTopicNames(commit).build());
                return LogFileUtils.offsetFromFile(segmentFiles(dir).get(segmentFiles(dir).size() - 1)) >= endOffset;
            });
            connection.setConfig(topic, "segment.ms", null);
        }
        return null;
    }

    private Object rename(File dir, String name) throws IOException {
        if (node.runs(ProcessRole.BrokerRole)) {
            throw new Unsupported("UnifiedLog.renameDir on a running broker");
        }
        return Files.move(dir.toPath(), dir.toPath().resolveSibling(name));
    }

    private static List<File> segmentFiles(File dir) {
        return Arrays.stream(list(dir)).filter(file -> file.getName().endsWith(".log")).sorted().toList();
    }

    private static Object segment(File file) {
        return new StandIn(LogSegment.class).getter("log", () -> FileRecords.open(file, false)).instance();
    }

    private List<File> liveLogDirs() throws Exception {
        Metrics metrics = node.runs(ProcessRole.BrokerRole) ? node.metrics() : new Metrics("");
        return node.config().logDirs().stream()
            .filter(dir -> metrics.sum("minikafka_log_dir_state", "dir", dir, "state", "failed") == 0)
            .map(dir -> new File(dir).getAbsoluteFile())
            .toList();
    }

    private PartitionRegistration registration(TopicPartition id) throws Exception {
        TopicImage topic = node.image().topics().getTopic(id.topic());
        return topic == null ? null : topic.partitions().get(id.partition());
    }

    private Optional<StandIn> partition(TopicPartition id) throws Exception {
        PartitionRegistration registration = registration(id);
        if (!node.runs(ProcessRole.BrokerRole) || registration == null || directory(id, false).isEmpty()) {
            return Optional.empty();
        }
        boolean isLeader = registration.leader == node.id();
        return Optional.of(new StandIn(Partition.class)
            .getter("getLeaderEpoch", () -> registration.leaderEpoch)
            .getter("leaderReplicaIdOpt", () -> Optional.of(registration.leader))
            .getter("leaderIdIfLocal", () -> isLeader ? Optional.of(node.id()) : Optional.empty())
            .getter("isLeader", () -> isLeader)
            .getter("leaderLogIfLocal", () -> isLeader ? log(id, false) : Optional.empty())
            .getter("inSyncReplicaIds", () -> Arrays.stream(registration.isr).boxed().toList()));
    }

    private Optional<File> directory(TopicPartition id, boolean future) {
        return node.config().logDirs().stream()
            .flatMap(dir -> Arrays.stream(list(new File(dir).getAbsoluteFile())))
            .filter(dir -> future
                ? dir.getName().startsWith(id + ".") && dir.getName().endsWith("-future")
                : dir.getName().equals(id.toString()))
            .findFirst();
    }

    private static File[] list(File dir) {
        File[] files = dir.listFiles();
        return files == null ? new File[0] : files;
    }

    private boolean isAssigned(TopicPartition id) throws Exception {
        PartitionRegistration registration = registration(id);
        return registration != null && Arrays.stream(registration.replicas).anyMatch(replica -> replica == node.id());
    }

    private Optional<StandIn> log(TopicPartition id, boolean future) throws Exception {
        Optional<File> found = directory(id, future);
        if (found.isEmpty() && !future && isAssigned(id)) {
            // The log is new, or it has moved to a log directory that the scan had already listed.
            node.awaitNewLogs();
            found = directory(id, false);
        }
        return found.map(dir -> {
            StandIn log = new StandIn(UnifiedLog.class)
                .getter("topicPartition", () -> id)
                .getter("dir", () -> dir)
                .getter("parentDir", dir::getParent)
                .getter("parentDirFile", dir::getParentFile)
                .getter("numberOfSegments", () -> segmentFiles(dir).size())
                .getter("logSegments", () -> segmentFiles(dir).stream().map(Replicas::segment).toList())
                .getter("partitionMetadataFile", () ->
                    Optional.of(new PartitionMetadataFile(PartitionMetadataFile.newFile(dir), null)))
                .getter("roll", () -> roll(id, dir))
                .method("renameDir", args -> rename(dir, (String) args[0]));
            if (future) {
                return log; // The metrics describe only the current log.
            }
            return log
                .getter("size", () -> metric("kafka_log_log_size", id))
                .getter("logStartOffset", () -> metric("kafka_log_log_logstartoffset", id))
                .getter("logEndOffset", () -> metric("kafka_log_log_logendoffset", id))
                .getter("highWatermark", () -> highWatermark(id));
        });
    }

    private long metric(String name, TopicPartition id) throws Exception {
        return node.metrics().value(name, "topic", id.topic(), "partition", String.valueOf(id.partition()));
    }

    /** Returns the replica's own high watermark, which a follower reports only in a Fetch response. */
    private long highWatermark(TopicPartition id) throws Exception {
        long startOffset = metric("kafka_log_log_logstartoffset", id);
        var partition = new FetchRequest.PartitionData(Uuid.ZERO_UUID, startOffset, -1, 1, Optional.empty());
        var request = FetchRequest.Builder.forConsumer(FETCH_VERSION, 0, 0, Map.of(id, partition));
        try (Connection connection = node.connectToBroker()) {
            FetchResponse response = connection.send(request.build(FETCH_VERSION));
            return response.data().responses().get(0).partitions().get(0).highWatermark();
        }
    }
}
