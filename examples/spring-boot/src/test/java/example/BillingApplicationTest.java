package example;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.stream.IntStream;
import minikafka.junit.KafkaRecord;
import minikafka.junit.MiniKafka;
import minikafka.spring.EmbeddedMiniKafka;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;

@SpringBootTest
@EmbeddedMiniKafka(topics = {"orders", "bills"}, resetBeforeEachTest = true)
class BillingApplicationTest {
    @Autowired MiniKafka kafka;

    /** The application keeps running, and each run starts with empty topics. Try mvn test -Drepetitions=200. */
    static IntStream orderNumbers() {
        return IntStream.rangeClosed(1, Integer.getInteger("repetitions", 3));
    }

    @ParameterizedTest
    @MethodSource("orderNumbers")
    void billsAnOrder(int number) {
        kafka.seed("orders", "order " + number);

        assertThat(kafka.awaitRecords("bills", 1))
            .extracting(KafkaRecord::value).containsExactly("bill for order " + number);
    }
}
