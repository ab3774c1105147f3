package kafkatests;

import java.util.concurrent.atomic.AtomicReference;

/**
 * Thrown when a test uses a part of Kafka's JVM broker that has no stand-in.
 *
 * <p>It is an Error, so that Kafka's retry loops do not retry it until they time out. The test fails even
 * if it catches the error, because its assertions may then hold for the wrong reason.
 */
final class Unsupported extends Error {
    private static final AtomicReference<Unsupported> FIRST = new AtomicReference<>();

    Unsupported(String feature) {
        super("no stand-in for " + feature);
        FIRST.compareAndSet(null, this);
    }

    /** Returns the first error since the previous call, or null. */
    static Unsupported takeFirst() {
        return FIRST.getAndSet(null);
    }
}
