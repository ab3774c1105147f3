package example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import minikafka.junit.Fault;
import minikafka.junit.KafkaRecord;
import minikafka.junit.MiniKafka;
import minikafka.junit.MiniKafkaExtension;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class OrdersTest {
    // Each test gets its own broker. In a static field, the tests would share one.
    @RegisterExtension
    final MiniKafkaExtension kafka = MiniKafka.builder().topic("orders", 1).extension();

    @Test
    void groupResumesAtItsCommittedOffset() {
        kafka.seed("orders", "a pen");
        assertEquals(List.of("a pen"), consume(1));
        kafka.seed("orders", "a book");
        assertEquals(List.of("a book"), consume(1));
    }

    @Test
    void abortedTransactionIsInvisible() {
        kafka.seed("orders", MiniKafka.Transaction.ABORT, KafkaRecord.of("a mistake"));
        kafka.seed("orders", MiniKafka.Transaction.COMMIT, KafkaRecord.of("a pen"));
        assertEquals(List.of("a pen"), consume(1));
    }

    @Test
    void lostResponseCausesNoDuplicate() throws Exception {
        var fault = kafka.addFault(Fault.on("Produce").topic("orders").disconnectAfter().times(1));
        try (var producer = newProducer()) {
            producer.send(new ProducerRecord<>("orders", "a pen")).get();
        }
        assertEquals(1, fault.fired());
        assertEquals(List.of("a pen"), kafka.records("orders").stream().map(KafkaRecord::value).toList());
    }

    private KafkaProducer<String, String> newProducer() {
        return new KafkaProducer<>(kafka.clientProperties(), new StringSerializer(), new StringSerializer());
    }

    /** Reads and commits records of the topic orders as a member of the group billing. */
    private List<String> consume(int count) {
        Map<String, Object> config = kafka.clientProperties();
        config.put("group.id", "billing");
        config.put("auto.offset.reset", "earliest");
        config.put("isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            var values = new ArrayList<String>();
            while (values.size() < count) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
            }
            consumer.commitSync();
            return values;
        }
    }
}
