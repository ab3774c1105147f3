import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
import minikafka.junit.MiniKafka;
import minikafka.junit.MiniKafkaExtension;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class OrdersTest {
    /** The code under test. */
    static void placeOrder(String servers, String item) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", servers);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", item)).get();
        }
    }

    @RegisterExtension
    final MiniKafkaExtension kafka = MiniKafka.builder().topic("orders").extension();

    @Test
    void orderIsPublished() throws Exception {
        placeOrder(kafka.bootstrapServers(), "tea");

        var records = kafka.records("orders");
        assertEquals(1, records.size());
        assertEquals("tea", records.get(0).value());
    }
}
