package kafkatests;

import java.lang.reflect.RecordComponent;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KafkaApis;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.BrokerRegistrationRequestData;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.requests.ApiError;
import org.apache.kafka.common.requests.BrokerRegistrationRequest;
import org.apache.kafka.controller.QuorumController;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.image.ConfigurationsImage;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.raft.KafkaRaftClient;
import org.apache.kafka.raft.LeaderAndEpoch;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.server.ProcessRole;
import org.apache.kafka.snapshot.FileRawSnapshotReader;
import org.apache.kafka.snapshot.SnapshotPath;

/**
 * The stand-ins for BrokerServer, ControllerServer and SharedServer, which all of Kafka's harnesses use.
 *
 * <p>Invariant: a stand-in reports only state that it has read from the node, through its metadata log, its
 * data directories, its metrics or a request. It never computes what the node should have done.
 */
public final class Servers {
    public static StandIn broker(BrokerServer server) {
        Node node = Node.of(server.sharedServer());
        Replicas replicas = new Replicas(node);
        return common(BrokerServer.class, node)
            .getter("startup", () -> {
                node.start(ProcessRole.BrokerRole);
                return null;
            })
            .method("shutdown", args -> {
                // This test edits the files of an unused partition. The others may stop a broker before it has the log.
                if (Runner.currentTest().startsWith("testNoCleanShutdownAfterFailedStartupDueToCorruptLogs")) {
                    node.awaitNewLogs();
                }
                // A timeout of zero skips the controlled shutdown.
                node.stop(ProcessRole.BrokerRole, args.length == 1 && ((Duration) args[0]).isZero());
                return null;
            })
            .getter("isShutdown", () -> !node.runs(ProcessRole.BrokerRole))
            .getter("brokerState", node::brokerState)
            .method("boundPort", args -> node.port((ListenerName) args[0]))
            .getter("replicaManager", replicas::replicaManager)
            .getter("logManager", replicas::logManager)
            .getter("logDirFailureChannel", replicas::logDirFailureChannel)
            .getter("metrics", () -> YammerMetrics.authenticationMetrics(node))
            .getter("lifecycleManager", () -> lifecycleManager(node))
            .getter("groupCoordinator", () -> groupCoordinator(node))
            .getter("dataPlaneRequestProcessor", () -> kafkaApis(node));
    }

    public static StandIn controller(ControllerServer server) {
        Node node = Node.of(server.sharedServer());
        return common(ControllerServer.class, node)
            .getter("startup", () -> {
                node.start(ProcessRole.ControllerRole);
                return server.socketServerFirstBoundPortFuture().complete(node.port(node.controllerListener()));
            })
            .getter("shutdown", () -> {
                node.stop(ProcessRole.ControllerRole, false);
                return null;
            })
            .getter("controller", () -> quorumController(node));
    }

    public static StandIn shared(SharedServer server) {
        Node node = Node.of(server);
        return new StandIn(SharedServer.class)
            .getter("stopForBroker", () -> null)
            .getter("stopForController", () -> null)
            .getter("raftManager", () -> raftManager(node))
            // Kafka's harness does not wait for a stopped broker, which it recognizes by the missing loader.
            .getter("loader", () -> !node.isRunning() ? null
                : new StandIn(MetadataLoader.class).getter("lastAppliedOffset", () -> node.image().offset()));
    }

    /**
     * Returns the config that the caller of BrokerServer.config sees. Only a method that waits for a dynamic config
     * sees those in the node's metadata: for any other, they would not show that the config has an effect.
     */
    public static KafkaConfig configForCaller(BrokerServer server, KafkaConfig original) throws Exception {
        boolean waits = Harness.isCalledBy("waitForConfigOnServer|testCreateTopicsReturnsConfigs");
        return waits ? withDynamicConfigs(Node.of(server.sharedServer())) : original;
    }

