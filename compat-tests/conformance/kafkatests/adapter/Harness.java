package kafkatests;

import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.interfaces.RSAPrivateCrtKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.security.spec.RSAPublicKeySpec;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import org.apache.kafka.common.metadata.FeatureLevelRecord;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.metadata.storage.Formatter;
import org.apache.kafka.server.common.ApiMessageAndVersion;
import org.apache.kafka.server.common.Feature;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.server.common.MetadataVersion;

/** The hooks that Instrumenter inserts into Kafka's test harnesses. */
public final class Harness {
    // The JVM has its own network namespace, and the kernel assigns ports from 32768. So nothing can
    // take a port of this range between the harness's reservation and the node's bind.
    private static final int FIRST_PORT = 12_000;
    private static final int PORT_COUNT = 20_000;
    private static int assignedPorts;

    private static int usedKeyPairs;

    static synchronized int nextPort() {
        return FIRST_PORT + assignedPorts++ % PORT_COUNT;
    }

    /** Reports whether the name of a calling method, or of a lambda in it, contains a match of the pattern. */
    static boolean isCalledBy(String pattern) {
        int depth = 8; // The adapter's own frames, and Scala's bridge methods.
        Predicate<String> matches = Pattern.compile(pattern).asPredicate();
        return StackWalker.getInstance().walk(frames ->
            frames.limit(depth).map(StackWalker.StackFrame::getMethodName).anyMatch(matches));
    }

    /** Replaces port 0 with an unused port. */
    public static InetSocketAddress assignPort(InetSocketAddress address) {
        return address.getPort() == 0 ? new InetSocketAddress(address.getAddress(), nextPort()) : address;
    }

    /** Returns the latest released version in place of an unreleased one. */
    public static MetadataVersion released(MetadataVersion version) {
        return version.isProduction() ? version : MetadataVersion.LATEST_PRODUCTION;
    }

    /** Writes the feature levels to disk. KafkaClusterTestKit passes them to its controllers only in memory. */
    public static void setFeatureLevels(Formatter formatter, BootstrapMetadata bootstrap) {
        for (ApiMessageAndVersion record : bootstrap.records()) {
            // The formatter derives kraft.version from the kind of quorum.
            if (record.message() instanceof FeatureLevelRecord feature
                && !feature.name().equals(MetadataVersion.FEATURE_NAME)
                && !feature.name().equals(KRaftVersion.FEATURE_NAME)) {
                formatter.setFeatureLevel(feature.name(), feature.featureLevel());
            }
        }
        // The bootstrap records omit the features at level 0, for which the formatter would use its default.
        for (Feature feature : Feature.PRODUCTION_FEATURES) {
            String name = feature.featureName();
            if (!name.equals(KRaftVersion.FEATURE_NAME) && bootstrap.featureLevel(name) == 0) {
                formatter.setFeatureLevel(name, (short) 0);
            }
        }
    }

    /** Tells the nodes that the whole cluster stops, so that combined nodes do not restart as controllers. */
    public static void beforeClose(KafkaClusterTestKit cluster) {
        cluster.brokers().values().forEach(broker -> Node.of(broker.sharedServer()).markClusterClosing());
    }

    /** Returns a key pair that differs from all others of the current test. The JVMs of a run share the pairs. */
    public static synchronized KeyPair nextRsaKeyPair() throws Exception {
        Path file = Runner.JOURNAL.resolve("rsa-key-" + usedKeyPairs++);
        if (!Files.exists(file)) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
            generator.initialize(2048);
            Path temporary = Files.createTempFile(Runner.JOURNAL, "rsa-key", ".tmp");
            Files.write(temporary, generator.generateKeyPair().getPrivate().getEncoded());
            Files.move(temporary, file, StandardCopyOption.ATOMIC_MOVE);
        }
        KeyFactory factory = KeyFactory.getInstance("RSA");
        var key = (RSAPrivateCrtKey) factory.generatePrivate(new PKCS8EncodedKeySpec(Files.readAllBytes(file)));
        var publicKey = factory.generatePublic(new RSAPublicKeySpec(key.getModulus(), key.getPublicExponent()));
        return new KeyPair(publicKey, key);
    }

    static synchronized void releaseKeyPairs() {
        usedKeyPairs = 0;
    }
}
