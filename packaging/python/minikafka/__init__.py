"""A Kafka-compatible broker for tests, without Docker or Java.

    with MiniKafka(topics={"orders": 3}) as kafka:
        producer = Producer(kafka.client_config)

With pytest, use the fixtures ``minikafka`` or ``minikafka_shared`` instead.
"""

from ._binary import MiniKafkaError, binary_path
from ._broker import Fault, LeaderChange, Listener, MiniKafka, UnfiredFaultWarning
from ._records import Encoded, NewRecord, Record

__all__ = [
    "Encoded",
    "Fault",
    "LeaderChange",
    "Listener",
    "MiniKafka",
    "MiniKafkaError",
    "NewRecord",
    "Record",
    "UnfiredFaultWarning",
    "binary_path",
]
