"""The service of billing_naive.py with a check for each failure. It bills each order at least once."""

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer


def run(config, stopping):
    """Writes a bill for each order until the event stopping is set."""
    producer = Producer({**config, "enable.idempotence": True})
    consumer = Consumer(
        {
            **config,
            "group.id": "billing",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "heartbeat.interval.ms": 100,  # A member learns of a rebalance from its next heartbeat.
            "error_cb": raise_fatal_error,
        }
    )
    consumer.subscribe(["orders"], on_revoke=commit_offsets, on_lost=report_loss)
    while not stopping.is_set():
        order = consumer.poll(0.1)
        if order is None or order.error():
            continue
        bill(producer, order)
        consumer.commit(order)
    consumer.close()


def bill(producer, order):
    try:
        send(producer, "bills", order)
    except KafkaException:
        send(producer, "failed-orders", order)  # If this fails too, the order is not committed.


def send(producer, topic, order):
    errors = []
    producer.produce(topic, order.value(), order.key(), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0]:
        raise KafkaException(errors[0])


def commit_offsets(consumer, partitions):
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as failure:
        if failure.args[0].code() != KafkaError._NO_OFFSET:
            print("failed to commit; some orders will be delivered again:", failure)


def report_loss(consumer, partitions):
    print("lost", partitions)


def raise_fatal_error(error):
    if error.fatal():
        raise KafkaException(error)
