import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.processor.api.ContextualFixedKeyProcessor;
import org.apache.kafka.streams.processor.api.FixedKeyRecord;
import org.apache.kafka.streams.state.Stores;

/**
 * Copies each record of one topic to another. It reads "start BOOTSTRAP KIND GROUP INPUT OUTPUT TRAIT" and "stop", and
 * reports "exited ERROR" and "stopped"; see ../doc.go. The traits are:
 *
 * <pre>
 * plain        It commits after it has written.
 * idempotent   It also skips a value that it has written. The set stands for a database.
 * atomic       It commits the offsets in its transaction.
 * closing      A revocation closes a resource that no assignment opens again, so it drops later records.
 * counting     It also counts the records of each key in a store of Kafka Streams.
 * </pre>
 */
public class Billing implements ConsumerRebalanceListener {
  final String bootstrap, kind, group, input, output, trait;
  final Set<String> written = ConcurrentHashMap.newKeySet();
  volatile boolean isStopping, isClosed;

  Billing(String[] args) {
    bootstrap = args[1];
    kind = args[2];
    group = args[3];
    input = args[4];
    output = args[5];
    trait = args[6];
  }

  public static void main(String[] unused) throws Exception {
    var commands = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = commands.readLine()) != null; ) {
      var billing = new Billing(line.split(" "));
      var running = new FutureTask<>(billing::run, null);
      new Thread(running).start();
      commands.readLine();
      billing.isStopping = true;
      running.get();
      System.out.println("stopped");
    }
  }

  void run() {
    try {
      if (kind.startsWith("streams")) {
        runStreams();
      } else {
        runConsumer();
      }
    } catch (Exception e) {
      System.out.println("exited " + e.toString().replace('\n', ' '));
    }
  }

  boolean shouldWrite(String value) {
    return !isClosed && (!trait.equals("idempotent") || written.add(value));
  }

  void runConsumer() {
    Map<String, Object> common = Map.of("bootstrap.servers", bootstrap, "metric.reporters", "");
    Map<String, Object> config = new HashMap<>(common);
    config.putAll(Map.of("group.id", group, "auto.offset.reset", "earliest", "enable.auto.commit", false));
    if (kind.equals("consumer")) {
      config.put("group.protocol", "consumer");
    } else {
      var assignor = kind.equals("cooperative") ? CooperativeStickyAssignor.class : RangeAssignor.class;
      config.putAll(Map.of("heartbeat.interval.ms", 200, "partition.assignment.strategy", assignor.getName()));
    }
    Map<String, Object> producerConfig = new HashMap<>(common);
    boolean isTransactional = kind.equals("transactional");
    if (isTransactional) {
      producerConfig.put("transactional.id", group);
    }
    try (var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer());
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      if (isTransactional) {
        producer.initTransactions();
      }
      if (kind.equals("assigning")) {
        consumer.assign(List.of(new TopicPartition(input, 0)));
      } else {
        consumer.subscribe(List.of(input), this);
      }
      while (!isStopping) {
        var records = consumer.poll(Duration.ofMillis(100));
        if (records.isEmpty()) {
          continue;
        }
        if (isTransactional) {
          writeInTransaction(producer, consumer, records);
        } else {
          write(producer, records);
          producer.flush();
        }
        if (!trait.equals("atomic")) {
          consumer.commitAsync();
        }
      }
    }
  }

  void write(KafkaProducer<String, String> producer, ConsumerRecords<String, String> records) {
    for (var record : records) {
      if (shouldWrite(record.value())) {
        producer.send(new ProducerRecord<>(output, record.value()));
      }
    }
  }

  void writeInTransaction(KafkaProducer<String, String> producer, KafkaConsumer<String, String> consumer,
      ConsumerRecords<String, String> records) {
    producer.beginTransaction();
    try {
      write(producer, records);
      if (trait.equals("atomic")) {
        producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
      }
      producer.commitTransaction();
    } catch (KafkaException e) {
      producer.abortTransaction();
      records.partitions().forEach(partition -> consumer.seek(partition, records.records(partition).get(0).offset()));
    }
  }

  void runStreams() throws Exception {
    var builder = new StreamsBuilder();
    var stream = builder.stream(input, Consumed.with(Serdes.String(), Serdes.String()));
    stream.processValues(Filter::new).to(output, Produced.with(Serdes.String(), Serdes.String()));
    if (trait.equals("counting")) {
      stream.groupByKey().count(Materialized.as(Stores.inMemoryKeyValueStore("counts")));
    }
    var config = new Properties();
    config.putAll(Map.of("bootstrap.servers", bootstrap, "application.id", group, "metric.reporters", "",
        "state.dir", Files.createTempDirectory("streams").toString(), "commit.interval.ms", 100,
        "processing.guarantee", trait.equals("atomic") ? "exactly_once_v2" : "at_least_once"));
    if (kind.equals("streams-protocol")) {
      config.put("group.protocol", "streams");
    } else {
      config.put("heartbeat.interval.ms", 200);
    }
    try (var streams = new KafkaStreams(builder.build(), config)) {
      streams.setUncaughtExceptionHandler(e -> StreamThreadExceptionResponse.REPLACE_THREAD);
      streams.start();
      while (!isStopping) {
        Thread.sleep(50);
      }
    }
  }

  class Filter extends ContextualFixedKeyProcessor<String, String, String> {
    @Override
    public void process(FixedKeyRecord<String, String> record) {
      if (shouldWrite(record.value())) {
        context().forward(record);
      }
    }

    @Override
    public void close() {
      isClosed = trait.equals("closing");
    }
  }

  @Override
  public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

  @Override
  public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
    isClosed = trait.equals("closing") && (isClosed || !partitions.isEmpty());
  }

  @Override
  public void onPartitionsLost(Collection<TopicPartition> partitions) {}
}
