"""A billing service with five common mistakes. None of them shows until something fails."""

from confluent_kafka import Consumer, KafkaException, Producer


def run(config, stopping):
    """Writes a bill for each order until the event stopping is set."""
    producer = Producer(config)
    consumer = Consumer(
        {
            **config,
            "group.id": "billing",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "heartbeat.interval.ms": 100,  # A member learns of a rebalance from its next heartbeat.
            "error_cb": raise_error,
        }
    )
    consumer.subscribe(["orders"], on_revoke=commit_offsets, on_lost=report_loss)
    while not stopping.is_set():
        order = consumer.poll(0.1)
        if order is None or order.error():
            continue
        producer.produce("bills", order.value(), order.key())
        producer.flush()
        consumer.commit(order)


def commit_offsets(consumer, partitions):
    consumer.commit(asynchronous=False)


def report_loss(consumer, partitions):
    print("lost", partitions)


def raise_error(error):
    raise KafkaException(error)
