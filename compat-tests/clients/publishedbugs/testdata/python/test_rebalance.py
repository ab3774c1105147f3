from threading import Thread

from kafka import ConsumerRebalanceListener, KafkaConsumer


class Listener(ConsumerRebalanceListener):
    def on_partitions_revoked(self, revoked): ...
    def on_partitions_assigned(self, assigned): ...


def test_consumer_with_listener_continues_after_rebalance(minikafka):
    minikafka.seed("orders", [{"value": "pen"}])
    consumer = KafkaConsumer(group_id="billing", auto_offset_reset="earliest", **minikafka.kafka_python_config)
    consumer.subscribe(["orders"], listener=Listener())
    Thread(target=list, args=[consumer], daemon=True).start()
    minikafka.await_caught_up("billing", "orders")

    minikafka.rebalance("billing")
    minikafka.await_assigned("billing")
    minikafka.seed("orders", [{"value": "ink"}])
    minikafka.await_caught_up("billing", "orders")
