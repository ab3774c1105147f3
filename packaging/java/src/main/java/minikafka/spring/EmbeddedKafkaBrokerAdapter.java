package minikafka.spring;

import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.concurrent.ExecutionException;
import minikafka.junit.MiniKafka;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.springframework.beans.factory.config.SingletonBeanRegistry;
import org.springframework.kafka.test.EmbeddedKafkaBroker;

/** Presents a running broker as spring-kafka-test's bean. No other class may refer to that optional library. */
final class EmbeddedKafkaBrokerAdapter implements EmbeddedKafkaBroker {
    private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofMinutes(1);

    private final MiniKafka broker;
    private final Set<String> topics;
    private final int partitions;
    private volatile Duration adminTimeout;

    private EmbeddedKafkaBrokerAdapter(MiniKafka broker, List<String> topics, EmbeddedMiniKafka annotation) {
        this.broker = broker;
        this.topics = new CopyOnWriteArraySet<>(topics);
        partitions = annotation.partitions();
        adminTimeout = Duration.ofSeconds(annotation.adminTimeout());
    }

    static void register(
            SingletonBeanRegistry beans, MiniKafka broker, List<String> topics, EmbeddedMiniKafka annotation) {
        beans.registerSingleton(BEAN_NAME, new EmbeddedKafkaBrokerAdapter(broker, topics, annotation));
    }

    @Override
    public String getBrokersAsString() { return broker.bootstrapServers(); }

    @Override
    public Set<String> getTopics() { return Set.copyOf(topics); }

    @Override
    public int getPartitionsPerTopic() { return partitions; }

    @Override
    public EmbeddedKafkaBroker adminTimeout(int seconds) {
        adminTimeout = Duration.ofSeconds(seconds);
        return this;
    }

    @Override
    public EmbeddedKafkaBroker kafkaPorts(int... ports) { throw alreadyStarted("ports"); }

    @Override
    public EmbeddedKafkaBroker brokerProperties(Map<String, String> configs) {
        throw alreadyStarted("brokerProperties");
    }

    @Override
    public EmbeddedKafkaBroker brokerListProperty(String name) { throw alreadyStarted("bootstrapServersProperty"); }

    @Override
    public void addTopics(String... names) { addTopics(newTopics(names)); }

    @Override
    public void addTopics(NewTopic... newTopics) {
        addTopicsWithResults(newTopics).forEach((name, failure) -> {
            if (failure != null) {
                throw new KafkaException("failed to create the topic " + name, failure);
            }
        });
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(String... names) {
        return addTopicsWithResults(newTopics(names));
    }

    /** Returns the failure for each topic, or null for a topic that it has created. */
    @Override
    public Map<String, Exception> addTopicsWithResults(NewTopic... newTopics) {
        Map<String, Exception> failures = new HashMap<>();
        CreateTopicsOptions options = new CreateTopicsOptions().timeoutMs((int) adminTimeout.toMillis());
        try (Admin admin = Admin.create(broker.clientProperties())) {
            admin.createTopics(List.of(newTopics), options).values()
                .forEach((name, result) -> failures.put(name, failureOf(result)));
        }
        topics.addAll(failures.keySet());
        return failures;
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) { consumeFromAllEmbeddedTopics(consumer, false); }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(new String[0]));
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
        consumeFromEmbeddedTopics(consumer, false, topic);
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... names) {
        consumeFromEmbeddedTopics(consumer, false, names);
    }

    /** Subscribes, and returns once the consumer is positioned at the start or the end of its partitions. */
    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... names) {
        if (!topics.containsAll(List.of(names))) {
            throw new IllegalStateException("cannot consume from " + List.of(names) + ": the topics are " + topics);
        }
        consumer.subscribe(List.of(names));
        long start = System.nanoTime();
        do {
            if (System.nanoTime() - start > ASSIGNMENT_TIMEOUT.toNanos()) {
                throw new IllegalStateException("the consumer was assigned no partition of " + List.of(names));
            }
            consumer.poll(Duration.ofMillis(10)); // The seek below undoes the consumption of any records.
        } while (consumer.assignment().isEmpty());
        Set<TopicPartition> assignment = consumer.assignment();
        if (seekToEnd) {
            consumer.seekToEnd(assignment);
        } else {
            consumer.seekToBeginning(assignment);
        }
        assignment.forEach(consumer::position); // A seek is lazy, and would skip the test's next record.
    }

    private NewTopic[] newTopics(String[] names) {
        short defaultReplicationFactor = -1;
        return Arrays.stream(names).map(name -> new NewTopic(name, partitions, defaultReplicationFactor))
            .toArray(NewTopic[]::new);
    }

    private static Exception failureOf(KafkaFuture<Void> result) {
        try {
            result.get();
            return null;
        } catch (ExecutionException e) {
            return e;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return e;
        }
    }

    private static IllegalStateException alreadyStarted(String attribute) {
        return new IllegalStateException("the broker has already started; set " + attribute + " in @EmbeddedMiniKafka");
    }
}
