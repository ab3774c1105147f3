import pytest
from confluent_kafka import Producer


def place_order(servers, item):
    """The code under test."""
    producer = Producer({"bootstrap.servers": servers})
    producer.produce("orders", item)
    producer.flush()


@pytest.mark.minikafka(topics=["orders"])
def test_order_is_published(minikafka):
    place_order(minikafka.bootstrap_servers, "tea")

    records = minikafka.await_records("orders", 1)
    assert [record.value for record in records] == [b"tea"]
