package minikafka.spring;

import java.util.LinkedHashMap;
import java.util.Map;
import minikafka.junit.MiniKafka;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.util.ClassUtils;

/** Starts a context's broker. It is part of the key of Spring's context cache, so equal annotations share a broker. */
final class MiniKafkaContextCustomizer implements ContextCustomizer {
    static final String BEAN_NAME = "embeddedMiniKafka";
    static final String SPRING_BROKER_TYPE = "org.springframework.kafka.test.EmbeddedKafkaBroker";

    private final EmbeddedMiniKafka annotation;

    MiniKafkaContextCustomizer(EmbeddedMiniKafka annotation) { this.annotation = annotation; }

    @Override
    public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration unused) {
        if (context.getParent() != null && context.getParent().containsBean(BEAN_NAME)) {
            return; // The levels of a @ContextHierarchy share the broker, and inherit the properties.
        }
        BrokerSettings settings = new BrokerSettings(annotation, context);
        MiniKafka broker = settings.start();
        ConfigurableListableBeanFactory beans = context.getBeanFactory();
        beans.registerSingleton(BEAN_NAME, broker);
        // Spring destroys beans in the reverse order of their registration, so the broker outlives all clients.
        ((DefaultSingletonBeanRegistry) beans).registerDisposableBean(BEAN_NAME, broker::close);
        addProperties(context.getEnvironment(), broker);
        if (ClassUtils.isPresent(SPRING_BROKER_TYPE, getClass().getClassLoader())) {
            EmbeddedKafkaBrokerAdapter.register(beans, broker, settings.topics(), annotation);
        }
    }

    private void addProperties(ConfigurableEnvironment environment, MiniKafka broker) {
        Map<String, Object> properties = new LinkedHashMap<>();
        Map<String, Object> client = broker.clientProperties();
        Object servers = client.remove("bootstrap.servers");
        properties.put("spring.kafka.bootstrap-servers", servers);
        properties.put("spring.embedded.kafka.brokers", servers);
        properties.put(environment.resolveRequiredPlaceholders(annotation.bootstrapServersProperty()), servers);
        if (annotation.schemaRegistry()) {
            client.put("schema.registry.url", broker.schemaRegistryUrl());
        }
        if (client.containsKey("security.protocol")) {
            properties.put("spring.kafka.security.protocol", client.get("security.protocol"));
        }
        client.forEach((name, value) -> properties.put("spring.kafka.properties." + name, value));

        // @EmbeddedKafka sets system properties. These have the same precedence, but affect no other context.
        MutablePropertySources sources = environment.getPropertySources();
        MapPropertySource source = new MapPropertySource(BEAN_NAME, properties);
        if (sources.contains(StandardEnvironment.SYSTEM_PROPERTIES_PROPERTY_SOURCE_NAME)) {
            sources.addBefore(StandardEnvironment.SYSTEM_PROPERTIES_PROPERTY_SOURCE_NAME, source);
        } else {
            sources.addFirst(source);
        }

        // Kafka Streams commits every 30 s by default, which is as long as a wait lasts. This default has the lowest
        // precedence, and yields to a value for all clients in either notation.
        String interval = "${spring.kafka.properties.commit.interval.ms:"
            + "${spring.kafka.properties[commit.interval.ms]:100}}";
        sources.addLast(new MapPropertySource(BEAN_NAME + "Defaults",
            Map.of("spring.kafka.streams.properties.commit.interval.ms", interval)));
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof MiniKafkaContextCustomizer
            && annotation.equals(((MiniKafkaContextCustomizer) other).annotation);
    }

    @Override
    public int hashCode() { return annotation.hashCode(); }
}
