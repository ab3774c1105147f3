"""Client tests that use the HTTP test API of docs/guides/testing-failures.md."""

import json
import os
import unittest
from urllib.request import urlopen

from confluent_kafka import Consumer, Producer

KAFKA = os.environ.get("KAFKA", "localhost:9092")
HTTP = os.environ.get("HTTP", "http://localhost:8080")


def broker(path, **body):
    """Sends a POST request to the broker's test API."""
    urlopen(HTTP + path, json.dumps(body).encode()).close()


class Clients(unittest.TestCase):
    def setUp(self):
        self.producer = Producer({"bootstrap.servers": KAFKA, "enable.idempotence": True})
        self.consumer = Consumer({"bootstrap.servers": KAFKA, "group.id": "billing", "auto.offset.reset": "earliest"})
        self.joined = 0

    def tearDown(self):
        self.consumer.close()
        with urlopen(HTTP + "/faults") as faults:
            for fault in json.load(faults):
                self.assertEqual(fault["fired"], fault["times"], fault)

    def send(self, order):
        errors = []
        self.producer.produce("orders", order, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush()
        self.assertEqual(errors, [None])

    def on_assign(self, consumer, partitions):
        self.joined += 1

    def read(self):
        if not self.joined:
            self.consumer.subscribe(["orders"], on_assign=self.on_assign)
        message = self.consumer.poll()
        self.assertIsNone(message.error())
        self.consumer.commit(message, asynchronous=False)
        return message.value().decode()


class Orders(Clients):
    def setUp(self):
        broker("/reset")
        super().setUp()

    def test_producer_retries_after_leader_change(self):
        broker("/faults", api="Produce", topic="orders", error="NOT_LEADER_OR_FOLLOWER", times=1)
        self.send("a pen")
        self.assertEqual(self.read(), "a pen")

    def test_lost_response_causes_no_duplicate(self):
        broker("/faults", api="Produce", topic="orders", disconnect="after", times=1)
        self.send("a pen")  # The broker deduplicates the retry.
        self.send("a book")
        self.assertEqual([self.read(), self.read()], ["a pen", "a book"])

    def test_consumer_waits_for_loading_coordinator(self):
        broker("/faults", api="JoinGroup", group="billing", error="COORDINATOR_LOAD_IN_PROGRESS", times=2)
        self.send("a pen")
        self.assertEqual(self.read(), "a pen")

    def test_consumer_rejoins_after_session_expiry(self):
        self.send("a pen")
        self.assertEqual(self.read(), "a pen")
        broker("/clock", advanceMs=3_600_000)
        while self.joined < 2:  # The session expired, so the member rejoins.
            self.assertIsNone(self.consumer.poll(0.1))
        self.send("a book")
        self.assertEqual(self.read(), "a book")


if __name__ == "__main__":
    unittest.main()
