// librdkafka's producer with its default configs. ../producers.go describes the input and output.
#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static void fail(const char *operation, const char *reason) {
    fprintf(stderr, "%s: %s\n", operation, reason);
    exit(1);
}

static void count_delivery(rd_kafka_t *, const rd_kafka_message_t *message, void *acknowledged) {
    if (message->err)
        fail("delivery", rd_kafka_err2str(message->err));
    ++*(long *)acknowledged;
}

static long now_ms() {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1'000'000;
}

// produce sends records for duration_ms, waits for the rest of the queue, and returns their number.
static long produce(const char *bootstrap, const char *topic_name, size_t record_bytes, long duration_ms) {
    long deadline = now_ms() + duration_ms;
    long acknowledged = 0;
    char reason[256];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    if (rd_kafka_conf_set(conf, "bootstrap.servers", bootstrap, reason, sizeof reason) != RD_KAFKA_CONF_OK)
        fail("bootstrap.servers", reason);
    rd_kafka_conf_set_dr_msg_cb(conf, count_delivery);
    rd_kafka_conf_set_opaque(conf, &acknowledged);
    rd_kafka_t *producer = rd_kafka_new(RD_KAFKA_PRODUCER, conf, reason, sizeof reason);
    if (!producer)
        fail("producer", reason);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, topic_name, nullptr);
    char *value = malloc(record_bytes);
    if (!topic || !value)
        fail("producer", "cannot allocate the topic or the value");
    for (size_t i = 0; i < record_bytes; i++)
        value[i] = (char)rand();

    do {
        bool is_full = false;
        for (int i = 0; i < 1000 && !is_full; i++)
            is_full = rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_COPY, value, record_bytes,
                                       nullptr, 0, nullptr) != 0;
        if (is_full && rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL)
            fail("produce", rd_kafka_err2str(rd_kafka_last_error()));
        rd_kafka_poll(producer, is_full ? 10 : 0);
    } while (now_ms() < deadline);
    if (rd_kafka_flush(producer, -1) != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("flush", "records were not delivered");

    free(value);
    rd_kafka_topic_destroy(topic);
    rd_kafka_destroy(producer);
    return acknowledged;
}

int main() {
    setlinebuf(stdout);
    puts(rd_kafka_version_str());
    char bootstrap[256], topic[256];
    size_t record_bytes;
    long duration_ms;
    while (scanf("%255s %255s %zu %ld", bootstrap, topic, &record_bytes, &duration_ms) == 4)
        printf("%ld\n", produce(bootstrap, topic, record_bytes, duration_ms));
}
