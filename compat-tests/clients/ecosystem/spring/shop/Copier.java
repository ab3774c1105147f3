package shop;

import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaTemplate;

/** Creates two topics and copies one to the other, with one transaction per record. */
@SpringBootApplication
public class Copier {
  private final KafkaTemplate<String, String> template;

  Copier(KafkaTemplate<String, String> template) {
    this.template = template;
  }

  @Bean
  NewTopic in() {
    return TopicBuilder.name("in").partitions(3).build();
  }

  @Bean
  NewTopic out() {
    return TopicBuilder.name("out").partitions(3).build();
  }

  @KafkaListener(topics = "in", groupId = "copiers")
  void copy(ConsumerRecord<String, String> record) {
    template.send("out", record.key(), record.value());
  }

  public static void main(String[] args) {
    SpringApplication.run(Copier.class, args);
  }
}
