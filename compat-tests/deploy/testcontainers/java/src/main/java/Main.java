import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with each unmodified Testcontainers Kafka class, then produces and consumes. */
public class Main {
    static final DockerImageName IMAGE = DockerImageName.parse(System.getenv("IMAGE"));

    public static void main(String[] args) throws Exception {
        DockerImageName apache = IMAGE.asCompatibleSubstituteFor("apache/kafka");
        DockerImageName confluent = IMAGE.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        run("kafka.KafkaContainer", new KafkaContainer(apache), KafkaContainer::getBootstrapServers);
        run("kafka.ConfluentKafkaContainer", new ConfluentKafkaContainer(confluent), ConfluentKafkaContainer::getBootstrapServers);
        run("containers.KafkaContainer withKraft()", new org.testcontainers.containers.KafkaContainer(confluent).withKraft(),
            org.testcontainers.containers.KafkaContainer::getBootstrapServers);
        run("containers.KafkaContainer", new org.testcontainers.containers.KafkaContainer(confluent),
            org.testcontainers.containers.KafkaContainer::getBootstrapServers);
        System.exit(0);
    }

    static <C extends GenericContainer<?>> void run(String name, C container, Function<C, String> servers) throws Exception {
        container.withTmpFs(Map.of("/var/lib/kafka/data", "mode=1777"));
        long startTime = System.currentTimeMillis();
        container.start();
        long started = System.currentTimeMillis() - startTime;
        String address = servers.apply(container);
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", address), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("greetings", "hello")).get();
        }
        try (var consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", address, "group.id", "readers", "auto.offset.reset", "earliest"),
                new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("greetings"));
            String value = consumer.poll(Duration.ofSeconds(20)).iterator().next().value();
            if (!value.equals("hello")) throw new AssertionError("consumed " + value);
        }
        startTime = System.currentTimeMillis();
        container.stop();
        System.out.printf("RESULT java %s|%d|%d%n", name, started, System.currentTimeMillis() - startTime);
    }
}
