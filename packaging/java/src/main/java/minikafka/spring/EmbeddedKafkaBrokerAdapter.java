package minikafka.spring;

import java.lang.reflect.Method;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.concurrent.ExecutionException;
import minikafka.junit.MiniKafka;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.config.SingletonBeanRegistry;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.util.ClassUtils;

/**
 * Presents a running broker as spring-kafka-test's bean. No other class may refer to that optional library.
 *
 * <p>EmbeddedKafkaBroker is a class before version 3.1 and an interface since, so no compiled subtype fits both. The
 * bean is therefore a proxy, which calls the public method of this class that has the same name and parameters.
 */
final class EmbeddedKafkaBrokerAdapter implements MethodInterceptor {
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
        ProxyFactory factory = new ProxyFactory();
        factory.setTargetClass(EmbeddedKafkaBroker.class);
        factory.addAdvice(new EmbeddedKafkaBrokerAdapter(broker, topics, annotation));
        beans.registerSingleton(EmbeddedKafkaBroker.BEAN_NAME, factory.getProxy());
    }

    @Override
    public Object invoke(MethodInvocation call) throws Throwable {
        Method called = call.getMethod();
        Method target = ClassUtils.getMethodIfAvailable(getClass(), called.getName(), called.getParameterTypes());
        if (target == null) {
            throw new UnsupportedOperationException(
                "Mini Kafka does not support EmbeddedKafkaBroker." + called.getName() + "; inject MiniKafka instead");
        }
        Object result = AopUtils.invokeJoinpointUsingReflection(this, target, call.getArguments());
        boolean isFluent = called.getReturnType() == EmbeddedKafkaBroker.class;
        return isFluent ? ((ProxyMethodInvocation) call).getProxy() : result;
    }

    /** Does nothing, because the broker starts before the context. */
    public void afterPropertiesSet() {}

    /** Does nothing, because the broker stops with the context. */
    public void destroy() {}

    public String getBrokersAsString() { return broker.bootstrapServers(); }

    public Set<String> getTopics() { return Set.copyOf(topics); }

    public int getPartitionsPerTopic() { return partitions; }

    public void adminTimeout(int seconds) { adminTimeout = Duration.ofSeconds(seconds); }

    public void kafkaPorts(int... ports) { throw alreadyStarted("ports"); }

    public void brokerProperties(Map<String, String> configs) { throw alreadyStarted("brokerProperties"); }

    public void brokerListProperty(String name) { throw alreadyStarted("bootstrapServersProperty"); }

    public void addTopics(String... names) { addTopics(newTopics(names)); }

    public void addTopics(NewTopic... newTopics) {
        addTopicsWithResults(newTopics).forEach((name, failure) -> {
            if (failure != null) {
                throw new KafkaException("failed to create the topic " + name, failure);
            }
        });
    }

    public Map<String, Exception> addTopicsWithResults(String... names) {
        return addTopicsWithResults(newTopics(names));
    }

    /** Returns the failure for each topic, or null for a topic that it has created. */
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

    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) { consumeFromAllEmbeddedTopics(consumer, false); }

    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(new String[0]));
    }

    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
        consumeFromEmbeddedTopics(consumer, false, topic);
    }

    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
    }

    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... names) {
        consumeFromEmbeddedTopics(consumer, false, names);
    }

    /** Subscribes, and returns once the consumer is positioned at the start or the end of its partitions. */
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
