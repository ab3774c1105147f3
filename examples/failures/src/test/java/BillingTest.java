import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import minikafka.junit.KafkaRecord;
import minikafka.junit.MiniKafka;
import minikafka.junit.MiniKafkaExtension;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class BillingTest {
    /** With BILLING=naive, the service does not recognize an order that it has billed, and the test fails. */
    static final boolean IS_NAIVE = "naive".equals(System.getenv("BILLING"));

    /** The code under test. It writes a bill for each order until it is closed. */
    static class Billing implements AutoCloseable {
        private final FutureTask<Void> running;
        private volatile boolean isStopping;

        Billing(Map<String, Object> config) {
            running = new FutureTask<>(() -> run(config));
            new Thread(running).start();
        }

        private Void run(Map<String, Object> config) throws Exception {
            var consumerConfig = new HashMap<>(config);
            consumerConfig.put("group.id", "billing");
            consumerConfig.put("auto.offset.reset", "earliest");
            consumerConfig.put("auto.commit.interval.ms", 100);
            consumerConfig.put("heartbeat.interval.ms", 100); // A member learns of an eviction from its next heartbeat.
            var billed = new HashSet<String>(); // A real service keeps these keys in its database.
            var deserializer = new StringDeserializer();
            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
                    var consumer = new KafkaConsumer<>(consumerConfig, deserializer, deserializer)) {
                consumer.subscribe(List.of("orders"));
                while (!isStopping) {
                    for (var order : consumer.poll(Duration.ofMillis(100))) {
                        if (IS_NAIVE) {
                            billed.clear();
                        }
                        if (!billed.contains(order.key())) {
                            producer.send(new ProducerRecord<>("bills", order.key(), order.value())).get();
                            billed.add(order.key());
                        }
                    }
                }
            }
            return null;
        }

        @Override
        public void close() throws Exception {
            isStopping = true;
            running.get();
        }
    }

    @RegisterExtension
    final MiniKafkaExtension kafka = MiniKafka.builder().topic("orders").topic("bills").extension();

    @Test
    void redeliveredOrderIsBilledOnce() throws Exception {
        try (var billing = new Billing(kafka.clientProperties())) {
            kafka.seed("orders", KafkaRecord.of("1", "a pen"));
            kafka.awaitCaughtUp("billing");

            kafka.redeliver("billing", "orders");
            kafka.awaitCaughtUp("billing");

            assertEquals(List.of("a pen"), kafka.records("bills").stream().map(KafkaRecord::value).toList());
        }
    }
}
