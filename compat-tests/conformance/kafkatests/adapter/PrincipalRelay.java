package kafkatests;

import java.io.Closeable;
import java.io.IOException;
import java.net.ServerSocket;
import java.net.Socket;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.utils.Utils;

/**
 * Replaces a Java principal builder on a PLAINTEXT listener, which tests use to give their clients a
 * principal. For each connection, the relay calls the builder, authenticates to the node as that user, and
 * then copies bytes unchanged. The node makes all authorization and quota decisions.
 */
final class PrincipalRelay implements Closeable {
    static final String THREAD_NAME = "junit-principal-relay"; // Kafka's leak detector ignores this prefix.

    private final ServerSocket server;
    private final String listener;
    private final KafkaPrincipalBuilder builder;
    private final int nodePort;

    PrincipalRelay(String listener, int port, int nodePort, String builderClass) throws Exception {
        this.listener = listener;
        this.nodePort = nodePort;
        builder = Utils.newInstance(builderClass, KafkaPrincipalBuilder.class);
        server = new ServerSocket(port);
        startThread(this::acceptConnections);
    }

    private static void startThread(Runnable task) {
        Thread thread = new Thread(task, THREAD_NAME);
        thread.setDaemon(true);
        thread.start();
    }

    private void acceptConnections() {
        try {
            while (true) {
                Socket client = server.accept();
                startThread(() -> relay(client));
            }
        } catch (IOException e) {
            // The relay is closed.
        }
    }

    private void relay(Socket client) {
        try (client; Connection node = new Connection(nodePort)) {
            var context = new PlaintextAuthenticationContext(client.getInetAddress(), listener);
            KafkaPrincipal principal = builder.build(context);
            if (!principal.getPrincipalType().equals(KafkaPrincipal.USER_TYPE)) {
                throw new Unsupported("principals of type " + principal.getPrincipalType());
            }
            node.authenticate(principal.getName());
            client.setTcpNoDelay(true);
            startThread(() -> copy(node.socket, client));
            copy(client, node.socket);
        } catch (IOException e) {
            // The node is not running. The client sees a closed connection and retries.
        }
    }

    private static void copy(Socket from, Socket to) {
        try (from; to) {
            from.getInputStream().transferTo(to.getOutputStream());
        } catch (IOException e) {
            // One side has closed the connection.
        }
    }

    @Override
    public void close() throws IOException {
        server.close();
    }
}
