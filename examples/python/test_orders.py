"""Each test gets its own broker from the fixture minikafka."""

import pytest
from confluent_kafka import Producer

from minikafka import MiniKafka

pytestmark = pytest.mark.minikafka(topics={"orders": 1})


def test_aborted_transaction_is_invisible(minikafka: MiniKafka) -> None:
    producer = Producer({**minikafka.client_config, "transactional.id": "shop"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", b"a mistake")
    producer.flush(60)
    producer.abort_transaction(60)
    producer.begin_transaction()
    producer.produce("orders", b"a pen")
    producer.commit_transaction(60)

    assert [record.value for record in minikafka.await_records("orders", 1)] == [b"a pen"]


def test_lost_response_causes_no_duplicate(minikafka: MiniKafka) -> None:
    fault = minikafka.lose_ack("orders")
    producer = Producer({**minikafka.client_config, "enable.idempotence": True})
    for order in b"a pen", b"a book":
        producer.produce("orders", order)
        assert producer.flush(60) == 0

    assert fault.fired == 1
    assert [record.value for record in minikafka.records("orders")] == [b"a pen", b"a book"]
