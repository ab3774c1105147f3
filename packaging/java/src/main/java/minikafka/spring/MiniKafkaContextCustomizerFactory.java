package minikafka.spring;

import java.util.List;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Adds a broker to the context of each test class with {@link EmbeddedMiniKafka}. See META-INF/spring.factories. */
final class MiniKafkaContextCustomizerFactory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> unused) {
        EmbeddedMiniKafka annotation = findAnnotation(testClass);
        return annotation == null ? null : new MiniKafkaContextCustomizer(annotation);
    }

    /** Searches the class, its meta-annotations, supertypes and enclosing classes. Returns null if there is none. */
    static EmbeddedMiniKafka findAnnotation(Class<?> testClass) {
        return TestContextAnnotationUtils.findMergedAnnotation(testClass, EmbeddedMiniKafka.class);
    }
}
