"""The tests share one broker and one running application. The broker is reset before each test."""

import pytest
from billing import BillingService

from minikafka import MiniKafka


@pytest.fixture(scope="session")
def minikafka_session_options():
    return {"topics": ["orders", "bills"]}


@pytest.fixture(scope="session", autouse=True)
def billing_service(minikafka_session):
    service = BillingService(minikafka_session.client_config)
    service.start()
    yield service
    service.stop()


def test_order_is_billed(minikafka_shared: MiniKafka) -> None:
    minikafka_shared.seed("orders", [{"key": "1", "value": "a pen"}])

    assert [bill.text for bill in minikafka_shared.await_records("bills", 1)] == ["a pen"]
    minikafka_shared.await_caught_up("billing")  # Leave no work for the next test.


def test_order_is_billed_after_a_rebalance(minikafka_shared: MiniKafka) -> None:
    minikafka_shared.await_assigned("billing")
    minikafka_shared.rebalance("billing")
    minikafka_shared.await_assigned("billing")

    minikafka_shared.seed("orders", [{"key": "2", "value": "a book"}])
    minikafka_shared.await_caught_up("billing")

    assert [bill.text for bill in minikafka_shared.records("bills")] == ["a book"]
