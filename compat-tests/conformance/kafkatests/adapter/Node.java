package kafkatests;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.Writer;
import java.lang.reflect.InvocationTargetException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.message.DescribeLogDirsRequestData;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeLogDirsRequest;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.server.ProcessRole;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.snapshot.SnapshotPath;
import scala.jdk.javaapi.CollectionConverters;

/** The Mini Kafka process that replaces a SharedServer with its BrokerServer and ControllerServer. */
final class Node {
    /** The path of the minikafka binary, or null if the tests run on Apache Kafka. */
    static final String BINARY = System.getProperty("kafkatests.binary");

    private static final long START_TIMEOUT_SECONDS = 90;
    private static final long STOP_TIMEOUT_SECONDS = 90;
    private static final long POLL_INTERVAL_MS = 50;
    /** Exceeds the clients' default reconnect.backoff.max.ms of 1 s. */
    private static final long RECONNECT_WAIT_MS = 1500;
    private static final String APPLIED_OFFSET_METRIC =
        "kafka_server_broker_metadata_metrics_last_applied_record_offset";
    private static final Pattern BROKER_STATE = Pattern.compile("\"state\":\"(\\w+)\"");
    private static final Map<SharedServer, Node> NODES = new ConcurrentHashMap<>();

    private final SharedServer server;
    private final MetadataLog metadataLog;
    private final Set<ProcessRole> runningRoles = ConcurrentHashMap.newKeySet();
    private final List<PrincipalRelay> relays = new ArrayList<>();
    private volatile NodeConfig nodeConfig;
    private volatile Process process;
    private volatile boolean clusterClosing;
    private volatile Path logFile;

    private Node(SharedServer server) {
        this.server = server;
        metadataLog = new MetadataLog(config().metadataLogDir());
    }

    static Node of(SharedServer server) {
        return NODES.computeIfAbsent(server, Node::new);
    }

    static List<Node> running() {
        return NODES.values().stream().filter(Node::isRunning).toList();
    }

    /** Kills the nodes that a test class has left running. */
    static void killAll() {
        NODES.values().forEach(Node::kill);
        NODES.clear();
    }

    void kill() {
        try {
            terminate(true);
        } catch (Exception e) {
            throw new IllegalStateException("failed to kill node " + id(), e);
        }
    }

    KafkaConfig config() {
        return server.brokerConfig();
    }

    int id() {
        return config().nodeId();
    }

    String clusterId() {
        return server.clusterId();
    }

    boolean isRunning() {
        Process current = process;
        return current != null && current.isAlive();
    }

    boolean runs(ProcessRole role) {
        return runningRoles.contains(role) && isRunning();
    }

    int port(ListenerName listener) {
        Integer port = nodeConfig == null ? null : nodeConfig.ports.get(listener.value());
        if (port == null) {
            throw new KafkaException("node " + id() + " has no port for listener " + listener.value());
        }
        return port;
    }

    ListenerName controllerListener() {
        return new ListenerName(config().controllerListenerNames().get(0));
    }

    void markClusterClosing() {
        clusterClosing = true;
    }

    /** Starts a role and waits for it as Kafka does: a broker until it is unfenced, a controller until it listens. */
    void start(ProcessRole role) throws Exception {
        synchronized (this) {
            if (!runs(role)) {
                terminate(false); // A combined node may be running as a controller.
                nodeConfig = nodeConfig == null ? new NodeConfig(server) : nodeConfig;
                launch(nodeConfig.properties);
                runningRoles.addAll(CollectionConverters.asJava(config().processRoles()));
            }
        }
        if (role == ProcessRole.BrokerRole) {
            await("the broker to start", () -> brokerState() == BrokerState.RUNNING);
            // These tests acknowledge right after a restart. During its reconnect backoff, the client fails the
            // request without sending it. Kafka's restart takes longer than the backoff.
            if (Runner.currentTest().startsWith("testLeaderRestartWithoutLeadershipChange")) {
                Thread.sleep(RECONNECT_WAIT_MS);
            }
            return;
        }
        await("the controller to listen", () -> {
            new Socket("127.0.0.1", port(controllerListener())).close();
            return true;
        });
    }

