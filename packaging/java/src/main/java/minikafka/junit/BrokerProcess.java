package minikafka.junit;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.stream.Collectors;

/** One run of {@code minikafka dev --fixture}. The process exits when its stdin closes, as when this JVM dies. */
final class BrokerProcess {
    static final int MAX_LOG_LINES = 1000;
    /** This limit only detects hangs. It exceeds the broker's own limit for a shutdown. */
    private static final int STOP_TIMEOUT_MS = 90_000;

    private final Process process;
    private final Deque<String> log = new ArrayDeque<>();
    private final CompletableFuture<Void> logComplete;
    /** The first line of stdout, or "" if the process has exited without one. */
    private final CompletableFuture<String> firstLine = new CompletableFuture<>();

    BrokerProcess(List<String> flags) {
        try {
            List<String> command = new ArrayList<>(List.of(Binary.path().toString(), "dev", "--fixture"));
            for (String flag : flags) {
                command.add(needsEscapedQuotes() ? escapeQuotes(flag) : flag);
            }
            process = new ProcessBuilder(command).start();
        } catch (IOException e) {
            throw new UncheckedIOException("failed to run Mini Kafka; java.io.tmpdir must allow executables", e);
        }
        logComplete = readLines(process.getErrorStream(), this::appendToLog);
        readLines(process.getInputStream(), firstLine::complete).thenRun(() -> firstLine.complete(""));
    }

    /** Returns the JSON line with the addresses. If there is none, it stops the process and throws its message. */
    String awaitReadyLine(Duration timeout) {
        String line = firstLine.completeOnTimeout(null, timeout.toMillis(), MILLISECONDS).join();
        if (line != null && !line.isEmpty()) {
            return line;
        }
        String reason = line == null ? " within " + timeout.toMillis() + " ms" : "";
        stop();
        String message = lastLogLines(MAX_LOG_LINES).lines().filter(entry -> !entry.contains(" level=INFO "))
            .collect(Collectors.joining("\n"));
        throw new IllegalStateException("failed to start Mini Kafka" + reason + ":\n" + message);
    }

    /** Returns once the process has removed its temporary directory and exited. */
    void stop() {
        try {
            process.getOutputStream().close();
        } catch (IOException e) {
            process.destroy();
        }
        // Unlike waitFor, join also works in a thread that a test's timeout has interrupted.
        if (process.onExit().completeOnTimeout(null, STOP_TIMEOUT_MS, MILLISECONDS).join() == null) {
            process.destroyForcibly();
        }
        logComplete.join();
    }

    String lastLogLines(int count) {
        synchronized (log) {
            return log.stream().skip(Math.max(log.size() - count, 0)).collect(Collectors.joining("\n"));
        }
    }

    private void appendToLog(String line) {
        synchronized (log) {
            log.add(line);
            if (log.size() > MAX_LOG_LINES) {
                log.remove();
            }
        }
    }

    /** On Windows, ProcessBuilder by default encloses an argument with spaces in quotes, but does not escape quotes. */
    private static boolean needsEscapedQuotes() {
        boolean isStrict = "false".equalsIgnoreCase(System.getProperty("jdk.lang.Process.allowAmbiguousCommands"));
        return File.separatorChar == '\\' && !isStrict;
    }

    /** Puts a backslash before each quote, and doubles the backslashes that already precede it. */
    private static String escapeQuotes(String argument) {
        return argument.replaceAll("(\\\\*)\"", "$1$1\\\\\"");
    }

    /** Passes each line of a pipe to the consumer in a daemon thread. The result completes at the end of the pipe. */
    private static CompletableFuture<Void> readLines(InputStream pipe, Consumer<String> consumer) {
        CompletableFuture<Void> done = new CompletableFuture<>();
        Thread thread = new Thread(() -> {
            try (BufferedReader reader = new BufferedReader(new InputStreamReader(pipe, UTF_8))) {
                for (String line = reader.readLine(); line != null; line = reader.readLine()) {
                    consumer.accept(line);
                }
            } catch (IOException e) {
                // Destroying the process closes the pipe.
            } finally {
                done.complete(null);
            }
        }, "minikafka-output");
        thread.setDaemon(true);
        thread.start();
        return done;
    }
}
