package kafkatests;

import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricsRegistry;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** Serves the tests that read broker metrics from the JVM's Yammer registry, which no node writes to. */
public final class YammerMetrics {
    /** A Yammer meter that a test class reads, and the node's counter with the same meaning. */
    private record Meter(String testClass, String mbean, String counter, String... labels) { }

    private static final List<Meter> METERS = List.of(
        new Meter("UncleanLeaderElectionTest",
            "kafka.controller:type=ControllerStats,name=UncleanLeaderElectionsPerSec",
            "kafka_controller_controllerstats_uncleanleaderelections_total"),
        new Meter("ShareConsumerTest",
            "kafka.server:type=ShareGroupMetrics,name=RecordAcknowledgementsPerSec,ackType=Renew",
            "kafka_server_sharegroupmetrics_recordacknowledgements_total", "ackType", "Renew"));

    /** Methods that only remove metrics between tests. */
    private static final String CLEANUP_METHODS = ".*(clear.*Metrics|cleanMetricsRegistry|[tT]ear[dD]own).*";

    /**
     * Returns the registry that the caller of KafkaYammerMetrics.defaultRegistry sees. A test gets the nodes'
     * current values, or Unsupported: an empty registry would satisfy assertions that a metric is absent.
     */
    public static MetricsRegistry registryForCaller(MetricsRegistry original) throws Exception {
        var caller = StackWalker.getInstance().walk(frames -> frames.skip(2).findFirst()).orElseThrow();
        if (!caller.getClassName().contains("Test") || caller.getMethodName().matches(CLEANUP_METHODS)) {
            return original;
        }
        MetricsRegistry registry = new MetricsRegistry();
        for (Meter meter : METERS) {
            if (caller.getClassName().endsWith("." + meter.testClass)) {
                registry.newMeter(metricName(meter.mbean), "events", TimeUnit.SECONDS).mark(total(meter));
            }
        }
        registry.shutdown(); // Stops the threads that compute rates.
        if (registry.allMetrics().isEmpty()) {
            throw new Unsupported("KafkaYammerMetrics.defaultRegistry");
        }
        return registry;
    }

    private static MetricName metricName(String mbean) {
        String[] parts = mbean.split(":type=|,name=|,");
        return new MetricName(parts[0], parts[1], parts[2], null, mbean);
    }

    private static long total(Meter meter) throws Exception {
        long total = 0;
        for (Node node : Node.running()) {
            total += node.metrics().sum(meter.counter, meter.labels);
        }
        return total;
    }
}