    /** Stops a role. The roles of a combined node share a process, so its controller restarts alone. */
    synchronized void stop(ProcessRole role, boolean kill) throws Exception {
        if (!runningRoles.contains(role)) {
            return;
        }
        boolean otherRoleRuns = runningRoles.size() > 1;
        if (otherRoleRuns && role == ProcessRole.ControllerRole && !clusterClosing) {
            throw new Unsupported("stopping only the controller of a combined node");
        }
        // A controlled shutdown needs the quorum, which is lost when all combined nodes stop concurrently.
        terminate(kill || otherRoleRuns && clusterClosing);
        if (otherRoleRuns && !clusterClosing) {
            launch(nodeConfig.controllerOnly());
            runningRoles.add(ProcessRole.ControllerRole);
            await("the controller to restart", () -> get("/readyz?verbose").contains("\"started\":true"));
        }
    }

    private void launch(Properties properties) throws Exception {
        Path file = Files.createTempFile("server", ".properties");
        try (Writer out = Files.newBufferedWriter(file)) {
            properties.store(out, null);
        }
        logFile = Runner.nodeLogFile(id());
        String heading = "=== " + Runner.currentTest() + "\n";
        Files.writeString(logFile, heading, StandardOpenOption.CREATE, StandardOpenOption.APPEND);

        ProcessBuilder command = new ProcessBuilder(BINARY, "server", "--config", file.toString())
            .redirectOutput(ProcessBuilder.Redirect.appendTo(logFile.toFile()))
            .redirectErrorStream(true);
        command.environment().put("CLUSTER_ID", clusterId());
        String jaasFile = System.getProperty("java.security.auth.login.config");
        if (jaasFile != null && new File(jaasFile).exists()) {
            command.environment().put("KAFKA_OPTS", "-Djava.security.auth.login.config=" + jaasFile);
        }
        for (NodeConfig.Relay relay : nodeConfig.relays) {
            relays.add(new PrincipalRelay(relay.listener(), relay.port(), relay.nodePort(), relay.builderClass()));
        }
        synchronized (NodeConfig.RESERVED_PORTS) {
            process = command.start();
        }
        Runner.recordNodeStart();
    }

    /** Ends the process. A crash or a shutdown that hangs fails the test, whether or not the test notices. */
    private synchronized void terminate(boolean kill) throws Exception {
        runningRoles.clear();
        for (PrincipalRelay relay : relays) {
            relay.close();
        }
        relays.clear();
        if (process == null) {
            return;
        }
        if (!kill) {
            process.destroy();
            if (!process.waitFor(STOP_TIMEOUT_SECONDS, TimeUnit.SECONDS)) {
                Runner.recordNodeFault("node " + id() + " did not stop within " + STOP_TIMEOUT_SECONDS + " s");
            }
        }
        int goPanicStatus = 2;
        if (process.destroyForcibly().waitFor() == goPanicStatus) {
            Runner.recordNodeFault("node " + id() + " crashed; see " + logFile.getFileName());
        }
        process = null;
    }

    /** Polls a condition. It fails at once if the process exits, with the node's last log line. */
    void await(String description, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(START_TIMEOUT_SECONDS);
        while (System.nanoTime() < deadline) {
            if (!isRunning()) {
                throw new KafkaException("node " + id() + " exited: " + lastError() + controllerErrors());
            }
            try {
                if (condition.call()) {
                    return;
                }
            } catch (IOException e) {
                // The node does not listen yet.
            }
            Thread.sleep(POLL_INTERVAL_MS);
        }
        throw new TimeoutException("node " + id() + " timed out waiting for " + description);
    }

    /** Returns why the cluster's other controllers have exited, which may be why this node could not start. */
    private String controllerErrors() throws IOException {
        StringBuilder errors = new StringBuilder();
        for (Node node : NODES.values()) {
            if (node != this && node.clusterId().equals(clusterId())
                && node.runningRoles.contains(ProcessRole.ControllerRole) && !node.isRunning()) {
                errors.append("; node ").append(node.id()).append(" exited: ").append(node.lastError());
            }
        }
        return errors.toString();
    }

