package minikafka.junit;

import java.util.Map;

/** A Kafka listener of one node. */
public final class Listener {
    private final Map<?, ?> fields;

    Listener(Map<?, ?> fields) { this.fields = fields; }

    public int node() { return Json.intField(fields, "node"); }
    /** Returns the name in the config listeners, which may differ from the protocol. */
    public String name() { return (String) fields.get("name"); }
    /** Returns a client's security.protocol, such as "SASL_SSL". */
    public String protocol() { return (String) fields.get("protocol"); }
    /** Returns host:port. */
    public String address() { return (String) fields.get("address"); }

    @Override
    public String toString() { return Json.format(fields); }
}
