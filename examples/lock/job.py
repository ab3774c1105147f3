"""Does three steps of work while it holds a distributed lock. Usage: python job.py HOST:PORT"""
import contextlib, json, sys, time
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

NAME, TOPIC, TTL = "nightly", "__minikafka_locks", 30
producer = Producer({"bootstrap.servers": sys.argv[1], "acks": "all"})
consumer = Consumer({"bootstrap.servers": sys.argv[1], "group.id": "minikafka.lock." + NAME, "group.protocol": "classic",
                     "partition.assignment.strategy": "cooperative-sticky", "enable.auto.commit": False,
                     "session.timeout.ms": TTL * 1000, "heartbeat.interval.ms": 200})
token, deadline, lost = None, 0, False

def on_assign(_, partitions):
    global token
    if partitions:  # The offset of a new record is the token.
        results = []
        producer.produce(TOPIC, key=NAME, value="", on_delivery=lambda *result: results.append(result))
        producer.flush()
        error, record = results[0]
        if error: raise KafkaException(error)
        token = record.offset()

def on_revoke(_, partitions):
    global lost
    lost = lost or bool(partitions)

consumer.subscribe([TOPIC], on_assign=on_assign, on_revoke=on_revoke, on_lost=on_revoke)
step = 0
while step < 3:  # Each step must take less than a third of the TTL.
    consumer.poll(0.1)
    if token is not None and not lost:
        with contextlib.suppress(KafkaException):  # Only a successful commit grants or renews the lock.
            sent, metadata = time.monotonic(), json.dumps({"member": consumer.memberid()})
            consumer.commit(offsets=[TopicPartition(TOPIC, 0, token, metadata)], asynchronous=False)
            deadline = sent + TTL * 2 / 3
    if lost or 0 < deadline < time.monotonic(): sys.exit("lock lost")
    if deadline:
        print(f"token {token}: step {step}", flush=True)  # Pass the token to the protected resource.
        time.sleep(0.5)
        step += 1
consumer.close()
