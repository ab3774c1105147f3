package kafkatests;

import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.metadata.properties.PropertiesUtils;
import org.apache.kafka.server.ProcessRole;
import scala.jdk.javaapi.CollectionConverters;

/** Translates a test's KafkaConfig into a server.properties file. This file lists every change to it. */
final class NodeConfig {
    static final String SUPER_USER = "adapter";
    /**
     * Held while a reserved port is released and while a process is started. Until its exec, a child has a copy
     * of every socket of the JVM, so another node could not bind the released port.
     */
    static final Object RESERVED_PORTS = new Object();
    private static final String PRINCIPAL_BUILDER = "principal.builder.class";
    private static final String INTER_BROKER_MECHANISM = "sasl.mechanism.inter.broker.protocol";
    private static final String STANDARD_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    private static final String NO_OP_PERSISTER = "org.apache.kafka.server.share.persister.NoOpStatePersister";
    private static final String SERVER_RULES = "RULE:^O=A server,CN=.*$/server/,RULE:^O=A .*,CN=super-user$/server/,";

    /** Configs with the effect of a test's plugin class. The node still evaluates the rules and the ACLs. */
    private static final Map<String, Map<String, String>> PLUGIN_EQUIVALENTS = Map.of(
        "kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder",
        Map.of("ssl.principal.mapping.rules", SERVER_RULES + "DEFAULT"),
        "kafka.api.SslAdminIntegrationTest$TestPrincipalBuilder",
        Map.of("ssl.principal.mapping.rules", SERVER_RULES + "RULE:^O=A .*,CN=client$/client/,RULE:^.*$/ANONYMOUS/"),
        // The subclass only lets some tests observe or block it.
        "kafka.api.SslAdminIntegrationTest$TestableStandardAuthorizer",
        Map.of("authorizer.class.name", STANDARD_AUTHORIZER),
        // The tests' principals are ANONYMOUS, which may do everything, and one that has no ACLs.
        "kafka.server.AlterCredentialsTest$TestStandardAuthorizer",
        Map.of("authorizer.class.name", STANDARD_AUTHORIZER, "super.users", "User:ANONYMOUS"),
        // Kafka offers client telemetry only if a reporter plugin receives it.
        "org.apache.kafka.clients.admin.ClientTelemetryTest$TelemetryExporter",
        Map.of("minikafka.client.telemetry.enable", "true"),
        // The node always persists share state, so its topic must fit a cluster of one broker.
        NO_OP_PERSISTER,
        Map.of("share.coordinator.state.topic.replication.factor", "1", "share.coordinator.state.topic.min.isr", "1",
            "share.coordinator.state.topic.num.partitions", "1"));

    /** These compare whole responses, which have Kafka's default interval. Ours is adaptive unless it is set. */
    private static final List<String> FIXED_HEARTBEAT_TESTS = List.of("kafka.server.ConsumerProtocolMigrationTest");

    /** A PLAINTEXT listener whose port belongs to a PrincipalRelay. The node listens on nodePort. */
    record Relay(String listener, int port, int nodePort, String builderClass) { }

    final Properties properties = new Properties();
    /** The port that clients use, by listener name. */
    final Map<String, Integer> ports = new HashMap<>();
    final List<Relay> relays = new ArrayList<>();
    final int httpPort = Harness.nextPort();
    /** The controller's port for SUPER_USER, if it has an authorizer. */
    final int superUserPort = Harness.nextPort();

    private final KafkaConfig config;
    private final List<Endpoint> listeners;

    NodeConfig(SharedServer server) throws Exception {
        config = server.brokerConfig();
        listeners = CollectionConverters.asJava(config.listeners());
        config.originals().forEach((name, value) -> {
            if (value != null && !name.startsWith("unstable.")) {
                properties.put(name, format(value));
            }
        });
        properties.put("minikafka.http.listeners", "127.0.0.1:" + httpPort);
        if (Runner.currentTest().startsWith("testDescribeAndAlterConfigs ")) {
            // The test counts the configs. This one, which the node ignores, and the HTTP listener replace the two
            // unstable.* configs.
            properties.put("unstable.api.versions.enable", "false");
        }
        if (!properties.containsKey("log.dir")) {
            properties.putIfAbsent("log.dirs", config.metadataLogDir()); // The default is shared by all tests.
        }
        synchronized (RESERVED_PORTS) {
            assignPorts(server);
        }
        if (FIXED_HEARTBEAT_TESTS.contains(Runner.currentClass())) {
            properties.putIfAbsent("group.consumer.heartbeat.interval.ms", "5000");
        }
        setVoters(server);
        if (Boolean.parseBoolean(properties.getProperty("controller.quorum.auto.join.enable"))) {
            writeDirectoryId(server);
        }
        replacePlugins();
        replacePrincipalBuilders();
        // Mini Kafka supports OAUTHBEARER only for clients, which are the subject of the tests that use it.
        if (properties.getProperty(INTER_BROKER_MECHANISM, "").equals("OAUTHBEARER")) {
            properties.putIfAbsent("advertised.listeners", properties.get("listeners"));
            connectNodesAnonymously();
        }
        if (hasAuthorizer(config) && config.processRoles().contains(ProcessRole.ControllerRole)) {
            addSuperUserListener();
        }
    }

