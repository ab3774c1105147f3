import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs many Apache Kafka nodes in one JVM, where a start costs a tenth of the CPU time of a new process.
 *
 * <p>A line of standard input is "format PATH", "start PATH" or "stop PATH", where PATH is a node's
 * server.properties. Commands run concurrently. Each prints "COMMAND\tPATH\tERROR" when it has finished, with an
 * empty error on success. A node that would have ended its process prints "exit\tPATH\tREASON", and is stopped.
 */
public class NodeHost {
    private static final String CLUSTER_ID = "AAAAAAAAQACEAAAAAAAAAA";
    private static final long SHUTDOWN_TIMEOUT_MS = 60_000;
    private static final Map<String, Node> NODES = new ConcurrentHashMap<>();
    /** The node whose start has created the current thread. */
    private static final InheritableThreadLocal<Node> OWNER = new InheritableThreadLocal<>();

    public static void main(String[] args) throws Exception {
        Exit.Procedure exit = (status, message) -> {
            OWNER.get().exit("status " + status + " in " + Thread.currentThread().getName());
            throw new Error("the node has exited");
        };
        Exit.setExitProcedure(exit);
        Exit.setHaltProcedure(exit);
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] fields = line.split(" ", 2);
            new Thread(() -> execute(fields[0], fields[1])).start();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void execute(String command, String path) {
        try {
            switch (command) {
                case "format" -> StorageTool.execute(new String[] {"format", "-t", CLUSTER_ID, "-c", path},
                        new PrintStream(OutputStream.nullOutputStream()));
                case "start" -> {
                    var node = new Node(path);
                    NODES.put(path, node);
                    node.start();
                }
                case "stop" -> NODES.remove(path).stop();
                default -> throw new IllegalArgumentException("unknown command");
            }
            print(command, path, "");
        } catch (Throwable e) {
            print(command, path, e.toString());
        }
    }

    private static void print(String event, String path, String text) {
        System.out.println(event + "\t" + path + "\t" + text.replace('\n', ' '));
    }

    private static class Node {
        private final String path;
        private final ThreadGroup threads = new ThreadGroup("node");
        private final CompletableFuture<Void> started = new CompletableFuture<>();
        private final ThreadGroup hostThreads = Thread.currentThread().getThreadGroup();
        private final Thread starter = new Thread(threads, this::runStartup);
        private volatile KafkaRaftServer server;
        private volatile boolean stopping;

        Node(String path) {
            this.path = path;
        }

        void start() {
            starter.start();
            started.join();
        }

        private void runStartup() {
            OWNER.set(this);
            try {
                server = new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(path), false), Time.SYSTEM);
                server.startup();
                started.complete(null);
            } catch (Throwable e) {
                Throwable cause = e;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                exit(cause.toString()); // As kafka.Kafka does.
            }
        }

        void exit(String reason) {
            started.completeExceptionally(new IllegalStateException(reason));
            if (!stopping) {
                stopping = true;
                print("exit", path, reason);
                new Thread(hostThreads, this::stop).start();
            }
        }

        /** Shuts the node down, and ends the threads that a failed start or shutdown has left. */
        @SuppressWarnings({"deprecation", "removal"})
        synchronized void stop() {
            stopping = true;
            try {
                starter.interrupt();
                starter.join(SHUTDOWN_TIMEOUT_MS);
                if (server != null) {
                    var shutdown = new Thread(threads, server::shutdown);
                    shutdown.start();
                    shutdown.join(SHUTDOWN_TIMEOUT_MS);
                    server = null;
                }
            } catch (InterruptedException e) {
                throw new IllegalStateException(e);
            }
            var remaining = new Thread[threads.activeCount()];
            for (int i = threads.enumerate(remaining) - 1; i >= 0; i--) {
                // The first node to need one of the JVM's shared threads has created it.
                if (!remaining[i].getName().matches("(metrics-meter-tick|ForkJoinPool|CompletableFuture).*")) {
                    remaining[i].stop();
                }
            }
        }
    }
}
