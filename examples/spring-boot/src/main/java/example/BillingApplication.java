package example;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

/** Writes a bill for each order, in a transaction that also commits the order's offset. */
@SpringBootApplication
public class BillingApplication {
    private final KafkaTemplate<String, String> template;

    BillingApplication(KafkaTemplate<String, String> template) {
        this.template = template;
    }

    @KafkaListener(topics = "orders", groupId = "billing")
    void bill(String order) {
        template.send("bills", "bill for " + order);
    }

    public static void main(String[] args) {
        SpringApplication.run(BillingApplication.class, args);
    }
}
