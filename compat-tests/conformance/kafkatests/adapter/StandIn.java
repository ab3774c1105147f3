package kafkatests;

import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import javassist.util.proxy.MethodHandler;
import javassist.util.proxy.Proxy;
import javassist.util.proxy.ProxyFactory;
import org.objenesis.ObjenesisStd;
import scala.jdk.javaapi.CollectionConverters;
import scala.jdk.javaapi.OptionConverters;

/** Implements some methods of one of Kafka's classes, by name. All other methods throw Unsupported. */
public final class StandIn {
    interface Method {
        Object call(Object[] args) throws Exception;
    }

    private static final Map<Class<?>, Class<?>> PROXY_CLASSES = new ConcurrentHashMap<>();
    private static final ObjenesisStd OBJENESIS = new ObjenesisStd();

    private final Class<?> type;
    private final Map<String, Method> methods = new HashMap<>();

    StandIn(Class<?> type) {
        this.type = type;
    }

    /** Implements all overloads of a method. */
    StandIn method(String name, Method implementation) {
        methods.put(name, implementation);
        return this;
    }

    /** Implements a method whose arguments are irrelevant. */
    StandIn getter(String name, Callable<Object> implementation) {
        return method(name, args -> implementation.call());
    }

    /** Calls an implementation. The instrumented server classes call it in place of their method bodies. */
    public Object call(String name, Object[] args, Class<?> returnType) throws Exception {
        Method method = methods.get(name);
        if (method == null) {
            throw new Unsupported(type.getSimpleName() + "." + name);
        }
        return convert(method.call(args), returnType);
    }

    /** Returns an instance of the class without running a constructor. */
    Object instance() {
        return proxy(type, (self, method, original, args) -> {
            if (method.getName().contains("$default$")) {
                return original.invoke(self, args); // The default value of a Scala parameter.
            }
            return call(method.getName(), args, method.getReturnType());
        });
    }

    /** Returns an instance of a class or interface that passes all calls to a handler. */
    static Object proxy(Class<?> type, MethodHandler handler) {
        Proxy proxy = (Proxy) OBJENESIS.newInstance(PROXY_CLASSES.computeIfAbsent(type, StandIn::createProxyClass));
        proxy.setHandler(handler);
        return proxy;
    }

    private static Class<?> createProxyClass(Class<?> type) {
        ProxyFactory factory = new ProxyFactory();
        if (type.isInterface()) {
            factory.setInterfaces(new Class<?>[] {type});
        } else {
            factory.setSuperclass(type);
        }
        factory.setFilter(method -> method.getDeclaringClass() != Object.class && !method.getName().equals("toString"));
        return factory.createClass();
    }

    /** Converts Java collections, because Kafka's versions differ in which classes are written in Scala. */
    private static Object convert(Object value, Class<?> type) {
        if (value instanceof StandIn standIn) {
            return standIn.instance();
        }
        if (value instanceof Optional<?> optional) {
            Optional<Object> converted = optional.map(element -> convert(element, Object.class));
            return type == scala.Option.class ? OptionConverters.toScala(converted) : converted;
        }
        if (value instanceof Collection<?> collection && scala.collection.Iterable.class.isAssignableFrom(type)) {
            var buffer = CollectionConverters.asScala(List.copyOf(collection));
            return scala.collection.Set.class.isAssignableFrom(type) ? buffer.toSet() : buffer.toList();
        }
        if (value instanceof Map<?, ?> map && type == Properties.class) {
            Properties properties = new Properties();
            properties.putAll(map);
            return properties;
        }
        return value;
    }
}
