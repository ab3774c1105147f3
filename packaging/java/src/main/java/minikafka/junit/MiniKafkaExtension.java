package minikafka.junit;

import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * A JUnit 5 extension that runs a broker, and attaches its log to the exception of a failed test. In a static field,
 * the tests of the class share one broker. In an instance field, each test has its own.
 *
 * <pre>
 * &#64;RegisterExtension
 * static final MiniKafkaExtension kafka = MiniKafka.builder().topic("orders", 3).extension();
 * </pre>
 */
public final class MiniKafkaExtension extends MiniKafka
        implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(MiniKafka.class);
    /** Tests may share the broker, so the end of its log belongs to the test that has just failed. */
    private static final int REPORTED_LOG_LINES = 100;

    /** The number of running classes and tests that use the broker. They may be nested or concurrent. */
    private int leases;

    MiniKafkaExtension(Builder builder) { super(builder); }

    @Override
    public void beforeAll(ExtensionContext context) { acquire(context); }

    @Override
    public void beforeEach(ExtensionContext context) { acquire(context); }

    @Override
    public void afterEach(ExtensionContext context) {
        context.getExecutionException().ifPresent(failure -> {
            Exception log = new Exception("Mini Kafka log:\n" + lastLogLines(REPORTED_LOG_LINES));
            log.setStackTrace(new StackTraceElement[0]);
            failure.addSuppressed(log);
        });
    }

    /** Starts the broker on first use, because field initializers and Spring may need it before any callback. */
    @Override
    synchronized String address(String name, String fix) {
        start();
        return super.address(name, fix);
    }

    private synchronized void acquire(ExtensionContext context) {
        start();
        leases++;
        // JUnit closes the store after all callbacks, so other extensions can still close their clients.
        context.getStore(NAMESPACE).put(new Object(), new Lease());
    }

    @SuppressWarnings("deprecation") // JUnit before 5.13 closes only a CloseableResource.
    private final class Lease implements ExtensionContext.Store.CloseableResource, AutoCloseable {
        @Override
        public void close() {
            synchronized (MiniKafkaExtension.this) {
                if (--leases == 0) {
                    MiniKafkaExtension.this.close();
                }
            }
        }
    }
}
