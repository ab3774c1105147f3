// Apache Kafka's producer with its default configs. ../producers.go describes the input and output.

import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

void main() throws Exception {
    var build = new Properties();
    try (var file = KafkaProducer.class.getResourceAsStream("/kafka/kafka-version.properties")) {
        build.load(file);
    }
    IO.println(build.getProperty("version"));
    for (String line; (line = IO.readln()) != null; ) {
        String[] args = line.split(" ");
        IO.println(produce(args[0], args[1], Integer.parseInt(args[2]), Duration.ofMillis(Long.parseLong(args[3]))));
    }
}

/** Returns the number of records that were acknowledged within the duration, or the first one after it. */
long produce(String bootstrap, String topic, int recordBytes, Duration duration) throws Exception {
    long deadline = System.nanoTime() + duration.toNanos();
    var value = new byte[recordBytes];
    new Random(1).nextBytes(value);
    var acknowledged = new AtomicLong();
    var failure = new AtomicReference<Exception>();
    Callback count = (_, error) -> {
        if (error == null) {
            acknowledged.incrementAndGet();
        } else {
            failure.compareAndSet(null, error);
        }
    };
    var producer = new KafkaProducer<>(
        Map.<String, Object>of("bootstrap.servers", bootstrap), new ByteArraySerializer(), new ByteArraySerializer());
    try {
        while (System.nanoTime() - deadline < 0 || acknowledged.get() == 0) {
            producer.send(new ProducerRecord<>(topic, value), count);
            if (failure.get() != null) {
                throw failure.get();
            }
        }
        return acknowledged.get();
    } finally {
        // On a slow disk, sending the buffered records would take many seconds.
        producer.close(Duration.ZERO);
    }
}
