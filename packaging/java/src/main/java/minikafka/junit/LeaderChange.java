package minikafka.junit;

import java.util.Map;

/** The result of {@link MiniKafka#moveLeader} for one partition. */
public final class LeaderChange {
    private final Map<?, ?> fields;

    LeaderChange(Map<?, ?> fields) { this.fields = fields; }

    public int partition() { return Json.intField(fields, "partition"); }
    /** Returns the node ID of the previous leader. */
    public int from() { return Json.intField(fields, "from"); }
    /** Returns the node ID of the new leader. */
    public int to() { return Json.intField(fields, "to"); }

    @Override
    public String toString() { return Json.format(fields); }
}
