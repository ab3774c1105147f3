import asyncio

import pytest
from aiokafka import AIOKafkaProducer


async def send_while_each_node_is_down(minikafka):
    producer = AIOKafkaProducer(transactional_id="billing", **minikafka.kafka_python_config)
    await producer.start()
    for node in 1, 2, 3:  # One of them is the transaction coordinator.
        minikafka.kill_node(node)
        await producer.begin_transaction()
        await producer.send("bills", b"pen")
        await asyncio.wait_for(producer.commit_transaction(), 30)
        minikafka.start_node(node)
    await producer.stop()


@pytest.mark.minikafka(nodes=3, topics=["bills"])
def test_transactions_continue_without_their_coordinator(minikafka):
    asyncio.run(send_while_each_node_is_down(minikafka))
    minikafka.await_records("bills", 3)
