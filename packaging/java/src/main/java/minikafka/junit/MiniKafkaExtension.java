package minikafka.junit;

import java.util.Map;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * A JUnit Jupiter extension that runs a broker, and attaches its log and findings to the exception of a failed test.
 * In a static field, the tests of the class share one broker. In an instance field, each test has its own. The broker
 * stops after the test's {@code @AfterEach} or {@code @AfterAll} methods.
 *
 * <pre>
 * &#64;RegisterExtension
 * static final MiniKafkaExtension kafka = MiniKafka.builder().topic("orders", 3).extension();
 * </pre>
 *
 * To share a broker between classes, put {@link MiniKafka.Builder#sharedExtension} in a static field of their
 * superclass.
 */
public final class MiniKafkaExtension extends MiniKafka
        implements BeforeAllCallback, BeforeEachCallback, AfterTestExecutionCallback, AfterEachCallback {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(MiniKafka.class);

    /** Whether the broker runs until the JVM exits. Clients in static fields and cached contexts live that long. */
    private final boolean isShared;
    /** The number of running classes and tests that use the broker. They may be nested or concurrent. */
    private int leases;

    MiniKafkaExtension(Builder builder, boolean isShared) {
        super(builder);
        this.isShared = isShared;
    }

    @Override
    public void beforeAll(ExtensionContext context) { acquire(context); }

    @Override
    public void beforeEach(ExtensionContext context) {
        acquire(context);
        context.getStore(NAMESPACE).put(this, beginTest());
    }

    @Override
    public void afterTestExecution(ExtensionContext context) {
        if (context.getExecutionException().isPresent()) {
            reportOf(context).captureFindings();
        }
    }

    @Override
    public void afterEach(ExtensionContext context) {
        try {
            reportOf(context).finish(context.getExecutionException().orElse(null));
        } finally {
            endTest();
        }
    }

    /** Starts the broker on first use, because field initializers and Spring may need it before any callback. */
    @Override
    synchronized Map<?, ?> info() {
        start();
        return super.info();
    }

    private synchronized void acquire(ExtensionContext context) {
        start();
        if (isShared && leases > 0) {
            return;
        }
        leases++;
        // JUnit closes the store after all callbacks, so other extensions can still close their clients.
        (isShared ? context.getRoot() : context).getStore(NAMESPACE).put(new Object(), new Lease());
    }

    private synchronized void release() {
        leases--;
        if (isShared) {
            releaseFaults();
        } else if (leases == 0) {
            close();
        }
    }

    /** Returns the test's report. It has none yet if an earlier extension has failed before {@link #beforeEach}. */
    private TestReport reportOf(ExtensionContext context) {
        TestReport report = context.getStore(NAMESPACE).get(this, TestReport.class);
        return report == null ? beginTest() : report;
    }

    @SuppressWarnings("deprecation") // JUnit before 5.13 closes only a CloseableResource.
    private final class Lease implements ExtensionContext.Store.CloseableResource, AutoCloseable {
        @Override
        public void close() { release(); }
    }
}
