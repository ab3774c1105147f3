"""A Kafka-compatible broker for tests, without Docker or Java.

    with MiniKafka(topics={"orders": 3}) as kafka:
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})

With pytest, use the fixture ``minikafka`` instead.
"""

from ._binary import MiniKafkaError, binary_path
from ._broker import Fault, MiniKafka

__all__ = ["Fault", "MiniKafka", "MiniKafkaError", "binary_path"]
