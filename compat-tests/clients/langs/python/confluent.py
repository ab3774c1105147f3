"""Worker program for confluent-kafka-python (librdkafka). README.md describes the roles."""

import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka import TIMESTAMP_CREATE_TIME, AcknowledgeType, ShareConsumer

from worker import ISOLATION_LEVELS, PARTITIONS, Worker, run_concurrently, compare, now_ms, records, require, emit, offset_ranges

# After rebootstrapping because all brokers were down, librdkafka 2.16.0 waits for a broker that it
# has removed. It then never sends TxnOffsetCommit after a successful AddOffsetsToTxn.
NO_REBOOTSTRAP = {"metadata.recovery.strategy": "none"}
# librdkafka also hangs if it removed the group coordinator because a Metadata response omitted that
# broker (librdkafka issues 5511 and 5456). It retries whenever another connection opens or closes,
# so closing idle connections unblocks it.
CLOSE_IDLE_CONNECTIONS = {"connections.max.idle.ms": 2000}

REBALANCING = {KafkaError.REBALANCE_IN_PROGRESS, KafkaError.ILLEGAL_GENERATION, KafkaError.STALE_MEMBER_EPOCH}


def roundtrip(w):
    sent, start = {}, now_ms() - 3600_000
    runs = [(codec, "all", True) for codec in ("none", "gzip", "snappy", "lz4", "zstd")]
    runs += [("none", 0, False), ("none", 1, False), ("gzip", "all", False)]
    for codec, acks, idempotent in runs:
        run = f"{codec}-{acks}-{idempotent}"
        producer = Producer({"bootstrap.servers": w.bootstrap, "acks": acks, "compression.type": codec, "linger.ms": 20,
                             "enable.idempotence": idempotent})
        sent[run] = records(run, start)
        reports = []
        for p, key, value, headers, timestamp in sent[run]:
            producer.produce(w.topic, value, key=key, partition=p, timestamp=timestamp, headers=headers,
                             on_delivery=lambda err, m: reports.append((err, m.partition(), m.offset())))
        require(producer.flush(20) == 0, "flush timed out")
        last = {}
        for err, p, offset in reports:
            require(err is None, err)
            if acks != 0:
                require(offset > last.get(p, -1), "offsets are not increasing")
                last[p] = offset
        require(len(reports) == len(sent[run]), "delivery reports are missing")
    consumer = Consumer({"bootstrap.servers": w.bootstrap, "group.id": "unused", "auto.offset.reset": "earliest",
                         "check.crcs": True})
    consumer.assign([TopicPartition(w.topic, p, 0) for p in range(PARTITIONS)])
    read, missing = {}, sum(len(r) for r in sent.values())
    deadline = now_ms() + 20_000
    while missing and now_ms() < deadline:
        for m in consumer.consume(500, 0.2):
            require(m.error() is None, m.error())
            kind, timestamp = m.timestamp()
            require(kind == TIMESTAMP_CREATE_TIME, f"timestamp type {kind}")
            run = dict(m.headers())["run"].decode()
            read.setdefault(run, []).append((m.partition(), m.key(), m.value(), m.headers(), timestamp))
            missing -= 1
    compare(sent, read)
    found = consumer.offsets_for_times([TopicPartition(w.topic, 0, start + 30)], 10)[0]
    require(found.offset == 10, f"offsets_for_times returned {found}")
    for p in range(PARTITIONS):
        marks = consumer.get_watermark_offsets(TopicPartition(w.topic, p), 10)
        require(marks == (0, 20 * len(runs)), f"watermarks {marks}")
    consumer.close()


def new_consumer(w, **overrides):
    conf = {"bootstrap.servers": w.bootstrap, "group.id": w.group, "enable.auto.commit": False,
            "auto.offset.reset": "earliest", "topic.metadata.refresh.interval.ms": 1000, "reconnect.backoff.max.ms": 200}
    if w.args.get("protocol") == "consumer":
        conf["group.protocol"] = "consumer"
    else:
        conf |= {"session.timeout.ms": 5000, "heartbeat.interval.ms": 300,
                 "partition.assignment.strategy": w.args.get("assignor", "range")}
    return Consumer(conf | overrides)


