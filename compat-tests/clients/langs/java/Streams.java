import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsMetadata;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.StreamJoined;
import org.apache.kafka.streams.state.KeyValueStore;

/**
 * Runs a word count (PREFIX-lines to PREFIX-counts) and a stream-stream join (PREFIX-left and
 * PREFIX-right to PREFIX-joined) with exactly_once_v2. Every count update is written, so a
 * read_committed consumer must see consecutive counts for each word. The argument endpoint selects
 * group.protocol=streams, and fetchWaitMs makes each fetch wait that long for more records.
 * Any input line other than "leave" prints the interactive query routes.
 */
public final class Streams {
    public static void main(String[] argv) throws Exception {
        Map<String, String> args = new HashMap<>();
        for (String arg : Arrays.copyOfRange(argv, 1, argv.length)) {
            String[] kv = arg.split("=", 2);
            args.put(kv[0], kv[1]);
        }
        Properties config = new Properties();
        config.putAll(Map.of("application.id", args.get("prefix"), "bootstrap.servers", args.get("bootstrap"), "state.dir", args.get("state"),
            "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", 0, "num.stream.threads", 2));
        config.putAll(Map.of("consumer.session.timeout.ms", 6000, "consumer.heartbeat.interval.ms", 300, "metadata.max.age.ms", 2000,
            "reconnect.backoff.max.ms", 200));
        config.putAll(Map.of("default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        if (args.containsKey("endpoint")) {
            config.putAll(Map.of("group.protocol", "streams", "application.server", args.get("endpoint")));
        }
        if (args.containsKey("fetchWaitMs")) {
            config.putAll(Map.of("main.consumer.fetch.min.bytes", 1 << 20, "main.consumer.fetch.max.wait.ms", args.get("fetchWaitMs")));
        }
        if (args.containsKey("transactionTimeoutMs")) {
            config.put("producer.transaction.timeout.ms", args.get("transactionTimeoutMs"));
        }
        KafkaStreams streams = new KafkaStreams(topology(args.get("prefix")).build(), config);
        streams.setStateListener((now, before) -> Worker.emit("state", now));
        streams.setUncaughtExceptionHandler(e -> {
            Worker.emit("error", e.toString().replace('\n', ' '));
            e.printStackTrace();
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.start();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line = in.readLine(); line != null && !line.trim().equals("leave"); line = in.readLine()) {
            emitRoutes(streams);
        }
        if (!streams.close(Duration.ofSeconds(30))) {
            throw new IllegalStateException("close timed out");
        }
        Worker.emit("left");
    }

    /** Prints the numbers of active and standby partitions that each endpoint serves. */
    static void emitRoutes(KafkaStreams streams) {
        Map<String, int[]> routes = new TreeMap<>();
        for (StreamsMetadata m : streams.metadataForAllStreamsClients()) {
            int[] counts = routes.computeIfAbsent(m.host(), host -> new int[2]);
            counts[0] += m.topicPartitions().size();
            counts[1] += m.standbyTopicPartitions().size();
        }
        StringBuilder line = new StringBuilder();
        routes.forEach((host, counts) -> line.append(host + " " + counts[0] + " " + counts[1] + " "));
        Worker.emit("routes", line.toString().trim());
    }

    static StreamsBuilder topology(String prefix) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(prefix + "-lines", Consumed.with(Serdes.String(), Serdes.String()))
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .groupBy((key, word) -> word, Grouped.as("fields"))
            .count(Materialized.<String, Long, KeyValueStore<Bytes, byte[]>>as("counts"))
            .toStream()
            .mapValues(String::valueOf)
            .to(prefix + "-counts", Produced.with(Serdes.String(), Serdes.String()));
        KStream<String, String> left = builder.stream(prefix + "-left");
        KStream<String, String> right = builder.stream(prefix + "-right");
        left.join(right, (l, r) -> l + r, JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofHours(1)),
                StreamJoined.with(Serdes.String(), Serdes.String(), Serdes.String()).withName("pairs").withStoreName("pairs"))
            .to(prefix + "-joined");
        return builder;
    }
}
