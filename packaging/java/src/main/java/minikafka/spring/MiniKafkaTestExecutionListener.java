package minikafka.spring;

import minikafka.junit.MiniKafka;
import minikafka.junit.TestReport;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;
import org.springframework.util.ClassUtils;

/**
 * Resets the broker of {@link EmbeddedMiniKafka} if requested, and reports on each test. It is a default listener, so
 * only a class whose {@code @TestExecutionListeners} replace the defaults must name it.
 *
 * <p>It has the lowest precedence, so its report precedes the closing of a context by {@code @DirtiesContext}.
 */
public final class MiniKafkaTestExecutionListener implements TestExecutionListener {
    private static final String REPORT = TestReport.class.getName();
    private static final String BROKER = MiniKafka.class.getName();

    @Override
    public void beforeTestMethod(TestContext test) {
        EmbeddedMiniKafka annotation = MiniKafkaContextCustomizerFactory.findAnnotation(test.getTestClass());
        if (annotation == null) {
            return;
        }
        MiniKafka broker = test.getApplicationContext().getBean(MiniKafkaContextCustomizer.BEAN_NAME, MiniKafka.class);
        test.setAttribute(BROKER, broker);
        test.setAttribute(REPORT, broker.beginTest());
        if (annotation.resetBeforeEachTest()) {
            broker.reset();
        }
    }

    @Override
    public void afterTestExecution(TestContext test) {
        TestReport report = (TestReport) test.getAttribute(REPORT);
        if (report != null && test.getTestException() != null) {
            report.captureFindings();
        }
    }

    @Override
    public void afterTestMethod(TestContext test) {
        TestReport report = (TestReport) test.removeAttribute(REPORT);
        MiniKafka broker = (MiniKafka) test.removeAttribute(BROKER);
        if (report == null) {
            return;
        }
        try {
            report.finish(test.getTestException());
        } finally {
            broker.endTest();
        }
    }

    /** Spring only logs an error of closing a context, so the rules from the setup of a class are checked here. */
    @Override
    public void afterTestClass(TestContext test) {
        boolean isAnnotated = MiniKafkaContextCustomizerFactory.findAnnotation(test.getTestClass()) != null;
        boolean isOutermost = !ClassUtils.isInnerClass(test.getTestClass());
        if (isAnnotated && isOutermost && test.hasApplicationContext()) {
            test.getApplicationContext().getBean(MiniKafkaContextCustomizer.BEAN_NAME, MiniKafka.class).endTestClass();
        }
    }
}
