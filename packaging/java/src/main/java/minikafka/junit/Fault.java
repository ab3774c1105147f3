package minikafka.junit;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;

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
    /** Handles the request before it returns the {@link #error}, so that a failed write is stored. */
    public Fault after() { return set("after", true); }
    /** Closes the connection instead of handling the request. */
    public Fault disconnectBefore() { return set("disconnect", "before"); }
    /** Handles the request, and closes the connection instead of responding. */
    public Fault disconnectAfter() { return set("disconnect", "after"); }
    /** Reports the node as the leader in Metadata responses. */
    public Fault leader(int node) { return set("leader", node); }
    public Fault delay(Duration delay) { return set("delayMs", delay.toMillis()); }

    /** Limits the number of times that the fault fires. */
    public Fault times(int limit) { return set("times", limit); }
    /** Fires with a probability from 0 to 1. The requests that it affects differ between runs. */
    public Fault probability(double value) { return set("probability", value); }

    private Fault set(String name, Object value) {
        fields.put(name, value);
        return this;
    }

    /** Returns the rule as JSON. */
    @Override
    public String toString() { return Json.format(fields); }

    /** A fault that a broker has accepted. */
    public static final class Handle {
        private final MiniKafka broker;
        private final int id;

        Handle(MiniKafka broker, int id) {
            this.broker = broker;
            this.id = id;
        }

        /** Returns the number of requests that the fault has affected. */
        public int fired() {
            for (Map<?, ?> rule : broker.listFaults()) {
                if (Json.intField(rule, "id") == id) {
                    return Json.intField(rule, "fired");
                }
            }
            throw new IllegalStateException("fault " + id + " was removed");
        }

        public void awaitFired() { awaitFired(null); }
        /** Waits until the fault has fired as often as its limit allows, or once if it has no limit. */
        public void awaitFired(Duration timeout) { broker.await("/await-fault", timeout, "id", id); }
        public void remove() { broker.removeFault(id); }
    }
}