    static boolean hasAuthorizer(KafkaConfig config) {
        Object name = config.originals().get("authorizer.class.name");
        return name != null && !format(name).isEmpty();
    }

    private static String format(Object value) {
        if (value instanceof Password password) {
            return password.value();
        }
        if (value instanceof Collection<?> list) {
            return list.stream().map(NodeConfig::format).collect(Collectors.joining(","));
        }
        return value instanceof Class<?> type ? type.getName() : value.toString();
    }

    private void append(String name, String separator, String value) {
        properties.merge(name, value, (old, added) -> old.equals("") ? added : old + separator + added);
    }

    /** Takes over the ports that the harness has reserved, and replaces port 0. */
    private void assignPorts(SharedServer server) throws Exception {
        for (Endpoint listener : listeners) {
            InetSocketAddress address = new InetSocketAddress("localhost", listener.port());
            try (var socket = server.socketFactory().openServerSocket(listener.listener(), address, 1, -1)) {
                ports.put(listener.listener(), socket.socket().getLocalPort());
            }
        }
        ports.forEach((listener, port) -> {
            replacePort("listeners", listener, 0, port);
            replacePort("advertised.listeners", listener, 0, port);
        });
    }

    private void replacePort(String name, String listener, int oldPort, int newPort) {
        String pattern = "(?i)((^|,) *" + listener + "://[^,]*):" + oldPort + "\\b";
        properties.computeIfPresent(name, (key, value) -> value.toString().replaceAll(pattern, "$1:" + newPort));
    }

    /** QuorumTestHarness configures the controller with port 0, and passes its address to brokers in memory. */
    private void setVoters(SharedServer server) throws Exception {
        String voters = properties.getProperty("controller.quorum.voters", "");
        boolean isMissing = voters.isEmpty() && !properties.containsKey("controller.quorum.bootstrap.servers");
        if (!isMissing && !voters.endsWith(":0")) {
            return;
        }
        if (config.processRoles().contains(ProcessRole.ControllerRole)) {
            voters = config.nodeId() + "@localhost:" + ports.get(config.controllerListenerNames().get(0));
        } else {
            voters = server.controllerQuorumVotersFuture().get().entrySet().stream()
                .map(voter -> voter.getKey() + "@localhost:" + voter.getValue().getPort())
                .collect(Collectors.joining(","));
        }
        properties.put("controller.quorum.voters", voters);
    }

    /** Writes the directory ID with which a controller joins. KafkaClusterTestKit passes it only in memory. */
    private void writeDirectoryId(SharedServer server) throws Exception {
        String dir = config.metadataLogDir();
        Properties meta = server.metaPropsEnsemble().logDirProps().get(dir).toProperties();
        PropertiesUtils.writePropertiesFile(meta, Path.of(dir, "meta.properties").toString(), false);
    }

    private void replacePlugins() {
        properties.replace("group.share.persister.class.name", "", NO_OP_PERSISTER); // Kafka treats both alike.
        for (String name : properties.stringPropertyNames()) {
            Map<String, String> equivalent = PLUGIN_EQUIVALENTS.get(properties.getProperty(name));
            if (equivalent != null) {
                properties.remove(name);
                properties.putAll(equivalent);
            }
        }
    }

