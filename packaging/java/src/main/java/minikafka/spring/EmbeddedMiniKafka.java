package minikafka.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import minikafka.junit.MiniKafka;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.core.annotation.AliasFor;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/**
 * Runs a broker for a Spring test context. It replaces Spring Kafka's {@code @EmbeddedKafka}.
 *
 * <pre>
 * &#64;SpringBootTest
 * &#64;EmbeddedMiniKafka(topics = "orders")
 * class BillingTest {
 *     &#64;Autowired MiniKafka kafka;
 * }
 * </pre>
 *
 * The broker starts before the context's beans and stops after them. Test classes with equal annotations and the same
 * configuration share the cached context and its broker. A failed test shows the broker's log and findings.
 *
 * <p>The context has a {@link MiniKafka} bean. If spring-kafka-test is on the class path, it also has an
 * {@code EmbeddedKafkaBroker} bean for {@code KafkaTestUtils}. A JUnit Jupiter method can take either as a parameter.
 *
 * <p>The environment has spring.kafka.bootstrap-servers and spring.embedded.kafka.brokers and, under
 * spring.kafka.properties, the settings for TLS, SASL and the schema registry. They override the application's
 * properties, but not those that the test declares. String attributes may contain <code>${...}</code> placeholders.
 *
 * <p>Kafka Streams commits every 100 ms, unless the application sets commit.interval.ms.
 */
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@Documented
@Inherited
@ExtendWith({SpringExtension.class, BrokerParameterResolver.class})
public @interface EmbeddedMiniKafka {
    @AliasFor("count")
    int value() default 1;

    /** The number of nodes. Their IDs start at 1. */
    @AliasFor("value")
    int count() default 1;

    /** The topics to create. */
    String[] topics() default {};

    /** The number of partitions of {@link #topics}, and the default for other topics. */
    int partitions() default 2;

    /**
     * Broker configs, as "name=value". An unknown name fails the start. The obsolete config "port" sets the port of the
     * first node, and must agree with "listeners".
     */
    String[] brokerProperties() default {};

    /** A resource with broker configs, such as "classpath:broker.properties". {@link #brokerProperties} override it. */
    String brokerPropertiesLocation() default "";

    /**
     * The consecutive ports of the nodes, or 0 for free ports. Only one cached context at a time can use a fixed port.
     */
    int[] ports() default {0};

    /** The name of a further property that receives the bootstrap servers. */
    String bootstrapServersProperty() default "spring.kafka.bootstrap-servers";

    /** The config controlled.shutdown.enable. Unlike in {@code @EmbeddedKafka}, it has Kafka's default. */
    boolean controlledShutdown() default true;

    /** Must be true, because Mini Kafka has no ZooKeeper mode. */
    boolean kraft() default true;

    /** The timeout of {@code EmbeddedKafkaBroker.addTopics}, in seconds. */
    int adminTimeout() default 30;

    /**
     * Whether to call {@link MiniKafka#reset} before each test and its {@code @BeforeEach} methods, while the
     * application keeps running. By default, as with {@code @EmbeddedKafka}, a test sees the records of earlier tests.
     * Parallel tests in one JVM that reset one broker take turns.
     */
    boolean resetBeforeEachTest() default false;

    /** Whether to serve the schema registry. */
    boolean schemaRegistry() default false;

    /** Whether to require TLS, with generated certificates. */
    boolean tls() default false;

    /** Users, as "name:password". With any, the broker requires SASL, and the application logs in as the first. */
    String[] users() default {};

    /**
     * The URL of a running broker to use instead of a new one. See {@link MiniKafka.Builder#attach(String)}. The
     * {@link #topics} are created there. Attributes that configure a new broker fail the start.
     */
    String attach() default "";

    /** Whether a reset may delete the data of an attached broker. */
    boolean allowReset() default false;

    /** Replaces the addresses that an attached broker reports. */
    String bootstrapServers() default "";
}
