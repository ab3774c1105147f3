import pytest
from confluent_kafka import Consumer, KafkaError


@pytest.mark.minikafka(nodes=3, topics=["orders"])
def test_consumer_commits_past_transaction_marker(minikafka):
    minikafka.move_leader("orders")  # The bug needs a leader epoch above 0.
    minikafka.seed("orders", [{"value": "pen"}], transaction="commit")

    config = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.partition.eof": True}
    consumer = Consumer(minikafka.client_config | config | {"enable.auto.commit": False})
    consumer.subscribe(["orders"])
    assert consumer.poll(30).value() == b"pen"
    consumer.commit(asynchronous=False)
    assert consumer.poll(30).error().code() == KafkaError._PARTITION_EOF
    assert consumer.commit(asynchronous=False)[0].offset == 2  # The record and the marker.
