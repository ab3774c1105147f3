"""More tests of docs/guides/testing-failures.md. With BILLING=naive, they test billing_naive.py, and most fail."""

import importlib
import os
import sys
import threading

import pytest

pytestmark = pytest.mark.minikafka(topics=["orders", "bills", "failed-orders"])


def run_billing(config, stopping):
    service = importlib.import_module("billing_" + os.environ.get("BILLING", "checked"))
    try:
        service.run(config, stopping)
    except:  # From a rebalance callback, confluent-kafka raises a KafkaError, which is not an Exception.
        print("billing has crashed:", sys.exc_info()[1])


@pytest.fixture(autouse=True)
def billing(minikafka):
    stopping = threading.Event()
    thread = threading.Thread(target=run_billing, args=(minikafka.client_config, stopping))
    thread.start()
    yield
    stopping.set()
    thread.join()


PEN = {"key": "1", "value": "a pen"}


def texts(records):
    return [record.text for record in records]


def test_retried_bill_is_stored_once(minikafka):
    minikafka.lose_ack("bills")

    minikafka.seed("orders", [PEN])
    minikafka.await_caught_up("billing")

    assert texts(minikafka.records("bills")) == ["a pen"]


def test_rejected_bill_is_not_lost(minikafka):
    minikafka.reject("bills")

    minikafka.seed("orders", [PEN])
    minikafka.await_caught_up("billing")

    assert texts(minikafka.records("bills") + minikafka.records("failed-orders")) == ["a pen"]


def test_billing_survives_a_rebalance(minikafka):
    minikafka.await_assigned("billing")

    minikafka.rebalance("billing")
    minikafka.await_assigned("billing", timeout=10)

    minikafka.seed("orders", [PEN])
    assert texts(minikafka.await_records("bills", 1, timeout=10)) == ["a pen"]


def test_billing_survives_an_eviction(minikafka):
    minikafka.await_assigned("billing")

    minikafka.evict("billing")
    minikafka.await_assigned("billing")

    minikafka.seed("orders", [PEN])
    assert texts(minikafka.await_records("bills", 1)) == ["a pen"]


@pytest.mark.minikafka(nodes=3)
def test_billing_survives_an_outage(minikafka):
    minikafka.await_assigned("billing")

    for node in 1, 2, 3:
        minikafka.kill_node(node)
        minikafka.seed("orders", [{"key": str(node), "value": f"order {node}"}])
        minikafka.await_records("bills", node, timeout=10)
        minikafka.start_node(node)

    assert texts(minikafka.records("bills")) == ["order 1", "order 2", "order 3"]
