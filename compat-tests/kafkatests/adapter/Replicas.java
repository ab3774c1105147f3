package kafkatests;

import java.io.File;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import kafka.cluster.Partition;
import kafka.server.BrokerServer;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.FetchRequest;
import org.apache.kafka.common.requests.FetchResponse;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.server.ProcessRole;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** Read-only stand-ins for a broker's ReplicaManager, LogManager, partitions and logs. */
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
            .method("getLog", args -> log((TopicPartition) args[0], false))
            .method("localLog", args -> log((TopicPartition) args[0], false))
            .method("localLogOrException", args -> log((TopicPartition) args[0], false)
                .orElseThrow(Errors.NOT_LEADER_OR_FOLLOWER::exception));
    }

    StandIn logManager() throws NoSuchMethodException {
        // The class has moved between Kafka's versions.
        return new StandIn(BrokerServer.class.getMethod("logManager").getReturnType())
            .method("getLog", args -> log((TopicPartition) args[0], args.length > 1 && (boolean) args[1]))
            .getter("liveLogDirs", this::liveLogDirs)
            .method("isLogDirOnline", args -> liveLogDirs().contains(new File((String) args[0])));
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

    private Optional<StandIn> log(TopicPartition id, boolean future) {
        return directory(id, future).map(dir -> {
            StandIn log = new StandIn(UnifiedLog.class)
                .getter("topicPartition", () -> id)
                .getter("dir", () -> dir)
                .getter("parentDir", dir::getParent)
                .getter("parentDirFile", dir::getParentFile)
                .getter("numberOfSegments", () ->
                    (int) Arrays.stream(list(dir)).filter(file -> file.getName().endsWith(".log")).count());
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