def poll(consumer, count):
    """Returns the consumed messages as {partition: [message]}."""
    batches = {}
    for m in consumer.consume(count, 0.1):
        if m.error() is not None:
            emit("error", m.error())
            continue
        batches.setdefault(m.partition(), []).append(m)
    return batches


class OffsetCommitter:
    """Commits processed offsets, at the latest when their partitions are revoked."""

    def __init__(self, consumer):
        self.consumer = consumer
        self.uncommitted = []

    def processed(self, batches):
        got = [(p, *span) for p, ms in batches.items() for span in offset_ranges(m.offset() for m in ms)]
        for span in got:
            emit("got", *span)
        self.uncommitted += got

    def commit(self, topic):
        if not self.uncommitted:
            return
        ends = {}
        for p, _, last in self.uncommitted:
            ends[p] = last + 1
        while True:
            try:
                self.consumer.commit(offsets=[TopicPartition(topic, p, offset) for p, offset in ends.items()], asynchronous=False)
                break
            except KafkaException as e:
                # librdkafka fails the commit while it is rediscovering the coordinator.
                if e.args[0].code() == KafkaError._WAIT_COORD:
                    time.sleep(0.05)
                elif e.args[0].code() in REBALANCING:
                    return  # Left to the next commit or the partitions' next owner.
                else:
                    raise
        for span in self.uncommitted:
            emit("done", *span)
        self.uncommitted = []

    def revoked(self, topic, partitions):
        self.commit(topic)
        revoked_ids = {p.partition for p in partitions}
        self.uncommitted = [span for span in self.uncommitted if span[0] not in revoked_ids]


def member(w):
    consumer = new_consumer(w)
    commits = OffsetCommitter(consumer)
    consumer.subscribe([w.topic], on_revoke=lambda _, partitions: commits.revoked(w.topic, partitions))
    while not w.stopping.is_set() or commits.uncommitted:  # A rebalance may have failed the last commit.
        try:
            commits.processed(poll(consumer, 50))
            commits.commit(w.topic)
        except Exception as e:  # This error would reach the application.
            emit("error", repr(e))
    consumer.close()


def client_configs(w):
    """Returns one client config per authentication method, or one unauthenticated config."""
    if "auth" not in w.args:
        return [{"bootstrap.servers": w.bootstrap}]
    secret = {"sasl.username": w.user, "sasl.password": w.password}
    token = {"enable.sasl.oauthbearer.unsecure.jwt": True, "sasl.oauthbearer.config": f"principal={w.user}"}
    return [{"client.id": f"{w.client} {mechanism}@{protocol}", "bootstrap.servers": address, "security.protocol": protocol, "ssl.ca.location": w.ca,
             "sasl.mechanism": mechanism} | (token if mechanism == "OAUTHBEARER" else secret) for mechanism, protocol, address in w.auth_methods()]


def authenticate(w):
    """Produces one record or reports the authentication failure."""
    events = []
    producer = Producer(client_configs(w)[0] | {"error_cb": lambda e: e.code() == KafkaError._AUTHENTICATION and events.append(("rejected", e))})
    producer.produce(w.topic, b"hello", on_delivery=lambda err, m: events.append(("wrote", m.offset()) if err is None else ("error", err)))
    while not events:
        producer.poll(0.1)
    emit(*events[0])
    producer.purge()


def write(w):
    """Produces numbered records to every partition with the library's default configuration. Each
    partition always uses the same producer. With a timestamp, the producers are idempotent and use it."""
    timestamp = int(w.args.get("timestamp", 0))  # Zero means the current time.
    overrides = {"enable.idempotence": True} if timestamp else {}
    producers, n = [Producer(s | overrides) for s in client_configs(w)], 0

    def report(err, _):
        if err is not None:
            emit("error", err)

    while not w.stopping.is_set():
        for p in range(int(w.partitions)):
            producers[p % len(producers)].produce(w.topic, str(n), partition=p, timestamp=timestamp, on_delivery=report)
        for producer in producers:
            producer.poll(0)
        n += 1
        w.stopping.wait(0.01)
    for producer in producers:
        require(producer.flush(60) == 0, "flush timed out")
    emit("wrote", n)


