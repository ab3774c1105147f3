import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.connect.cli.ConnectStandalone;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.Record;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.support.serializer.ErrorHandlingDeserializer;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.util.backoff.FixedBackOff;

/**
 * Runs an application of each framework on the topics NAME-json and NAME-avro. Each prints the orders that it
 * processes, and leaves those with the currency XXX to its framework's dead-letter topic.
 *
 * <p>The arguments are the bootstrap servers, the Avro schema and a temporary directory.
 */
public final class Applications {
    private static final int SCHEMA_ID_BYTES = 5;
    private static final ObjectMapper JSON = new ObjectMapper();
    private static String servers;
    private static Schema schema;

    private Applications() {}

    public static void main(String[] args) {
        servers = args[0];
        schema = new Schema.Parser().parse(args[1]);
        new AnnotationConfigApplicationContext(Spring.class).registerShutdownHook();
        startConnect(args[2]);
        startStreams(args[2]);
        runShareConsumer();
    }

    /** Returns the ID of an order, or throws if its currency is unknown. */
    static long validate(String topic, byte[] value) {
        try {
            long id;
            String currency;
            if (topic.contains("-avro")) {
                GenericRecord order = new GenericDatumReader<GenericRecord>(schema).read(null,
                    DecoderFactory.get().binaryDecoder(value, SCHEMA_ID_BYTES, value.length - SCHEMA_ID_BYTES, null));
                id = (Long) order.get("id");
                currency = order.get("currency").toString();
            } else {
                JsonNode order = JSON.readTree(value);
                id = order.get("id").longValue();
                currency = order.get("currency").textValue();
            }
            if (currency.equals("XXX")) {
                throw new IllegalArgumentException("unknown currency");
            }
            return id;
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    static void process(String topic, int partition, byte[] key, byte[] value, List<String> headers) {
        System.out.println(String.join(" ", "processed", topic, String.valueOf(partition),
            new String(key, StandardCharsets.UTF_8), String.valueOf(validate(topic, value)),
            String.join(",", headers)));
    }

    static void process(ConsumerRecord<byte[], byte[]> r) {
        process(r.topic(), r.partition(), r.key(), r.value(), names(r.headers()));
    }

    static List<String> names(Headers headers) {
        List<String> names = new ArrayList<>();
        headers.forEach(header -> names.add(header.key()));
        return names;
    }

    /** Has a listener with a recoverer, whose Avro records fail in the deserializer, and one with retry topics. */
    @Configuration(proxyBeanMethods = false)
    @EnableKafka
    static class Spring {
        @Bean
        KafkaTemplate<byte[], byte[]> kafkaTemplate() {
            return new KafkaTemplate<>(new DefaultKafkaProducerFactory<>(
                Map.of("bootstrap.servers", servers), new ByteArraySerializer(), new ByteArraySerializer()));
        }

        @Bean
        TaskScheduler taskScheduler() {
            return new ThreadPoolTaskScheduler();
        }

        @Bean
        ConcurrentKafkaListenerContainerFactory<byte[], byte[]> kafkaListenerContainerFactory(
                KafkaTemplate<byte[], byte[]> template) {
            var factory = new ConcurrentKafkaListenerContainerFactory<byte[], byte[]>();
            factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(
                Map.of("bootstrap.servers", servers, "auto.offset.reset", "earliest",
                    "isolation.level", "read_committed"),
                new ByteArrayDeserializer(), new ErrorHandlingDeserializer<byte[]>((topic, value) -> {
                    if (topic.equals("spring-avro")) {
                        validate(topic, value);
                    }
                    return value;
                })));
            factory.setCommonErrorHandler(
                new DefaultErrorHandler(new DeadLetterPublishingRecoverer(template), new FixedBackOff(0, 0)));
            return factory;
        }

        @KafkaListener(groupId = "spring", topics = {"spring-json", "spring-avro"})
        void listen(ConsumerRecord<byte[], byte[]> r) {
            process(r);
        }

        @RetryableTopic(attempts = "2", backOff = @BackOff(delay = 1), autoCreateTopics = "false",
            autoStartDltHandler = "false", kafkaTemplate = "kafkaTemplate")
        @KafkaListener(groupId = "retrying", topics = {"retrying-json", "retrying-avro"})
        void listenWithRetries(ConsumerRecord<byte[], byte[]> r) {
            process(r);
        }
    }

    static void startConnect(String directory) {
        String bytes = "org.apache.kafka.connect.converters.ByteArrayConverter";
        var connect = new ConnectStandalone().startConnect(new HashMap<>(Map.of(
            "bootstrap.servers", servers, "listeners", "http://127.0.0.1:0", "plugin.discovery", "service_load",
            "key.converter", bytes, "value.converter", bytes, "consumer.isolation.level", "read_committed",
            "offset.storage.file.filename", directory + "/offsets", "offset.flush.interval.ms", "200")));
        connect.herder().putConnectorConfig("sink", Map.of(
            "name", "sink", "connector.class", Sink.class.getName(), "topics", "connect-json,connect-avro",
            "errors.tolerance", "all", "errors.deadletterqueue.topic.name", "connect-dlq",
            "errors.deadletterqueue.context.headers.enable", "true"), false, (error, _) -> {
                if (error != null) {
                    error.printStackTrace();
                }
            });
    }

    /** The connector of {@link Writer}. */
    public static final class Sink extends SinkConnector {
        @Override public String version() { return "1"; }
        @Override public void start(Map<String, String> config) {}
        @Override public void stop() {}
        @Override public ConfigDef config() { return new ConfigDef(); }
        @Override public Class<? extends Task> taskClass() { return Writer.class; }
        @Override public List<Map<String, String>> taskConfigs(int count) { return List.of(Map.of()); }
    }

    /** Reports the records that it cannot process as errant. */
    public static final class Writer extends SinkTask {
        @Override public String version() { return "1"; }
        @Override public void start(Map<String, String> config) {}
        @Override public void stop() {}

        @Override
        public void put(Collection<SinkRecord> records) {
            for (SinkRecord r : records) {
                List<String> headers = new ArrayList<>();
                r.headers().forEach(header -> headers.add(header.key()));
                try {
                    process(r.topic(), r.kafkaPartition(), (byte[]) r.key(), (byte[]) r.value(), headers);
                } catch (IllegalArgumentException e) {
                    context.errantRecordReporter().report(r, e);
                }
            }
        }
    }

    static void startStreams(String directory) {
        var builder = new StreamsBuilder();
        builder.stream(List.of("streams-json", "streams-avro"), Consumed.with(Serdes.ByteArray(), Serdes.ByteArray()))
            .process(() -> new ContextualProcessor<byte[], byte[], Void, Void>() {
                @Override
                public void process(Record<byte[], byte[]> r) {
                    var source = context().recordMetadata().orElseThrow();
                    Applications.process(source.topic(), source.partition(), r.key(), r.value(), names(r.headers()));
                }
            });
        var config = new Properties();
        config.putAll(Map.of("bootstrap.servers", servers, "application.id", "streams", "state.dir", directory,
            "commit.interval.ms", "200", "consumer.isolation.level", "read_committed",
            "processing.exception.handler", "org.apache.kafka.streams.errors.LogAndContinueProcessingExceptionHandler",
            "errors.dead.letter.queue.topic.name", "streams-dlq"));
        new KafkaStreams(builder.build(), config).start();
    }

    static void runShareConsumer() {
        try (var consumer = new KafkaShareConsumer<>(
                Map.<String, Object>of("bootstrap.servers", servers, "group.id", "share",
                    "share.acknowledgement.mode", "explicit"),
                new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of("share-json", "share-avro"));
            while (true) {
                for (var r : consumer.poll(Duration.ofSeconds(1))) {
                    try {
                        process(r);
                        consumer.acknowledge(r, AcknowledgeType.ACCEPT);
                    } catch (IllegalArgumentException e) {
                        consumer.acknowledge(r, AcknowledgeType.REJECT);
                    }
                }
            }
        }
    }
}
