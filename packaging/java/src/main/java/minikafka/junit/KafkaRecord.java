package minikafka.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Instant;
import java.util.AbstractMap;
import java.util.ArrayList;
import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * An immutable record to seed, such as {@code KafkaRecord.of("1", "a pen").withHeader("source", "web")}, or one that
 * the broker has returned. Strings are UTF-8. A key, a value or a header's value may be null.
 */
public final class KafkaRecord {
    private static final String KEY = "key";
    private static final String VALUE = "value";

    /** The record as in the test API. Data is null, {base64, schemaId, json} or, before seeding, {subject, json}. */
    private final Map<?, ?> fields;

    KafkaRecord(Map<?, ?> fields) { this.fields = fields; }

    public static KafkaRecord of(String value) { return of(null, value); }
    public static KafkaRecord of(String key, String value) { return ofBytes(encode(key), encode(value)); }
    public static KafkaRecord ofBytes(byte[] key, byte[] value) {
        return new KafkaRecord(Json.object(KEY, data(key), VALUE, data(value)));
    }

    /** Returns a record whose value the broker encodes as by {@link #withValueJson}. */
    public static KafkaRecord ofJson(String subject, String json) { return of(null).withValueJson(subject, json); }

    public KafkaRecord withKey(String key) { return withKeyBytes(encode(key)); }
    public KafkaRecord withKeyBytes(byte[] key) { return with(KEY, data(key)); }
    /** Is like {@link #withValueJson}, for the key. */
    public KafkaRecord withKeyJson(String subject, String json) { return with(KEY, data(subject, json)); }
    public KafkaRecord withValue(String value) { return withValueBytes(encode(value)); }
    public KafkaRecord withValueBytes(byte[] value) { return with(VALUE, data(value)); }
    /** Has the broker encode JSON text with the subject's latest schema, in Confluent's wire format. */
    public KafkaRecord withValueJson(String subject, String json) { return with(VALUE, data(subject, json)); }
    /** Appends a header. Names may repeat. */
    public KafkaRecord withHeader(String name, String value) { return withHeaderBytes(name, encode(value)); }

    public KafkaRecord withHeaderBytes(String name, byte[] value) {
        List<Map<?, ?>> headers = new ArrayList<>(Json.objects(fields.get("headers")));
        headers.add(Json.object(KEY, name, VALUE, data(value)));
        return with("headers", headers);
    }

    /** Sets the partition. By default, a key is hashed as by KafkaProducer, and records without one stay in order. */
    public KafkaRecord withPartition(int partition) { return with("partition", partition); }
    public KafkaRecord withTimestamp(Instant time) { return with("timestampMs", time.toEpochMilli()); }

    public String key() { return decode(keyBytes()); }
    public byte[] keyBytes() { return bytes(fields.get(KEY)); }
    /** Is like {@link #valueJson}, for the key. */
    public String keyJson() { return Json.format(decoded(KEY, "json")); }
    public int keySchemaId() { return ((Number) decoded(KEY, "schemaId")).intValue(); }
    public String value() { return decode(valueBytes()); }
    public byte[] valueBytes() { return bytes(fields.get(VALUE)); }
    /** Returns the value as compact JSON. Throws an IllegalStateException unless the schema registry decoded it. */
    public String valueJson() { return Json.format(decoded(VALUE, "json")); }
    public int valueSchemaId() { return ((Number) decoded(VALUE, "schemaId")).intValue(); }

    /** Returns the value of the last header with the name, or null if there is none. */
    public String header(String name) {
        byte[] last = null;
        for (Map.Entry<String, byte[]> header : headers()) {
            if (header.getKey().equals(name)) {
                last = header.getValue();
            }
        }
        return decode(last);
    }

    /** Returns the names and values of all headers, in order. */
    public List<Map.Entry<String, byte[]>> headers() {
        List<Map.Entry<String, byte[]>> headers = new ArrayList<>();
        for (Map<?, ?> header : Json.objects(fields.get("headers"))) {
            headers.add(new AbstractMap.SimpleImmutableEntry<>((String) header.get(KEY), bytes(header.get(VALUE))));
        }
        return headers;
    }

    /** Returns the topic. Like the next three methods, it throws an IllegalStateException if that is not yet known. */
    public String topic() { return (String) stored("topic"); }
    public int partition() { return ((Number) stored("partition")).intValue(); }
    public long offset() { return ((Number) stored("offset")).longValue(); }
    public Instant timestamp() { return Instant.ofEpochMilli(((Number) stored("timestampMs")).longValue()); }

    /** Reports whether all fields are equal, including the topic and the offset of a stored record. */
    @Override
    public boolean equals(Object other) {
        return other instanceof KafkaRecord && fields.equals(((KafkaRecord) other).fields);
    }

    @Override
    public int hashCode() { return fields.hashCode(); }

    /** Returns a description for a failed assertion, such as {@code orders-0@3 "1": "a pen"}. */
    @Override
    public String toString() {
        String position = fields.containsKey("offset") ? topic() + "-" + partition() + "@" + offset() + " " : "";
        return position + describe(fields.get(KEY)) + ": " + describe(fields.get(VALUE));
    }

    /** Returns the record without the fields that only a response has, so that it can be seeded again. */
    Map<String, Object> toRequest() {
        List<Object> headers = new ArrayList<>();
        for (Map<?, ?> header : Json.objects(fields.get("headers"))) {
            headers.add(Json.object(KEY, header.get(KEY), VALUE, toRequest(header.get(VALUE))));
        }
        return Json.object(KEY, toRequest(fields.get(KEY)), VALUE, toRequest(fields.get(VALUE)), "headers", headers,
            "partition", fields.get("partition"), "timestampMs", fields.get("timestampMs"));
    }

    private static Object toRequest(Object data) { return has(data, "base64") ? data(bytes(data)) : data; }

    private KafkaRecord with(String name, Object value) {
        Map<Object, Object> copy = new LinkedHashMap<>(fields);
        copy.put(name, value);
        return new KafkaRecord(copy);
    }

    private Object stored(String name) {
        if (fields.get(name) == null) {
            throw new IllegalStateException("the record has no " + name + "; use the records that seed returns");
        }
        return fields.get(name);
    }

    private Object decoded(String part, String name) {
        Object data = fields.get(part);
        if (!has(data, name)) {
            throw new IllegalStateException("the schema registry has not decoded the " + part + " of " + this);
        }
        return ((Map<?, ?>) data).get(name);
    }

    private static String describe(Object data) {
        return Json.format(has(data, "json") ? ((Map<?, ?>) data).get("json") : decode(bytes(data)));
    }

    private static boolean has(Object data, String name) {
        return data != null && ((Map<?, ?>) data).containsKey(name);
    }

    private static Object data(byte[] bytes) {
        return bytes == null ? null : Json.object("base64", Base64.getEncoder().encodeToString(bytes));
    }

    private static Object data(String subject, String json) {
        return Json.object("subject", subject, "json", Json.parse(json));
    }

    private static byte[] bytes(Object data) {
        if (data == null) {
            return null;
        }
        if (!has(data, "base64")) {
            throw new IllegalStateException("the JSON is not yet encoded; use the records that seed returns");
        }
        return Base64.getDecoder().decode((String) ((Map<?, ?>) data).get("base64"));
    }

    private static byte[] encode(String text) { return text == null ? null : text.getBytes(UTF_8); }
    private static String decode(byte[] bytes) { return bytes == null ? null : new String(bytes, UTF_8); }
}
