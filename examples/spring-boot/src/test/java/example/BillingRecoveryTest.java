package example;

import static org.assertj.core.api.Assertions.assertThat;

import minikafka.junit.KafkaRecord;
import minikafka.junit.MiniKafka;
import minikafka.spring.EmbeddedMiniKafka;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;

// The annotations equal those of BillingApplicationTest, so both classes use one application and one broker.
@SpringBootTest
@EmbeddedMiniKafka(topics = {"orders", "bills"}, resetBeforeEachTest = true)
class BillingRecoveryTest {
    @Autowired MiniKafka kafka;

    @Test
    void billsOnceAfterALostAcknowledgement() {
        var lostAck = kafka.loseAck("bills");

        kafka.seed("orders", "a pen");
        lostAck.awaitFired();
        kafka.awaitCaughtUp("billing");

        assertThat(kafka.awaitRecords("bills", 1)).extracting(KafkaRecord::value).containsExactly("bill for a pen");
    }

    @Test
    void billsOnceAfterAnEviction() {
        kafka.awaitAssigned("billing");

        kafka.evict("billing");
        kafka.seed("orders", "a pen");
        kafka.awaitCaughtUp("billing");

        assertThat(kafka.awaitRecords("bills", 1)).extracting(KafkaRecord::value).containsExactly("bill for a pen");
    }
}
