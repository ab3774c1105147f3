"""The pipeline of ../doc.go with librdkafka."""

import sys
import threading

from confluent_kafka import Consumer, KafkaException, Producer


def report(*words):
    print(*words, flush=True)


def callback(name):
    return lambda _, partitions: partitions and report(name)


def on_delivery(error, message):
    report("failed" if error else "sent", message.value().decode())


def run(stopping, bootstrap, protocol, group, source, output, reset, commit_ms):
    producer = Producer({"bootstrap.servers": bootstrap})
    consumer = Consumer({
        "bootstrap.servers": bootstrap, "group.protocol": protocol, "group.id": group,
        "auto.offset.reset": reset, "auto.commit.interval.ms": commit_ms,
        **({"heartbeat.interval.ms": 200} if protocol == "classic" else {}),
    })
    consumer.subscribe([source], on_assign=callback("assigned"), on_revoke=callback("revoked"), on_lost=callback("lost"))
    try:
        while not stopping.is_set():
            producer.poll(0)
            message = consumer.poll(0.05)
            if message is None:
                continue
            if message.error():
                raise KafkaException(message.error())
            report("received", message.value().decode())
            producer.produce(output, message.value(), on_delivery=on_delivery)
            report("consumed")
    except KafkaException as e:
        report("exited", repr(e))
    consumer.close()


for line in sys.stdin:
    stopping = threading.Event()
    pipeline = threading.Thread(target=run, args=[stopping, *line.split()[1:]])
    pipeline.start()
    sys.stdin.readline()
    stopping.set()
    pipeline.join()
    report("stopped")