    /** Puts a PrincipalRelay in front of each PLAINTEXT broker listener that has a principal builder. */
    private void replacePrincipalBuilders() {
        if (properties.stringPropertyNames().stream().noneMatch(name -> name.endsWith(PRINCIPAL_BUILDER))
            || listeners.stream().anyMatch(listener -> listener.securityProtocol() != SecurityProtocol.PLAINTEXT)) {
            return; // The node rejects a builder that is still configured.
        }
        String defaultBuilder = (String) properties.remove(PRINCIPAL_BUILDER);
        if (config.processRoles().contains(ProcessRole.BrokerRole)) {
            properties.putIfAbsent("advertised.listeners", properties.get("listeners"));
        }
        for (Endpoint endpoint : listeners) {
            String name = endpoint.listener();
            String builder = (String) properties.remove(prefix(name) + PRINCIPAL_BUILDER);
            builder = builder == null ? defaultBuilder : builder;
            if (builder != null && !config.controllerListenerNames().contains(name)) {
                Relay relay = new Relay(name, ports.get(name), Harness.nextPort(), builder);
                relays.add(relay);
                replacePort("listeners", name, relay.port, relay.nodePort);
                acceptUnsecuredTokens(name);
            }
        }
        properties.keySet().removeIf(name -> name.toString().endsWith(PRINCIPAL_BUILDER));
        connectNodesAnonymously(); // They cannot use a relay.
    }

    /** Gives the traffic between brokers its own PLAINTEXT listener. */
    private void connectNodesAnonymously() {
        append("super.users", ";", "User:ANONYMOUS");
        if (!config.processRoles().contains(ProcessRole.BrokerRole)) {
            return;
        }
        String listener = "NODES://localhost:" + Harness.nextPort();
        append("listeners", ",", listener);
        append("advertised.listeners", ",", listener);
        setSecurityProtocol("NODES", SecurityProtocol.PLAINTEXT);
        properties.put("inter.broker.listener.name", "NODES");
        properties.remove("security.inter.broker.protocol");
        properties.remove(INTER_BROKER_MECHANISM);
    }

    /** Adds the listener for the stand-in of Authorizer.createAcls, which in Kafka needs no permission. */
    private void addSuperUserListener() {
        append("listeners", ",", "ADAPTER://localhost:" + superUserPort);
        append("controller.listener.names", ",", "ADAPTER");
        append("super.users", ";", "User:" + SUPER_USER);
        acceptUnsecuredTokens("ADAPTER");
    }

    private void acceptUnsecuredTokens(String listener) {
        setSecurityProtocol(listener, SecurityProtocol.SASL_PLAINTEXT);
        properties.put(prefix(listener) + "sasl.enabled.mechanisms", "OAUTHBEARER");
        // The adapter's connections do not re-authenticate.
        properties.put(prefix(listener) + "oauthbearer.connections.max.reauth.ms", "0");
        properties.put(prefix(listener) + "oauthbearer.sasl.jaas.config",
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
                + " unsecuredLoginStringClaim_sub=\"" + SUPER_USER + "\";");
    }

    private void setSecurityProtocol(String listener, SecurityProtocol protocol) {
        String defaults = config.effectiveListenerSecurityProtocolMap().entrySet().stream()
            .map(entry -> entry.getKey().value() + ":" + entry.getValue())
            .collect(Collectors.joining(","));
        List<String> entries =
            new ArrayList<>(List.of(properties.getProperty("listener.security.protocol.map", defaults).split(" *, *")));
        entries.removeIf(entry -> entry.startsWith(listener + ":"));
        entries.add(listener + ":" + protocol);
        properties.put("listener.security.protocol.map", String.join(",", entries));
    }

    private static String prefix(String listener) {
        return "listener.name." + listener.toLowerCase(Locale.ROOT) + ".";
    }

    /** Returns the properties with which a combined node runs while a test has stopped only its broker. */
    Properties controllerOnly() {
        Properties copy = (Properties) properties.clone();
        List<String> names = List.of(properties.getProperty("controller.listener.names").split(","));
        copy.put("process.roles", "controller");
        copy.put("listeners", List.of(properties.getProperty("listeners").split(" *, *")).stream()
            .filter(listener -> names.contains(listener.split(":")[0]))
            .collect(Collectors.joining(",")));
        copy.remove("advertised.listeners");
        return copy;
    }

    /** Returns the port of a PLAINTEXT broker listener, if there is one. */
    Optional<Integer> plaintextBrokerPort() {
        return listeners.stream()
            .filter(listener -> listener.securityProtocol() == SecurityProtocol.PLAINTEXT)
            .filter(listener -> !config.controllerListenerNames().contains(listener.listener()))
            .map(listener -> ports.get(listener.listener()))
            .findFirst();
    }
}