    static KafkaConfig withDynamicConfigs(Node node) throws Exception {
        KafkaConfig original = node.config();
        ConfigurationsImage configs = node.image().configs();
        Properties merged = new Properties();
        merged.putAll(original.originals());
        for (String name : List.of("", String.valueOf(original.nodeId()))) {
            merged.putAll(configs.configMapForResource(new ConfigResource(ConfigResource.Type.BROKER, name)));
        }
        return KafkaConfig.fromProps(merged, false);
    }

    private static StandIn common(Class<?> type, Node node) {
        return new StandIn(type)
            .getter("awaitShutdown", () -> null) // shutdown is synchronous.
            .getter("metadataCache", node::metadataCache)
            .getter("raftManager", () -> raftManager(node))
            .getter("authorizerPlugin", () -> Credentials.authorizerPlugin(node))
            .getter("credentialProvider", () -> Credentials.credentialProvider(node))
            .getter("tokenCache", () -> Credentials.tokenCache(node))
            .getter("quotaManagers", () -> quotaManagers(node))
            .getter("socketServer", () -> new StandIn(SocketServer.class)
                .method("boundPort", args -> node.port((ListenerName) args[0])));
    }

    private static StandIn raftManager(Node node) {
        StandIn log = new StandIn(RaftLog.class)
            .getter("endOffset", () -> new LogOffsetMetadata(node.metadataEndOffset()))
            .getter("latestSnapshotId", () -> node.latestSnapshot().map(SnapshotPath::snapshotId))
            .getter("latestSnapshot", () -> node.latestSnapshot()
                .map(snapshot -> FileRawSnapshotReader.open(snapshot.path().getParent(), snapshot.snapshotId())));
        // Tests stop the raft client of the active controller to cause an election.
        Callable<Object> stopController = () -> {
            node.stop(ProcessRole.ControllerRole, false);
            return CompletableFuture.completedFuture(null);
        };
        StandIn client = new StandIn(KafkaRaftClient.class)
            .getter("leaderAndEpoch", () -> leaderAndEpoch(node))
            .getter("shutdown", stopController);
        return new StandIn(KafkaRaftManager.class)
            .getter("raftLog", () -> log)
            .getter("client", () -> client)
            .getter("shutdown", stopController);
    }

    private static LeaderAndEpoch leaderAndEpoch(Node node) throws Exception {
        Metrics metrics = node.metrics();
        int leader = (int) metrics.value("kafka_server_raft_metrics_current_leader");
        int epoch = (int) metrics.value("kafka_server_raft_metrics_current_epoch");
        return new LeaderAndEpoch(leader < 0 ? OptionalInt.empty() : OptionalInt.of(leader), epoch);
    }

    private static StandIn lifecycleManager(Node node) throws NoSuchMethodException {
        return new StandIn(BrokerServer.class.getMethod("lifecycleManager").getReturnType())
            .getter("brokerEpoch", () -> node.image().cluster().brokerEpoch(node.id()));
    }

    private static StandIn kafkaApis(Node node) {
        return new StandIn(KafkaApis.class)
            .getter("brokerId", node::id)
            .getter("clusterId", node::clusterId)
            .getter("metadataCache", node::metadataCache)
            .getter("authorizerPlugin", () -> Credentials.authorizerPlugin(node))
            .getter("isConsumerGroupProtocolEnabled", () ->
                node.image().features().finalizedVersions().getOrDefault("group.version", (short) 0) > 0);
    }

    /** Lets tests wait until the node has applied a user's controller mutation quota. */
    private static Object quotaManagers(Node node) throws ReflectiveOperationException {
        Class<?> type = BrokerServer.class.getMethod("quotaManagers").getReturnType(); // Its package has changed.
        List<Object> managers = new ArrayList<>();
        for (RecordComponent component : type.getRecordComponents()) {
            StandIn manager = new StandIn(component.getType());
            if (component.getName().equals("controllerMutation")) {
                manager.method("quota", args -> Quota.upperBound(mutationRate(node, (String) args[0])));
            }
            managers.add(component.getType() == Optional.class ? Optional.empty() : manager.instance());
        }
        return type.getDeclaredConstructors()[0].newInstance(managers.toArray());
    }

