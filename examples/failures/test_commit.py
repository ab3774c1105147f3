"""The first test of docs/guides/testing-failures.md. With BILLING=naive, it tests billing_naive.py, and fails."""

import importlib
import os
import threading

import pytest

pytestmark = pytest.mark.minikafka(topics=["orders", "bills"])
service = importlib.import_module("billing_" + os.environ.get("BILLING", "transactional"))


@pytest.fixture(autouse=True)
def billing(minikafka):
    stopping = threading.Event()
    thread = threading.Thread(target=service.run, args=(minikafka.client_config, stopping))
    thread.start()
    yield
    stopping.set()
    thread.join()


def test_order_is_billed_once_after_a_failed_commit(minikafka):
    minikafka.fail_commit("billing")

    minikafka.seed("orders", [{"key": "1", "value": "a pen"}])
    minikafka.await_caught_up("billing")

    assert [bill.text for bill in minikafka.records("bills")] == ["a pen"]
