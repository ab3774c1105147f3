"""Each test gets its own broker from the fixture minikafka."""

import time

import pytest
from confluent_kafka import Consumer, Producer

from minikafka import MiniKafka

pytestmark = pytest.mark.minikafka(topics={"orders": 1})


def consume(kafka: MiniKafka, count: int) -> list[bytes]:
    """Reads and commits records of the topic orders as a member of the group billing."""
    consumer = Consumer(
        {
            "bootstrap.servers": kafka.bootstrap_servers,
            "group.id": "billing",
            "auto.offset.reset": "earliest",
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["orders"])
    values = []
    deadline = time.monotonic() + 60
    try:
        while len(values) < count:
            assert time.monotonic() < deadline, f"received only {values}"
            if (record := consumer.poll(0.1)) is not None:
                assert record.error() is None
                values.append(record.value())
                consumer.commit(record, asynchronous=False)
    finally:
        consumer.close()
    return values


def test_group_resumes_at_its_committed_offset(minikafka: MiniKafka) -> None:
    producer = Producer({"bootstrap.servers": minikafka.bootstrap_servers})
    producer.produce("orders", b"a pen")
    producer.produce("orders", b"a book")
    assert producer.flush(60) == 0

    assert consume(minikafka, 1) == [b"a pen"]
    assert consume(minikafka, 1) == [b"a book"]


def test_aborted_transaction_is_invisible(minikafka: MiniKafka) -> None:
    producer = Producer({"bootstrap.servers": minikafka.bootstrap_servers, "transactional.id": "shop"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", b"a mistake")
    producer.flush(60)
    producer.abort_transaction(60)
    producer.begin_transaction()
    producer.produce("orders", b"a pen")
    producer.commit_transaction(60)

    assert consume(minikafka, 1) == [b"a pen"]


def test_lost_response_causes_no_duplicate(minikafka: MiniKafka) -> None:
    fault = minikafka.add_fault(api="Produce", topic="orders", disconnect="after", times=1)
    producer = Producer({"bootstrap.servers": minikafka.bootstrap_servers, "enable.idempotence": True})
    for order in b"a pen", b"a book":
        producer.produce("orders", order)
        assert producer.flush(60) == 0

    assert fault.fired == 1
    assert consume(minikafka, 2) == [b"a pen", b"a book"]