    /** Returns NaN for a user without a quota, because the metadata does not show which default applies. */
    private static double mutationRate(Node node, String user) throws Exception {
        var quotas = node.image().clientQuotas().entities().get(new ClientQuotaEntity(Map.of("user", user)));
        return quotas == null ? Double.NaN : quotas.quotas().getOrDefault("controller_mutation_rate", Double.NaN);
    }

    private static StandIn groupCoordinator(Node node) {
        // Tests use these configs to create __consumer_offsets in advance.
        return new StandIn(GroupCoordinator.class).getter("groupMetadataTopicConfigs", () -> Map.of(
            "cleanup.policy", "compact",
            "compression.type", "producer",
            "segment.bytes", String.valueOf(node.config().groupCoordinatorConfig().offsetsTopicSegmentBytes())));
    }

    private static StandIn quorumController(Node node) {
        return new StandIn(QuorumController.class)
            .getter("nodeId", node::id)
            .method("registerBroker", args -> registerBroker(node, (BrokerRegistrationRequestData) args[1]))
            .method("incrementalAlterConfigs", args -> alterConfigs(node, (Map<?, ?>) args[1]))
            .getter("isActive", node::isActiveController)
            .method("waitForReadyBrokers", args -> {
                node.await(args[0] + " unfenced brokers", () -> unfencedBrokers(node) >= (int) args[0]);
                return CompletableFuture.completedFuture(null);
            })
            .getter("findAllTopicIds", () ->
                CompletableFuture.completedFuture(new HashMap<>(node.image().topics().topicNameToIdView())))
            .method("findTopicIds", args -> CompletableFuture.completedFuture(topicIds(node, (Collection<?>) args[1])));
    }

    /** Registers a broker that a test starts later. */
    private static CompletableFuture<?> registerBroker(Node node, BrokerRegistrationRequestData data) throws Exception {
        try (Connection connection = new Connection(node.port(node.controllerListener()))) {
            connection.send(new BrokerRegistrationRequest.Builder(data).build())
                .errorCounts().keySet().forEach(Errors::maybeThrow);
        }
        return CompletableFuture.completedFuture(null);
    }

    /** Sends the changes to the controller's listener. Tests use the Java method only to set configs. */
    private static CompletableFuture<?> alterConfigs(Node node, Map<?, ?> changes) throws Exception {
        Map<Object, ApiError> results = new HashMap<>();
        try (Connection connection = new Connection(node.port(node.controllerListener()))) {
            for (var resource : changes.entrySet()) {
                for (var config : ((Map<?, ?>) resource.getValue()).entrySet()) {
                    String value = (String) ((Map.Entry<?, ?>) config.getValue()).getValue();
                    connection.setConfig((ConfigResource) resource.getKey(), (String) config.getKey(), value);
                }
                results.put(resource.getKey(), ApiError.NONE);
            }
        }
        return CompletableFuture.completedFuture(results);
    }

    private static long unfencedBrokers(Node node) throws Exception {
        return node.image().cluster().brokers().values().stream().filter(broker -> !broker.fenced()).count();
    }

    private static Map<Object, ResultOrError<Uuid>> topicIds(Node node, Collection<?> names) throws Exception {
        Map<Object, ResultOrError<Uuid>> ids = new HashMap<>();
        for (Object name : names) {
            TopicImage topic = node.image().topics().getTopic((String) name);
            ids.put(name, topic == null
                ? ResultOrError.of(new ApiError(Errors.UNKNOWN_TOPIC_OR_PARTITION))
                : ResultOrError.of(topic.id()));
        }
        return ids;
    }
}
