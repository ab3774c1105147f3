"""The application under test."""

import threading

from confluent_kafka import Consumer, Producer


class BillingService(threading.Thread):
    """Writes a bill for each order. examples/failures has versions that cope with failures."""

    def __init__(self, client_config: dict) -> None:
        super().__init__()
        self.producer = Producer({**client_config, "enable.idempotence": True})
        self.consumer = Consumer(
            {
                **client_config,
                "group.id": "billing",
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
                "heartbeat.interval.ms": 100,  # A member learns of a rebalance from its next heartbeat.
            }
        )
        self.stopping = threading.Event()

    def run(self) -> None:
        self.consumer.subscribe(["orders"])
        while not self.stopping.is_set():
            order = self.consumer.poll(0.1)
            if order is None or order.error():
                continue
            self.producer.produce("bills", order.value(), order.key())
            self.producer.flush()
            self.consumer.commit(order)
        self.consumer.close()

    def stop(self) -> None:
        self.stopping.set()
        self.join()
