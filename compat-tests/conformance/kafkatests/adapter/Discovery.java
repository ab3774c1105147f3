package kafkatests;

import java.io.PrintWriter;
import java.lang.reflect.Method;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import java.util.stream.Stream;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.Modifier;
import javassist.NotFoundException;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Lists the test methods of the classes that start a cluster.
 *
 * <p>Usage: {@code Discovery OUTPUT JAR...}. Each output line has an artifact, a class and a method.
 */
public final class Discovery {
    /** If a class, a superclass or a nested class refers to one of these, any method may start a cluster. */
    private static final Set<String> HARNESSES = Set.of(
        "kafka.server.QuorumTestHarness",
        "org.apache.kafka.common.test.KafkaClusterTestKit",
        "org.apache.kafka.streams.integration.utils.EmbeddedKafkaCluster");
    /** In other classes, only the methods with one of these annotations do. */
    private static final Set<String> ANNOTATIONS = Set.of(
        "org.apache.kafka.common.test.api.ClusterTemplate",
        "org.apache.kafka.common.test.api.ClusterTest",
        "org.apache.kafka.common.test.api.ClusterTests");

    public static void main(String[] args) throws Exception {
        Launcher launcher = LauncherFactory.create();
        try (PrintWriter out = new PrintWriter(args[0])) {
            for (String jar : List.of(args).subList(1, args.length)) {
                String artifact = Path.of(jar).getFileName().toString().replace("-test.jar", "");
                for (String name : topLevelClasses(jar)) {
                    CtClass type = ClassPool.getDefault().get(name);
                    boolean usesHarness = refersTo(type, HARNESSES);
                    if (Modifier.isAbstract(type.getModifiers()) || !(usesHarness || refersTo(type, ANNOTATIONS))) {
                        continue;
                    }
                    testMethods(launcher, name).stream()
                        .filter(method -> usesHarness || hasClusterAnnotation(method))
                        .map(Method::getName)
                        .distinct()
                        .sorted()
                        .forEach(method -> out.println(artifact + "\t" + name + "\t" + method));
                }
            }
        }
    }

    private static List<String> topLevelClasses(String jar) throws Exception {
        try (JarFile file = new JarFile(jar)) {
            return file.stream()
                .map(JarEntry::getName)
                .filter(name -> name.endsWith(".class") && !name.contains("$"))
                .map(name -> name.substring(0, name.length() - ".class".length()).replace('/', '.'))
                .sorted()
                .toList();
        }
    }

    private static boolean refersTo(CtClass type, Set<String> names) throws NotFoundException {
        if (type.getRefClasses().stream().anyMatch(names::contains)) {
            return true;
        }
        for (CtClass nested : type.getDeclaredClasses()) {
            if (nested.getRefClasses().stream().anyMatch(names::contains)) {
                return true;
            }
        }
        String superclass = type.getClassFile2().getSuperclass();
        return superclass.contains("kafka") && refersTo(type.getSuperclass(), names);
    }

    private static boolean hasClusterAnnotation(Method method) {
        return Stream.of(method.getAnnotations()).anyMatch(a -> ANNOTATIONS.contains(a.annotationType().getName()));
    }

    private static List<Method> testMethods(Launcher launcher, String className) throws ClassNotFoundException {
        // JUnit would report a class with a missing dependency as having no tests.
        Class<?> type = Class.forName(className, false, Discovery.class.getClassLoader());
        type.getDeclaredMethods();

        TestPlan plan = launcher.discover(
            LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(type)).build());
        List<Method> methods = new ArrayList<>();
        for (TestIdentifier root : plan.getRoots()) {
            for (TestIdentifier test : plan.getDescendants(root)) {
                if (test.getSource().orElse(null) instanceof MethodSource source) {
                    methods.add(source.getJavaMethod());
                }
            }
        }
        return methods;
    }
}
