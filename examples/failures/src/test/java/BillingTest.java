import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import minikafka.junit.KafkaRecord;
import minikafka.junit.MiniKafka;
import minikafka.junit.MiniKafkaExtension;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class BillingTest {
    /** With BILLING=naive, the service commits after it has written the bills, and the test fails. */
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
            consumerConfig.put("enable.auto.commit", false);
            consumerConfig.put("heartbeat.interval.ms", 100); // A member learns of an eviction from its next heartbeat.
            var producerConfig = new HashMap<>(config);
            if (!IS_NAIVE) {
                producerConfig.put("transactional.id", "billing-1"); // Each instance needs its own ID.
            }
            var deserializer = new StringDeserializer();
            try (var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer());
                    var consumer = new KafkaConsumer<>(consumerConfig, deserializer, deserializer)) {
                if (!IS_NAIVE) {
                    producer.initTransactions();
                }
                consumer.subscribe(List.of("orders"));
                while (!isStopping) {
                    var orders = consumer.poll(Duration.ofMillis(100));
                    if (orders.isEmpty()) {
                        continue;
                    }
                    if (IS_NAIVE) {
                        billAndCommit(producer, consumer, orders);
                    } else {
                        billInTransaction(producer, consumer, orders);
                    }
                }
            }
            return null;
        }

        private void billInTransaction(KafkaProducer<String, String> producer, KafkaConsumer<String, String> consumer,
                ConsumerRecords<String, String> orders) {
            producer.beginTransaction();
            try {
                orders.forEach(order -> producer.send(new ProducerRecord<>("bills", order.key(), order.value())));
                producer.sendOffsetsToTransaction(orders.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
            } catch (KafkaException failure) {
                producer.abortTransaction(); // If this fails too, the service exits, and its next start aborts.
                for (var partition : orders.partitions()) {
                    consumer.seek(partition, orders.records(partition).get(0).offset());
                }
            }
        }

        private void billAndCommit(KafkaProducer<String, String> producer, KafkaConsumer<String, String> consumer,
                ConsumerRecords<String, String> orders) throws Exception {
            for (var order : orders) {
                producer.send(new ProducerRecord<>("bills", order.key(), order.value())).get();
            }
            consumer.commitAsync();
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
    void orderIsBilledOnceAfterAFailedCommit() throws Exception {
        try (var billing = new Billing(kafka.clientProperties())) {
            kafka.failCommit("billing");

            kafka.seed("orders", KafkaRecord.of("1", "a pen"));
            kafka.awaitCaughtUp("billing");

            assertEquals(List.of("a pen"), kafka.records("bills").stream().map(KafkaRecord::value).toList());
        }
    }
}
