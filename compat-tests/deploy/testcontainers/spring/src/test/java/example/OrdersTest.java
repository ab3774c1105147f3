package example;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.testcontainers.service.connection.ServiceConnection;
import org.springframework.kafka.core.KafkaTemplate;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

@SpringBootTest
class OrdersTest {
    @ServiceConnection
    static KafkaContainer kafka = new KafkaContainer(
        DockerImageName.parse("localhost/minikafka:8.0.0").asCompatibleSubstituteFor("apache/kafka"))
        .withTmpFs(Map.of("/var/lib/kafka/data", "mode=1777"));

    @Autowired KafkaTemplate<String, String> template;

    @Test
    void orderIsStored() throws Exception {
        var result = template.send("orders", "tea").get();

        assertThat(result.getRecordMetadata().offset()).isZero();
    }
}
