from contextlib import suppress
from multiprocessing import Process

import pytest
from quixstreams import Application


def run_and_restart_on_failure(servers, state_dir):
    while True:
        app = Application(servers, consumer_group="billing", auto_offset_reset="earliest", state_dir=state_dir)
        with suppress(Exception):
            return app.run(app.dataframe(app.topic("orders")).to_topic(app.topic("bills")))


@pytest.mark.minikafka(topics=["orders", "bills"])
def test_rejected_record_is_not_lost(minikafka, tmp_path, request):
    minikafka.seed("orders", [{"value": '"pen"'}])
    minikafka.reject("bills")
    service = Process(target=run_and_restart_on_failure, args=[minikafka.bootstrap_servers, tmp_path])
    service.start()
    request.addfinalizer(service.kill)

    minikafka.await_caught_up("billing", "orders")
    assert minikafka.records("bills"), "the order is committed, but has no bill"
