from itertools import islice

import pytest
from kafka import KafkaConsumer


@pytest.mark.minikafka(nodes=3)
def test_consumer_reads_records_of_previous_leader(minikafka):
    minikafka.seed("orders", [{"value": "pen"}] * 100)
    minikafka.move_leader("orders")

    # A poll can escape the bug by winning a race in the client, so the test needs many polls.
    config = {"auto_offset_reset": "earliest", "max_poll_records": 1, "consumer_timeout_ms": 15_000}
    consumer = KafkaConsumer("orders", **config, **minikafka.kafka_python_config)
    received = len(list(islice(consumer, 100)))
    assert received == 100, f"stalled after {received} records"
