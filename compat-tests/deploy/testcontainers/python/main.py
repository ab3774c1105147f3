"""Starts the image with the unmodified Testcontainers Kafka module and tests it with kafka-python."""
import os
import time

from kafka import KafkaConsumer, KafkaProducer
from testcontainers.community.kafka import KafkaContainer

for name, container in ("with_kraft()", KafkaContainer(os.environ["IMAGE"]).with_kraft()), ("", KafkaContainer(os.environ["IMAGE"])):
    container.with_tmpfs_mount("/var/lib/kafka/data", "mode=1777")
    start_time = time.time()
    container.start()
    started = time.time() - start_time
    server = container.get_bootstrap_server()
    producer = KafkaProducer(bootstrap_servers=server)
    producer.send("greetings", b"hello").get(timeout=20)
    producer.close()
    consumer = KafkaConsumer("greetings", bootstrap_servers=server, auto_offset_reset="earliest", consumer_timeout_ms=20000)
    value = next(consumer).value
    consumer.close()
    assert value == b"hello", value
    start_time = time.time()
    container.stop()
    print(f"RESULT python KafkaContainer {name}|{started * 1000:.0f}|{(time.time() - start_time) * 1000:.0f}", flush=True)
