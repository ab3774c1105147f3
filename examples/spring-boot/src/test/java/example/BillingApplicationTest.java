package example;

import static org.assertj.core.api.Assertions.assertThat;

import java.time.Duration;
import java.util.List;
import minikafka.junit.Fault;
import minikafka.junit.MiniKafka;
import minikafka.junit.MiniKafkaExtension;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

@SpringBootTest
@DirtiesContext // Closes the application's clients before the broker stops.
class BillingApplicationTest {
    // This field and the next method replace @EmbeddedKafka(topics = {"orders", "bills"}).
    @RegisterExtension
    static final MiniKafkaExtension kafka = MiniKafka.builder().topic("orders").topic("bills").extension();

    @DynamicPropertySource
    static void kafkaProperties(DynamicPropertyRegistry registry) {
        registry.add("spring.kafka.bootstrap-servers", kafka::bootstrapServers);
    }

    @Autowired KafkaTemplate<String, String> template;
    @Autowired ConsumerFactory<String, String> consumers;

    @Test
    void billsAnOrderDespiteALeaderChange() {
        var fault = kafka.addFault(Fault.on("Produce").topic("bills").error("NOT_LEADER_OR_FOLLOWER").times(1));

        template.executeInTransaction(transaction -> transaction.send("orders", "a pen"));

        try (var consumer = consumers.createConsumer("test", null)) {
            consumer.subscribe(List.of("bills"));
            assertThat(consumer.poll(Duration.ofMinutes(1)))
                .extracting(ConsumerRecord::value).containsExactly("bill for a pen");
        }
        assertThat(fault.fired()).isEqualTo(1);
    }
}
