package kafkatests;

import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs test classes for the Go driver, one at a time.
 *
 * <p>Each input line has a class and the methods to run. Among the tests' own output, the runner prints
 * these events, with the prefix "@@kafkatests". All fields are separated by tabs.
 *
 * <pre>
 * start   METHOD VARIANT
 * result  METHOD VARIANT passed|failed|skipped|no-cluster MESSAGE
 * done    reusable|leaked-threads
 * </pre>
 */
public final class Runner implements TestExecutionListener {
    static final Path JOURNAL = Path.of(System.getProperty("kafkatests.logs"));

    private static final PrintStream OUT = new PrintStream(new FileOutputStream(FileDescriptor.out));
    private static final int MAX_MESSAGE_LENGTH = 700;
    /** Threads of the JVM and of libraries, which do not affect later tests. */
    private static final String HARMLESS_THREADS = "(process reaper|ForkJoinPool|scala-|junit-|metrics-meter-tick"
        + "|Attach Listener|RMI|Keep-Alive|Log4j|Cleaner|CompletableFutureDelay).*";

    private static final AtomicReference<String> NODE_FAULT = new AtomicReference<>();
    private static volatile Runner current;

    private final String className;
    private final Set<String> methodsWithoutResult;
    private volatile String testName = "@BeforeAll";
    private volatile boolean usedCluster;
    private List<Node> nodesBeforeTest = List.of();
    private boolean anyFailed;

    private Runner(String className, List<String> methods) {
        this.className = className;
        methodsWithoutResult = new HashSet<>(methods);
    }

    public static void main(String[] args) throws Exception {
        Launcher launcher = LauncherFactory.create();
        Set<Thread> initialThreads = Thread.getAllStackTraces().keySet();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        System.setIn(java.io.InputStream.nullInputStream()); // Tools under test must not read the commands.
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            List<String> fields = List.of(line.split("\t"));
            run(launcher, fields.get(0), fields.subList(1, fields.size()));
            List<String> leaked = Thread.getAllStackTraces().keySet().stream()
                .filter(thread -> !initialThreads.contains(thread) && !thread.getName().matches(HARMLESS_THREADS))
                .map(Thread::getName)
                .toList();
            emit("done", leaked.isEmpty() ? "reusable" : "leaked-threads " + leaked);
        }
        Runtime.getRuntime().halt(0);
    }

    private static void run(Launcher launcher, String className, List<String> methods) throws Exception {
        PostDiscoveryFilter selected = test -> FilterResult.includedIf(
            !(test.getSource().orElse(null) instanceof MethodSource source)
                || methods.contains(source.getMethodName()));
        current = new Runner(className, methods);
        launcher.execute(LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectClass(className))
            .filters(selected)
            .build(), current);
        Node.killAll();
    }

    static String currentTest() {
        return current.testName;
    }

    static String currentClass() {
        return current.className;
    }

    static Path nodeLogFile(int nodeId) {
        return JOURNAL.resolve(current.className).resolve("node-" + nodeId + ".log");
    }

    static void recordNodeStart() {
        current.usedCluster = true;
    }

    static void recordNodeFault(String message) {
        NODE_FAULT.compareAndSet(null, message);
    }

    private static void emit(String... fields) {
        List<String> line = new ArrayList<>(List.of("\n@@kafkatests"));
        for (String field : fields) {
            line.add(field.substring(0, Math.min(field.length(), MAX_MESSAGE_LENGTH)).replaceAll("\\s+", " "));
        }
        OUT.print(String.join("\t", line) + "\n");
    }

    /** Returns the name of a test's method, or null for a class. */
    private static String method(TestIdentifier test) {
        return test.getSource().orElse(null) instanceof MethodSource source ? source.getMethodName() : null;
    }

    /** Returns the parameters of an invocation. They omit its index, which can differ between runs. */
    private static String variant(TestIdentifier test) {
        return test.getDisplayName()
            .replaceFirst("^" + method(test) + "(\\(.*?\\))?\\.? ?(\\[\\d+] ?)?", "")
            .replaceAll(",\\w+(ListenerName=ListenerName\\(\\w+\\)|SecurityProtocol=PLAINTEXT)", "");
    }

    private void emitResult(String method, String variant, String status, String message) {
        methodsWithoutResult.remove(method);
        anyFailed |= status.equals("failed");
        emit("result", method, variant, status, message);
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (test.isTest()) {
            testName = method(test) + " " + variant(test);
            nodesBeforeTest = Node.running();
            usedCluster = Node.BINARY == null || !nodesBeforeTest.isEmpty();
            Harness.releaseKeyPairs();
            emit("start", method(test), variant(test));
        }
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        if (method(test) != null) {
            emitResult(method(test), variant(test), "skipped", reason);
        } else {
            List.copyOf(methodsWithoutResult).forEach(method -> emitResult(method, "", "skipped", reason));
        }
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        String failure = failure(result);
        String method = method(test);
        if (method == null) {
            finishClass(failure);
        } else if (failure != null) {
            emitResult(method, variant(test), "failed", failure);
        } else if (result.getStatus() == TestExecutionResult.Status.ABORTED) {
            emitResult(method, variant(test), "skipped", String.valueOf(result.getThrowable().orElse(null)));
        } else if (test.isTest()) {
            emitResult(method, variant(test), usedCluster ? "passed" : "no-cluster", "");
        } else if (methodsWithoutResult.contains(method)) {
            emitResult(method, "", "skipped", "the method has no invocations");
        }
        if (test.isTest() && failure != null) {
            // Kafka's harnesses do not stop a cluster whose startup has failed.
            Node.running().stream().filter(node -> !nodesBeforeTest.contains(node)).forEach(Node::kill);
        }
    }

    private void finishClass(String failure) {
        if (failure == null) {
            return;
        }
        // A failed test often leaks a client, which @AfterAll would report a second time.
        if (methodsWithoutResult.isEmpty() && !anyFailed) {
            emitResult("@AfterAll", "", "failed", failure);
        }
        List.copyOf(methodsWithoutResult).forEach(method -> emitResult(method, "", "failed", failure));
    }

    /** Returns why a test or class has failed, or null. */
    private String failure(TestExecutionResult result) {
        String nodeFault = NODE_FAULT.getAndSet(null);
        Throwable error = Unsupported.takeFirst();
        if (error == null && result.getStatus() == TestExecutionResult.Status.FAILED) {
            error = result.getThrowable().orElseThrow();
        }
        if (error != null) {
            error.printStackTrace(OUT);
        }
        return nodeFault != null || error == null ? nodeFault : describe(error);
    }

    /** Returns the messages of an exception and its causes. */
    private static String describe(Throwable error) {
        StringBuilder text = new StringBuilder();
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            if (cause.getCause() == null || !cause.getCause().toString().equals(cause.getMessage())) {
                text.append(text.isEmpty() ? "" : "; caused by ");
                text.append(cause.getClass().getSimpleName()).append(": ").append(cause.getMessage());
            }
        }
        return text.toString();
    }
}
