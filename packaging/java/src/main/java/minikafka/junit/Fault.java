package minikafka.junit;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.stream.Collectors;

/**
 * A rule for {@link MiniKafka#addFault}, such as {@code Fault.on("Produce").error("NOT_LEADER_OR_FOLLOWER").times(1)}.
 * It affects the requests that match all of its API, topic, partition, client ID, group and node.
 */
public final class Fault {
    private final Map<String, Object> fields = new LinkedHashMap<>();

    private Fault() {}

    /** Returns a rule for the requests of a Kafka API, such as "Produce". */
    public static Fault on(String api) { return new Fault().set("api", api); }
    public static Fault onAnyApi() { return new Fault(); }

    public Fault topic(String name) { return set("topic", name); }
    public Fault partition(int index) { return set("partition", index); }
    public Fault clientId(String id) { return set("clientId", id); }
    public Fault group(String id) { return set("group", id); }
    public Fault node(int id) { return set("node", id); }

    /** Returns an error, such as "NOT_LEADER_OR_FOLLOWER", instead of handling the request. */
    public Fault error(String name) { return set("error", name); }
    /** Closes the connection instead of handling the request. */
    public Fault disconnectBefore() { return set("disconnect", "before"); }
    /** Handles the request, and closes the connection instead of responding. */
    public Fault disconnectAfter() { return set("disconnect", "after"); }
    /** Reports the node as the leader in Metadata responses. */
    public Fault leader(int node) { return set("leader", node); }
    public Fault delay(Duration delay) { return set("delayMs", delay.toMillis()); }

    /** Limits the number of times that the fault fires. */
    public Fault times(int limit) { return set("times", limit); }
    /** Fires with a probability from 0 to 1. The seed must not be negative, and makes a run reproducible. */
    public Fault probability(double value, long seed) { return set("probability", value).set("seed", seed); }

    private Fault set(String name, Object value) {
        fields.put(name, value instanceof String ? quote((String) value) : value);
        return this;
    }

    /** Returns the rule as JSON. */
    @Override
    public String toString() {
        return fields.entrySet().stream().map(field -> quote(field.getKey()) + ":" + field.getValue())
            .collect(Collectors.joining(",", "{", "}"));
    }

    static String quote(String text) {
        return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"") + '"';
    }

    /** A fault that a broker has accepted. */
    public static final class Handle {
        private final MiniKafka broker;
        private final String id;

        Handle(MiniKafka broker, String id) {
            this.broker = broker;
            this.id = id;
        }

        /** Returns the number of requests that the fault has affected. */
        public int fired() {
            String rules = broker.request("GET", "/faults", null);
            String count = MiniKafka.find("\\{\"id\":" + id + ",.*?\"fired\":(\\d+)", rules);
            if (count == null) {
                throw new IllegalStateException("fault " + id + " was removed");
            }
            return Integer.parseInt(count);
        }

        public void remove() { broker.request("DELETE", "/faults/" + id, null); }
    }
}
