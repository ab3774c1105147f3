import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The pipeline of ../doc.go with Apache Kafka's Java client. */
public class Pipeline implements ConsumerRebalanceListener {
  static volatile boolean isStopping;

  public static void main(String[] unused) throws Exception {
    var commands = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = commands.readLine()) != null; ) {
      String[] args = line.split(" ");
      isStopping = false;
      Thread pipeline = new Thread(() -> run(args[1], args[2], args[3], args[4], args[5], args[6], args[7]));
      pipeline.start();
      commands.readLine();
      isStopping = true;
      pipeline.join();
      System.out.println("stopped");
    }
  }

  static void run(
      String bootstrap, String protocol, String group, String input, String output, String reset, String commitMs) {
    // JMX costs much of a client's start.
    Map<String, Object> common = Map.of("bootstrap.servers", bootstrap, "metric.reporters", "");
    Map<String, Object> config = new HashMap<>(common);
    config.putAll(Map.of(
        "group.protocol", protocol, "group.id", group, "auto.offset.reset", reset, "auto.commit.interval.ms", commitMs));
    if (protocol.equals("classic")) {
      config.put("heartbeat.interval.ms", 200);
    }
    try (var producer = new KafkaProducer<>(common, new StringSerializer(), new StringSerializer());
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(input), new Pipeline());
      boolean hadRecords = false;
      while (!isStopping) {
        var records = consumer.poll(Duration.ofMillis(100));
        if (hadRecords) {
          System.out.println("consumed");
        }
        hadRecords = !records.isEmpty();
        for (var record : records) {
          System.out.println("received " + record.value());
          producer.send(
              new ProducerRecord<>(output, record.value()),
              (metadata, error) -> System.out.println((error == null ? "sent " : "failed ") + record.value()));
        }
      }
    } catch (RuntimeException e) {
      System.out.println("exited " + e.toString().replace('\n', ' '));
    }
  }

  static void report(String callback, Collection<TopicPartition> partitions) {
    if (!partitions.isEmpty()) {
      System.out.println(callback);
    }
  }

  @Override
  public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
    report("assigned", partitions);
  }

  @Override
  public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
    report("revoked", partitions);
  }

  @Override
  public void onPartitionsLost(Collection<TopicPartition> partitions) {
    report("lost", partitions);
  }
}
