import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;

/** Worker program for KafkaShareConsumer. README.md describes the "share" role. */
public final class ShareWorker {
    /** The partition and offset of each record whose lock this worker has renewed. */
    static final Set<String> renewed = new HashSet<>();

    public static void main(String[] argv) {
        for (String arg : Arrays.copyOfRange(argv, 1, argv.length)) {
            String[] kv = arg.split("=", 2);
            Worker.args.put(kv[0], kv[1]);
        }
        Thread listener = new Thread(Worker::watchStdin);
        listener.setDaemon(true);
        listener.start();
        String mode = Worker.args.get("mode");
        var config = Worker.config("group.id", Worker.args.get("group"), "share.acknowledgement.mode", mode,
            "share.acquire.mode", Worker.args.getOrDefault("acquire", "batch_optimized"), "max.poll.records", 20);
        try (KafkaShareConsumer<byte[], byte[]> consumer = new KafkaShareConsumer<>(config)) {
            consumer.subscribe(List.of(Worker.args.get("topic")));
            while (!Worker.stopping) {
                for (ConsumerRecord<byte[], byte[]> r : consumer.poll(Duration.ofMillis(100))) {
                    String value = new String(r.value(), StandardCharsets.UTF_8);
                    AcknowledgeType type = mode.equals("explicit") ? chooseType(r, value) : AcknowledgeType.ACCEPT;
                    Worker.emit(type.name().toLowerCase(), value);
                    if (mode.equals("explicit")) {
                        consumer.acknowledge(r, type);
                    }
                }
            }
        }
        Worker.emit("left");
    }

    static AcknowledgeType chooseType(ConsumerRecord<byte[], byte[]> r, String value) {
        if (value.startsWith("bad")) {
            return AcknowledgeType.REJECT;
        }
        if (value.startsWith("poison") || value.startsWith("flaky") && r.deliveryCount().orElseThrow() == 1) {
            return AcknowledgeType.RELEASE;
        }
        // The consumer returns a renewed record again in a later poll.
        if (value.startsWith("slow") && renewed.add(r.partition() + ":" + r.offset())) {
            return AcknowledgeType.RENEW;
        }
        return AcknowledgeType.ACCEPT;
    }
}
