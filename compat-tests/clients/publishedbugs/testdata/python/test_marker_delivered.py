from kafka import KafkaConsumer


def test_transaction_marker_is_not_delivered(minikafka):
    minikafka.seed("orders", [{"value": "pen"}], transaction="commit")
    minikafka.seed("orders", [{"value": "ink"}])

    config = minikafka.kafka_python_config
    consumer = KafkaConsumer("orders", auto_offset_reset="earliest", consumer_timeout_ms=30_000, **config)
    assert [next(consumer).value, next(consumer).value] == [b"pen", b"ink"]
