import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

/** Does three steps of work while it holds a distributed lock. Usage: java Job.java HOST:PORT */
public class Job {
    static final String NAME = "nightly", TOPIC = "__minikafka_locks";
    static final int TTL_MS = 30_000;
    static Long token, renewedAt;
    static boolean lost;

    public static void main(String[] args) throws Exception {
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", args[0], "acks", "all"), new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", args[0], "group.id", "minikafka.lock." + NAME, "group.protocol", "classic",
                 "partition.assignment.strategy", CooperativeStickyAssignor.class.getName(), "enable.auto.commit", false, "allow.auto.create.topics", false,
                 "session.timeout.ms", TTL_MS, "heartbeat.interval.ms", 200), new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(TOPIC), new ConsumerRebalanceListener() {
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) { lost |= !partitions.isEmpty(); }
            });
            for (int step = 0; step < 3; ) { // Each step must take less than a third of the TTL.
                consumer.poll(Duration.ofMillis(100));
                if (!lost && !consumer.assignment().isEmpty()) try { // Only a successful commit grants or renews the lock.
                    if (token == null) token = producer.send(new ProducerRecord<>(TOPIC, NAME, "")).get().offset();
                    long sent = System.nanoTime();
                    var offset = new OffsetAndMetadata(token, "{\"member\":\"" + consumer.groupMetadata().memberId() + "\"}");
                    consumer.commitSync(Map.of(new TopicPartition(TOPIC, 0), offset), Duration.ofMillis(TTL_MS / 6));
                    renewedAt = sent;
                } catch (KafkaException e) { System.err.println("failed to renew the lock: " + e); }
                if (lost || renewedAt != null && (System.nanoTime() - renewedAt) / 1e6 > TTL_MS * 2 / 3) throw new IllegalStateException("lock lost");
                if (renewedAt == null) continue;
                System.out.println("token " + token + ": step " + step++); // Pass the token to the protected resource.
                Thread.sleep(500);
            }
        }
    }
}
