import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A program meets trouble that its tests ask for. docs/guides/fault-injection.md shows parts of this file. */
final class OrdersTest implements AutoCloseable {
    static final String KAFKA = System.getenv().getOrDefault("KAFKA", "localhost:9092");
    static final String HTTP = System.getenv().getOrDefault("HTTP", "http://localhost:8080");

    /** Has the broker do something for a test. */
    static void broker(String path, String what) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(HTTP + path)).POST(HttpRequest.BodyPublishers.ofString(what)).build();
        var answer = HttpClient.newHttpClient().send(request, BodyHandlers.ofString());
        require(answer.statusCode() < 300, answer.body());
    }

    final KafkaProducer<String, String> producer = new KafkaProducer<>(Map.of("bootstrap.servers", KAFKA), new StringSerializer(), new StringSerializer());
    final KafkaConsumer<String, String> consumer = new KafkaConsumer<>(
        Map.of("bootstrap.servers", KAFKA, "group.id", "billing", "auto.offset.reset", "earliest"), new StringDeserializer(), new StringDeserializer());
    int joined;

    void send(String order) throws Exception {
        producer.send(new ProducerRecord<>("orders", order)).get();
    }

    /** Reads as many orders as are expected. */
    void read(String... orders) {
        if (consumer.subscription().isEmpty()) {
            consumer.subscribe(List.of("orders"), new ConsumerRebalanceListener() {
                @Override public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                    joined++;
                }

                @Override public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                }
            });
        }
        List<String> got = new ArrayList<>();
        while (got.size() < orders.length) {
            for (ConsumerRecord<String, String> r : consumer.poll(Duration.ofMillis(100))) {
                got.add(r.value());
            }
        }
        consumer.commitSync();
        require(got.equals(List.of(orders)), "read " + got);
    }

    void aLeaderMoves() throws Exception {
        broker("/faults", """
            {"api": "Produce", "topic": "orders", "error": "NOT_LEADER_OR_FOLLOWER", "times": 1}""");
        send("a pen");
        read("a pen");
    }

    void anAnswerIsLost() throws Exception {
        broker("/faults", """
            {"api": "Produce", "topic": "orders", "disconnect": "after", "times": 1}""");
        send("a pen"); // twice: the broker knows the second one
        send("a book");
        read("a pen", "a book");
    }

    void aCoordinatorLoads() throws Exception {
        broker("/faults", """
            {"api": "JoinGroup", "group": "billing", "error": "COORDINATOR_LOAD_IN_PROGRESS", "times": 2}""");
        send("a pen");
        read("a pen");
    }

    void aMemberIsNotHeardOfForAnHour() throws Exception {
        send("a pen");
        read("a pen");
        broker("/clock", """
            {"advanceMs": 3600000}""");
        while (joined < 2) { // its place was given away
            consumer.poll(Duration.ofMillis(100));
        }
        send("a book");
        read("a book");
    }

    @Override public void close() {
        producer.close();
        consumer.close();
    }

    interface Story {
        void tell(OrdersTest t) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        for (Story story : List.<Story>of(OrdersTest::aLeaderMoves, OrdersTest::anAnswerIsLost, OrdersTest::aCoordinatorLoads,
                OrdersTest::aMemberIsNotHeardOfForAnHour)) {
            broker("/reset", "");
            try (OrdersTest t = new OrdersTest()) {
                story.tell(t);
            }
            var faults = HttpClient.newHttpClient().send(HttpRequest.newBuilder(URI.create(HTTP + "/faults")).build(), BodyHandlers.ofString()).body();
            Pattern.compile("\"times\":(\\d+),\"fired\":(\\d+)").matcher(faults).results()
                .forEach(fault -> require(fault.group(1).equals(fault.group(2)), faults));
        }
    }

    static void require(boolean condition, String what) {
        if (!condition) {
            throw new AssertionError(what);
        }
    }
}
