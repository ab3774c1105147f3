package minikafka.junit;

import java.time.Instant;

/**
 * Reports what one test did to a broker. The JUnit and Spring integrations use it, and so can that of another
 * framework: call {@link MiniKafka#beginTest} before the test's setup, and {@link #finish} after its teardown.
 */
public final class TestReport {
    /** Tests may share the broker, so the end of its log belongs to the test that has just failed. */
    private static final int REPORTED_LOG_LINES = 100;
    private static final String UNAVAILABLE = "The findings are not available: ";
    /** The line of the findings that stands for an empty timeline. */
    private static final String NO_ACTIVITY = "No client has produced, fetched or joined a group.";
    /** Whether the clients of the current test have used one of its brokers. A test's callbacks share a thread. */
    private static final ThreadLocal<Boolean> HAS_USED_BROKER = ThreadLocal.withInitial(() -> false);

    private final MiniKafka broker;
    private final Instant since;
    /** The name under which the broker keeps this test's fault rules. */
    private final String faultOwner;
    private String findings;

    TestReport(MiniKafka broker, Instant since, String faultOwner) {
        this.broker = broker;
        this.since = since;
        this.faultOwner = faultOwner;
        HAS_USED_BROKER.remove();
    }

    /** Reads the findings of a failed test before its teardown, which may reset the broker. Later calls do nothing. */
    public void captureFindings() {
        if (findings == null) {
            findings = readFindings();
            if (!findings.startsWith(UNAVAILABLE) && !findings.contains(NO_ACTIVITY)) {
                HAS_USED_BROKER.set(true);
            }
        }
    }

    /**
     * Checks the test's fault rules. Unless failure is null, it adds the broker's log and findings to it as a
     * suppressed exception. It omits the findings if the failure's message has them, and both if the test's clients
     * have used only another broker.
     *
     * @throws AssertionError if failure is null, and a rule of the test has never fired
     */
    public void finish(Throwable failure) {
        if (failure == null) {
            broker.checkFaults(faultOwner, false);
            return;
        }
        captureFindings();
        try {
            broker.checkFaults(faultOwner, false);
        } catch (AssertionError | RuntimeException e) { // It must not hide the test's own failure.
            failure.addSuppressed(e);
        }
        if (HAS_USED_BROKER.get() && findings.contains(NO_ACTIVITY) && !broker.hasFindings(failure)) {
            return;
        }
        Exception report = new Exception("Mini Kafka log:\n" + broker.lastLogLines(REPORTED_LOG_LINES)
            + (broker.hasFindings(failure) ? "" : "\nMini Kafka findings:\n" + findings));
        report.setStackTrace(new StackTraceElement[0]);
        failure.addSuppressed(report);
    }

    private String readFindings() {
        if (!broker.isRunning()) { // A request would start an extension's broker again.
            return UNAVAILABLE + "the broker had stopped before the failure";
        }
        try {
            return broker.findings(since);
        } catch (RuntimeException e) { // It must not hide the test's own failure.
            return UNAVAILABLE + e.getMessage();
        }
    }
}
