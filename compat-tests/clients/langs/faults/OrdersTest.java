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

/** Client tests that use the HTTP test API of docs/guides/testing-failures.md. */
final class OrdersTest implements AutoCloseable {
    static final String KAFKA = System.getenv().getOrDefault("KAFKA", "localhost:9092");
    static final String HTTP = System.getenv().getOrDefault("HTTP", "http://localhost:8080");

    /** Sends a POST request to the broker's test API. */
    static void broker(String path, String body) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(HTTP + path)).POST(HttpRequest.BodyPublishers.ofString(body)).build();
        var response = HttpClient.newHttpClient().send(request, BodyHandlers.ofString());
        require(response.statusCode() < 300, response.body());
    }

    final KafkaProducer<String, String> producer = new KafkaProducer<>(Map.of("bootstrap.servers", KAFKA), new StringSerializer(), new StringSerializer());
    final KafkaConsumer<String, String> consumer = new KafkaConsumer<>(
        Map.of("bootstrap.servers", KAFKA, "group.id", "billing", "auto.offset.reset", "earliest"), new StringDeserializer(), new StringDeserializer());
    int joined;

    void send(String order) throws Exception {
        producer.send(new ProducerRecord<>("orders", order)).get();
    }

    /** Consumes, commits and checks the expected orders. */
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

    void producerRetriesAfterLeaderChange() throws Exception {
        broker("/faults", """
            {"api": "Produce", "topic": "orders", "error": "NOT_LEADER_OR_FOLLOWER", "times": 1}""");
        send("a pen");
        read("a pen");
    }

    void lostResponseCausesNoDuplicate() throws Exception {
        broker("/faults", """
            {"api": "Produce", "topic": "orders", "disconnect": "after", "times": 1}""");
        send("a pen"); // The broker deduplicates the retry.
        send("a book");
        read("a pen", "a book");
    }

    void consumerWaitsForLoadingCoordinator() throws Exception {
        broker("/faults", """
            {"api": "JoinGroup", "group": "billing", "error": "COORDINATOR_LOAD_IN_PROGRESS", "times": 2}""");
        send("a pen");
        read("a pen");
    }

    void consumerRejoinsAfterSessionExpiry() throws Exception {
        send("a pen");
        read("a pen");
        broker("/clock", """
            {"advanceMs": 3600000}""");
        while (joined < 2) { // The session expired, so the member rejoins.
            consumer.poll(Duration.ofMillis(100));
        }
        send("a book");
        read("a book");
    }

    @Override public void close() {
        producer.close();
        consumer.close();
    }

    interface Scenario {
        void run(OrdersTest t) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        for (Scenario scenario : List.<Scenario>of(OrdersTest::producerRetriesAfterLeaderChange, OrdersTest::lostResponseCausesNoDuplicate, OrdersTest::consumerWaitsForLoadingCoordinator,
                OrdersTest::consumerRejoinsAfterSessionExpiry)) {
            broker("/reset", "");
            try (OrdersTest t = new OrdersTest()) {
                scenario.run(t);
            }
            var faults = HttpClient.newHttpClient().send(HttpRequest.newBuilder(URI.create(HTTP + "/faults")).build(), BodyHandlers.ofString()).body();
            Pattern.compile("\"times\":(\\d+),\"fired\":(\\d+)").matcher(faults).results()
                .forEach(fault -> require(fault.group(1).equals(fault.group(2)), faults));
        }
    }

    static void require(boolean condition, String message) {
        if (!condition) {
            throw new AssertionError(message);
        }
    }
}