def read(w):
    """Consumes in a group with auto-commit, using one member per authentication method."""
    def run_member(config):
        if w.args.get("protocol") == "consumer":
            config["group.protocol"] = "consumer"
        elif "timeout" in w.args:
            config["session.timeout.ms"] = w.timeout
        consumer = Consumer(config | {"group.id": w.group, "auto.offset.reset": "earliest"})
        consumer.subscribe([w.topic])
        while not w.stopping.is_set():
            OffsetCommitter(consumer).processed(poll(consumer, 500))
        consumer.close()

    run_concurrently(run_member, client_configs(w))


def transact(w):
    """Writes the number of earlier commits to every partition in each transaction, and aborts every fifth one."""
    producer = Producer({"bootstrap.servers": w.bootstrap, "transactional.id": w.txid})
    producer.init_transactions()
    n = commits = 0
    while not w.stopping.is_set():
        aborts = n % 5 == 4
        producer.begin_transaction()
        for topic in w.topics.split(","):
            for p in range(PARTITIONS):
                producer.produce(topic, "aborted" if aborts else str(commits), partition=p)
        producer.flush()
        if aborts:
            producer.abort_transaction()
            emit("aborted")
        else:
            producer.commit_transaction()
            emit("committed")
            commits += 1
        n += 1


def copy(w):
    consumer = new_consumer(w, **{"isolation.level": "read_committed"} | NO_REBOOTSTRAP)
    consumer.subscribe([w.topic])
    producer = Producer({"bootstrap.servers": w.bootstrap, "transactional.id": w.txid, "transaction.timeout.ms": 20_000,
                         "linger.ms": 5} | NO_REBOOTSTRAP | CLOSE_IDLE_CONNECTIONS)
    producer.init_transactions(30)
    while not w.stopping.is_set():
        batches = poll(consumer, 20)
        if not batches:
            continue
        producer.begin_transaction()
        for p, ms in batches.items():
            for m in ms:
                producer.produce(w.out, m.value() + b"+", key=m.key(), partition=p)
        offsets = [TopicPartition(w.topic, p, ms[-1].offset() + 1) for p, ms in batches.items()]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
        producer.commit_transaction(30)
        emit("committed", sum(len(ms) for ms in batches.values()))
    consumer.close()


def choose_acknowledgement(value, delivery_count):
    if value.startswith("bad"):
        return AcknowledgeType.REJECT
    if value.startswith("poison") or value.startswith("flaky") and delivery_count == 1:
        return AcknowledgeType.RELEASE
    return AcknowledgeType.ACCEPT


def share(w):
    with ShareConsumer({"bootstrap.servers": w.bootstrap, "group.id": w.group, "share.acknowledgement.mode": w.mode}) as consumer:
        consumer.subscribe([w.topic])
        while not w.stopping.is_set():
            for m in consumer.poll(0.1):
                require(m.error() is None, m.error())
                value, kind = m.value().decode(), AcknowledgeType.ACCEPT
                if w.mode == "explicit":
                    kind = choose_acknowledgement(value, m.delivery_count())
                    consumer.acknowledge(m, kind)
                emit(kind.name.lower(), value)


def scan(w):
    def consume(level):
        group = f"{w.client}.{level}"
        consumer = Consumer({"bootstrap.servers": w.bootstrap, "group.id": group, "client.id": group,
                             "isolation.level": level, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        consumer.subscribe(w.topics.split(","))
        while not w.stopping.is_set():
            for m in consumer.consume(100, 0.2):
                if m.error():
                    emit("error", m.error())
                else:
                    emit("record", level, m.topic(), m.offset())
        consumer.close()

    run_concurrently(consume, ISOLATION_LEVELS)


if __name__ == "__main__":
    Worker.run(Worker(), {"roundtrip": roundtrip, "member": member, "copy": copy, "authenticate": authenticate, "write": write, "read": read, "share": share,
                          "scan": scan, "transact": transact})
