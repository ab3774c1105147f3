package minikafka.spring;

import java.io.IOException;
import java.io.InputStream;
import java.io.StringReader;
import java.io.UncheckedIOException;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.stream.Collectors;
import minikafka.junit.MiniKafka;
import org.springframework.context.ApplicationContext;

/** Translates the attributes of {@link EmbeddedMiniKafka}. Each one is either applied or rejected. */
final class BrokerSettings {
    private static final String LISTENERS = "listeners";

    private final EmbeddedMiniKafka annotation;
    private final ApplicationContext context;

    BrokerSettings(EmbeddedMiniKafka annotation, ApplicationContext context) {
        this.annotation = annotation;
        this.context = context;
    }

    List<String> topics() {
        return Arrays.stream(annotation.topics()).map(this::resolve).distinct().collect(Collectors.toList());
    }

    /** Returns a running broker with the topics. */
    MiniKafka start() {
        if (!annotation.kraft()) {
            throw invalid("Mini Kafka has no ZooKeeper mode; remove kraft = false");
        }
        MiniKafka.Builder builder = MiniKafka.builder();
        Map<String, String> configs = brokerConfigs();
        configs.forEach(builder::config);
        if (annotation.count() != 1) {
            builder.nodes(annotation.count());
        }
        if (annotation.tls()) {
            builder.tls();
        }
        for (String user : annotation.users()) {
            String[] nameAndPassword = resolve(user).split(":", 2);
            if (nameAndPassword.length < 2) {
                throw invalid("each of users must be name:password");
            }
            builder.user(nameAndPassword[0], nameAndPassword[1]);
        }
        if (annotation.allowReset()) {
            builder.allowReset();
        }
        String servers = resolve(annotation.bootstrapServers());
        if (!servers.isEmpty()) {
            builder.bootstrapServers(servers);
        }
        String url = resolve(annotation.attach());
        return url.isEmpty() ? startProcess(builder, configs) : attach(builder, url);
    }

    private MiniKafka startProcess(MiniKafka.Builder builder, Map<String, String> configs) {
        if (!configs.containsKey("num.partitions")) {
            builder.config("num.partitions", annotation.partitions());
        }
        if (annotation.schemaRegistry()) {
            builder.schemaRegistry();
        }
        topics().forEach(topic -> builder.topic(topic, annotation.partitions()));
        try {
            return builder.start();
        } catch (IllegalStateException e) {
            if (!configs.containsKey(LISTENERS) || !e.getMessage().contains("in use")) {
                throw e;
            }
            throw new IllegalStateException(e.getMessage() + "\nThe cached context of another test class may hold the "
                + "port. Remove the fixed port from @EmbeddedMiniKafka, or add @DirtiesContext to that class.");
        }
    }

    private MiniKafka attach(MiniKafka.Builder builder, String url) {
        MiniKafka broker = builder.attach(url).start();
        topics().forEach(topic -> broker.createTopic(topic, annotation.partitions()));
        return broker;
    }

    /** Returns the configs that the annotation sets explicitly, with a fixed port expressed as a listener. */
    private Map<String, String> brokerConfigs() {
        Properties properties = new Properties();
        try {
            String location = resolve(annotation.brokerPropertiesLocation());
            if (!location.isEmpty()) {
                try (InputStream file = context.getResource(location).getInputStream()) {
                    properties.load(file);
                }
                properties.replaceAll((name, value) -> resolve((String) value));
            }
            for (String line : annotation.brokerProperties()) {
                properties.load(new StringReader(resolve(line)));
            }
        } catch (IOException e) {
            throw new UncheckedIOException("failed to read brokerPropertiesLocation: " + e.getMessage(), e);
        }
        Map<String, String> configs = new TreeMap<>();
        properties.forEach((name, value) -> configs.put((String) name, ((String) value).strip()));
        if (!annotation.controlledShutdown()) {
            configs.putIfAbsent("controlled.shutdown.enable", "false");
        }
        applyPort(configs, configs.remove("port"));
        applyPort(configs, String.valueOf(firstPort()));
        return configs;
    }

    /** Adds a listener for a fixed port, or checks that the configured listeners have it. */
    private static void applyPort(Map<String, String> configs, String port) {
        if (port == null || port.equals("0")) {
            return;
        }
        String listeners = configs.computeIfAbsent(LISTENERS, name -> "PLAINTEXT://localhost:" + port);
        if (Arrays.stream(listeners.split(",")).noneMatch(listener -> listener.strip().endsWith(":" + port))) {
            throw invalid("port " + port + " contradicts listeners=" + listeners + "; remove one of them");
        }
    }

    /** Returns the port of the first node, or 0. The development mode gives the other nodes the following ports. */
    private int firstPort() {
        int[] ports = annotation.ports();
        if (Arrays.stream(ports).allMatch(port -> port == 0)) {
            return 0;
        }
        boolean isValid = ports.length == annotation.count() && ports[0] != 0;
        for (int i = 1; i < ports.length; i++) {
            isValid &= ports[i] == ports[0] + i;
        }
        if (!isValid) {
            throw invalid("ports must be 0, or one consecutive port for each node, but is " + Arrays.toString(ports));
        }
        return ports[0];
    }

    private String resolve(String text) { return context.getEnvironment().resolveRequiredPlaceholders(text); }

    private static IllegalArgumentException invalid(String reason) {
        return new IllegalArgumentException("invalid @EmbeddedMiniKafka: " + reason);
    }
}
