package minikafka.spring;

import minikafka.junit.MiniKafka;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/** Passes the broker to a method or constructor without {@code @Autowired}, as {@code @EmbeddedKafka} does. */
final class BrokerParameterResolver implements ParameterResolver {
    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        boolean isBroker = type == MiniKafka.class
            || type.getName().equals(MiniKafkaContextCustomizer.SPRING_BROKER_TYPE);
        // JUnit fails if two resolvers support a parameter.
        return isBroker && !new SpringExtension().supportsParameter(parameter, context);
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return SpringExtension.getApplicationContext(context).getBean(parameter.getParameter().getType());
    }
}
