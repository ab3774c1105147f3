package kafkatests;

import com.yammer.metrics.core.Gauge;
import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricsRegistry;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.metrics.Measurable;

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

    private static final String SOCKET_SERVER = "kafka_server_socket_server_metrics_";
    private static final List<String> AUTHENTICATION_COUNTERS = List.of("successful-authentication-total",
        "failed-authentication-total", "failed-reauthentication-total", "expired-connections-killed-count");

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
                registry.newMeter(metricName(meter.mbean), "events", TimeUnit.SECONDS)
                    .mark(total(meter.counter, meter.labels));
            }
        }
        if (caller.getClassName().endsWith(".EndToEndAuthorizationTest")) {
            long killed = total(SOCKET_SERVER + "expired_connections_killed_count");
            MetricName name = metricName("kafka.network:type=SocketServer,name=ExpiredConnectionsKilledCount");
            registry.newGauge(name, new Gauge<Double>() {
                @Override
                public Double value() {
                    return (double) killed;
                }
            });
        }
        registry.shutdown(); // Stops the threads that compute rates.
        if (registry.allMetrics().isEmpty()) {
            throw new Unsupported("KafkaYammerMetrics.defaultRegistry");
        }
        return registry;
    }

    /** Returns BrokerServer.metrics with the node's authentication counters, for the tests that read only those. */
    static Object authenticationMetrics(Node node) throws Exception {
        if (!Harness.isCalledBy("totalMetricValue")) {
            throw new Unsupported("BrokerServer.metrics");
        }
        Metrics scrape = node.metrics();
        var metrics = new org.apache.kafka.common.metrics.Metrics();
        for (String name : AUTHENTICATION_COUNTERS) {
            String series = SOCKET_SERVER + name.replace('-', '_');
            if (scrape.value(series) < 0) {
                throw new IllegalStateException("node " + node.id() + " does not export " + series);
            }
            Measurable value = (config, now) -> scrape.sum(series);
            metrics.addMetric(metrics.metricName(name, "socket-server-metrics"), value);
        }
        return metrics;
    }

    private static MetricName metricName(String mbean) {
        String[] parts = mbean.split(":type=|,name=|,");
        return new MetricName(parts[0], parts[1], parts[2], null, mbean);
    }

    private static long total(String counter, String... labels) throws Exception {
        long total = 0;
        for (Node node : Node.running()) {
            total += node.metrics().sum(counter, labels);
        }
        return total;
    }
}