    /** Returns the lines that follow the last structured log line, or else that line. */
    private String lastError() throws IOException {
        List<String> lines = Files.readAllLines(logFile);
        int first = lines.size() - 1;
        while (first > 0 && !lines.get(first - 1).matches("(===|time=|\\d{4}).*")) {
            first--;
        }
        return String.join(" ", lines.subList(first, lines.size()));
    }

    /** Returns the body of an HTTP response, whatever its status. */
    private String get(String path) throws IOException {
        URI uri = URI.create("http://127.0.0.1:" + nodeConfig.httpPort + path);
        HttpURLConnection http = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
        http.setRequestProperty("Connection", "close"); // An idle connection would start a thread.
        try (InputStream body = http.getResponseCode() == 200 ? http.getInputStream() : http.getErrorStream()) {
            return new String(body.readAllBytes(), StandardCharsets.UTF_8);
        }
    }

    Metrics metrics() throws IOException {
        return new Metrics(get("/metrics"));
    }

    BrokerState brokerState() throws IOException {
        if (!runs(ProcessRole.BrokerRole)) {
            // Kafka's broker remains in SHUTTING_DOWN after it has stopped.
            return nodeConfig == null ? BrokerState.NOT_RUNNING : BrokerState.SHUTTING_DOWN;
        }
        try {
            Matcher state = BROKER_STATE.matcher(get("/readyz?verbose"));
            return state.find() ? BrokerState.valueOf(state.group(1)) : BrokerState.STARTING;
        } catch (SocketException e) {
            return BrokerState.NOT_RUNNING;
        }
    }

    boolean isActiveController() throws IOException {
        return runs(ProcessRole.ControllerRole)
            && metrics().sum("kafka_controller_kafkacontroller_activecontrollercount") == 1;
    }

    long metadataEndOffset() throws IOException {
        return metadataLog.endOffset();
    }

    Optional<SnapshotPath> latestSnapshot() throws IOException {
        return metadataLog.latestSnapshot();
    }

    /** Returns the metadata that the node has applied. A stopped node keeps its last image, as in Kafka. */
    MetadataImage image() throws IOException {
        // Reading the log is cheaper than a scrape, and usually shows that there is nothing new.
        if (isRunning() && metadataLog.endOffset() > metadataLog.image().offset() + 1) {
            try {
                metadataLog.replayTo(metrics().value(APPLIED_OFFSET_METRIC));
            } catch (SocketException e) {
                // The node is starting or stopping.
            }
        }
        return metadataLog.image();
    }

    /** Returns a cache that refreshes itself on every call, because tests keep and poll it. */
    Object metadataCache() {
        return StandIn.proxy(KRaftMetadataCache.class, (self, method, original, args) -> {
            KRaftMetadataCache cache = new KRaftMetadataCache(id(), () -> KRaftVersion.KRAFT_VERSION_0);
            cache.setImage(image());
            try {
                return method.invoke(cache, args);
            } catch (InvocationTargetException e) {
                throw e.getCause();
            }
        });
    }

    Connection connectToBroker() throws IOException {
        return new Connection(nodeConfig.plaintextBrokerPort()
            .orElseThrow(() -> new Unsupported("requests to a broker without a PLAINTEXT listener")));
    }

    /**
     * Waits for the logs of new partitions, if the broker runs and has a PLAINTEXT listener. Kafka creates them while
     * it applies the metadata. Mini Kafka creates them on first use, which includes DescribeLogDirs, or shortly after.
     */
    void awaitNewLogs() {
        if (!runs(ProcessRole.BrokerRole) || nodeConfig.plaintextBrokerPort().isEmpty()) {
            return;
        }
        try (Connection connection = connectToBroker()) {
            var allTopics = new DescribeLogDirsRequestData().setTopics(null);
            connection.send(new DescribeLogDirsRequest.Builder(allTopics).build());
        } catch (IOException e) {
            // The node is starting or stopping.
        }
    }

    Connection connectToControllerAsSuperUser() throws IOException {
        return new Connection(nodeConfig.superUserPort).authenticate(NodeConfig.SUPER_USER);
    }
}
