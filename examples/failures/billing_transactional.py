"""A billing service that bills each order exactly once: a bill and its offset are committed together."""

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition


def run(config, stopping):
    """Writes a bill for each order until the event stopping is set."""
    producer = Producer({**config, "transactional.id": "billing-1"})  # Each instance needs its own ID.
    producer.init_transactions()
    consumer = Consumer(
        {
            **config,
            "group.id": "billing",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "heartbeat.interval.ms": 100,  # A member learns of an eviction from its next heartbeat.
        }
    )
    consumer.subscribe(["orders"])
    while not stopping.is_set():
        order = consumer.poll(0.1)
        if order is not None and not order.error():
            bill(producer, consumer, order)
    consumer.close()


def bill(producer, consumer, order):
    producer.begin_transaction()
    try:
        producer.produce("bills", order.value(), order.key())
        next_order = TopicPartition(order.topic(), order.partition(), order.offset() + 1)
        producer.send_offsets_to_transaction([next_order], consumer.consumer_group_metadata())
        producer.commit_transaction()
    except KafkaException:
        producer.abort_transaction()  # If this fails too, the service exits, and its next start aborts.
        consumer.seek(TopicPartition(order.topic(), order.partition(), order.offset()))
