"""consumer.py BOOTSTRAP GROUP TOPIC: prints the values that a librdkafka group member receives."""
import signal
import sys

from confluent_kafka import Consumer

bootstrap, group, topic = sys.argv[1:]
stopped = []
signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))
consumer = Consumer({
    "bootstrap.servers": bootstrap, "group.id": group, "isolation.level": "read_committed",
    "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200, "enable.auto.offset.store": False,
})
consumer.subscribe([topic])
while not stopped:
    message = consumer.poll(0.1)
    if message is None:
        continue
    if message.error():
        print(message.error(), file=sys.stderr)
        continue
    print(message.value().decode(), flush=True)
    consumer.store_offsets(message)
consumer.close()
