"""Worker program for kafka-python. README.md describes the roles."""

import logging
import os

from kafka import ConsumerRebalanceListener, KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor
from kafka.errors import CommitFailedError, KafkaConnectionError, KafkaError, KafkaTimeoutError, RebalanceInProgressError, SaslAuthenticationFailedError
from kafka.net.sasl.oauth import AbstractTokenProvider
from kafka.structs import OffsetAndMetadata

from worker import ISOLATION_LEVELS, PARTITIONS, Worker, run_concurrently, compare, now_ms, records, require, emit, offset_ranges

# kafka-python 3.0.12 permanently loses its assignment if a poll times out just as the SyncGroup
# response arrives. Use a long timeout; polls still return as soon as records are available.
POLL_MS = 3000

ASSIGNORS = {"range": RangePartitionAssignor, "cooperative-sticky": CooperativeStickyAssignor}


def roundtrip(w):
    sent, start = {}, now_ms() - 3600_000
    runs = [(codec, "all", True) for codec in (None, "gzip", "snappy", "lz4", "zstd")]
    runs += [(None, 0, False), (None, 1, False), ("gzip", "all", False)]
    for codec, acks, idempotent in runs:
        run = f"{codec}-{acks}-{idempotent}"
        producer = KafkaProducer(bootstrap_servers=w.bootstrap, acks=acks, compression_type=codec, linger_ms=20,
                                 enable_idempotence=idempotent)
        sent[run] = records(run, start)
        futures = [producer.send(w.topic, value, key=key, headers=headers, partition=p, timestamp_ms=timestamp)
                   for p, key, value, headers, timestamp in sent[run]]
        producer.flush()
        if acks != 0:
            last = {}
            for future in futures:
                md = future.get(10)
                require(md.offset > last.get(md.partition, -1), "offsets are not increasing")
                last[md.partition] = md.offset
        producer.close()
    consumer = KafkaConsumer(bootstrap_servers=w.bootstrap, auto_offset_reset="earliest", consumer_timeout_ms=20_000)
    tps = [TopicPartition(w.topic, p) for p in range(PARTITIONS)]
    consumer.assign(tps)
    read, missing = {}, sum(len(r) for r in sent.values())
    for m in consumer:
        run = dict(m.headers)["run"].decode()
        read.setdefault(run, []).append((m.partition, m.key, m.value, list(m.headers), m.timestamp))
        missing -= 1
        if missing == 0:
            break
    compare(sent, read)
    found = consumer.offsets_for_times({tps[0]: start + 30})[tps[0]]
    require(found.timestamp == start + 30 and found.offset == 10, f"offsets_for_times returned {found}")
    require(consumer.end_offsets(tps) == {tp: 20 * len(runs) for tp in tps}, "end offsets")
    consumer.close()


def new_consumer(w, listener=None, **overrides):
    consumer = KafkaConsumer(bootstrap_servers=w.bootstrap, group_id=w.group, enable_auto_commit=False,
                         auto_offset_reset="earliest", session_timeout_ms=5000, heartbeat_interval_ms=300,
                         metadata_max_age_ms=1000, partition_assignment_strategy=[ASSIGNORS[w.args.get("assignor", "range")]],
                         reconnect_backoff_max_ms=200, **overrides)
    consumer.subscribe([w.topic], listener=listener)
    return consumer


def is_retriable(e):
    """Reports whether e is a rebalance or a retriable error. The library surfaces refused
    connections as retriable errors."""
    return isinstance(e, RebalanceInProgressError) or getattr(e, "retriable", False)


class OffsetCommitter(ConsumerRebalanceListener):
    """Commits processed offsets, at the latest when their partitions are revoked."""

    def __init__(self):
        self.consumer = None
        self.uncommitted = []

    def commit(self):
        if self.uncommitted:
            self.consumer.commit()
            for span in self.uncommitted:
                emit("done", *span)
            self.uncommitted = []

    def on_partitions_revoked(self, revoked):
        try:
            self.commit()
        except KafkaError as e:
            if not isinstance(e, CommitFailedError) and not is_retriable(e):
                raise
            # The group rebalanced without this member, so the next owner reprocesses the records.
        self.uncommitted = []

    def on_partitions_assigned(self, assigned):
        pass


def member(w):
    commits = OffsetCommitter()
    commits.consumer = consumer = new_consumer(w, commits)
    while not w.stopping.is_set() or commits.uncommitted:  # A rebalance may have failed the last commit.
        try:
            batches = consumer.poll(timeout_ms=POLL_MS, max_records=50)
            got = [(tp.partition, *span) for tp, rs in batches.items() for span in offset_ranges(r.offset for r in rs)]
            for span in got:
                emit("got", *span)
            commits.uncommitted += got
            commits.commit()
        except Exception as e:
            # After a retriable error, the next iteration commits the offsets. Other errors would
            # reach the application.
            if not is_retriable(e):
                emit("error", repr(e))
    consumer.close()


def patch_await_ready(producer):
    """Works around a kafka-python 3.0.12 bug that affects every transactional producer (see
    README.md). If the coordinator refuses the connection, await_ready raises although the sender
    expects False. The request is dropped and the caller blocks forever."""
    client = producer._sender._client
    await_ready = client.await_ready

    def ready(node_id, timeout_ms=30000):
        try:
            return await_ready(node_id, timeout_ms=timeout_ms)
        except KafkaConnectionError:
            return False

    client.await_ready = ready


def copy(w):
    consumer = new_consumer(w, isolation_level="read_committed")
    producer = KafkaProducer(bootstrap_servers=w.bootstrap, transactional_id=w.txid, transaction_timeout_ms=20_000, linger_ms=5)
    patch_await_ready(producer)
    producer.init_transactions()
    while not w.stopping.is_set():
        batches = consumer.poll(timeout_ms=POLL_MS, max_records=20)
        if not batches:
            continue
        producer.begin_transaction()
        for tp, rs in batches.items():
            for r in rs:
                producer.send(w.out, r.value + b"+", key=r.key, partition=tp.partition)
        positions = {tp: OffsetAndMetadata(rs[-1].offset + 1, "", -1) for tp, rs in batches.items()}
        producer.send_offsets_to_transaction(positions, consumer.group_metadata())
        producer.commit_transaction()
        emit("committed", sum(len(rs) for rs in batches.values()))
    consumer.close()
    producer.close()


class StaticTokenProvider(AbstractTokenProvider):
    """Supplies the OAUTHBEARER token passed on the command line."""

    def __init__(self, text):
        super().__init__()
        self.text = text

    def token(self):
        return self.text


def client_configs(w):
    """Returns one client config per authentication method."""
    return [{"client_id": f"{w.client} {mechanism}@{protocol}", "bootstrap_servers": address, "security_protocol": protocol, "ssl_cafile": w.ca,
             "sasl_mechanism": mechanism, "sasl_plain_username": w.user, "sasl_plain_password": w.password,
             "sasl_oauth_token_provider": StaticTokenProvider(w.token)} for mechanism, protocol, address in w.auth_methods()]


def write(w):
    """Produces numbered records to every partition with the library's default configuration. Each
    partition always uses the same producer."""
    producers, n = [KafkaProducer(**s) for s in client_configs(w)], 0
    while not w.stopping.is_set():
        for p in range(int(w.partitions)):
            producers[p % len(producers)].send(w.topic, str(n).encode(), partition=p).add_errback(lambda e: emit("error", repr(e)))
        n += 1
        w.stopping.wait(0.05)
    for producer in producers:
        producer.close()
    emit("wrote", n)


def read(w):
    """Consumes in a group with auto-commit, using one member per authentication method."""
    def run_member(config):
        consumer = KafkaConsumer(w.topic, group_id=w.group, auto_offset_reset="earliest", **config)
        while not w.stopping.is_set():
            for tp, rs in consumer.poll(timeout_ms=POLL_MS).items():
                for span in offset_ranges(r.offset for r in rs):
                    emit("got", tp.partition, *span)
        consumer.close()

    run_concurrently(run_member, client_configs(w))


class AuthFailureHandler(logging.Handler):
    """Exits when an authentication failure is logged. kafka-python would keep retrying and report
    only a timeout to the application."""

    def emit(self, record):
        for e in record.args or ():
            if isinstance(e, SaslAuthenticationFailedError):
                emit("rejected", e)
                os._exit(0)


def authenticate(w):
    logging.getLogger("kafka").addHandler(AuthFailureHandler())
    try:
        producer = KafkaProducer(**client_configs(w)[0], bootstrap_timeout_ms=5000)
    except KafkaTimeoutError as e:  # The client may see the disconnect before the SASL error.
        emit("rejected", e)
        return
    emit("wrote", producer.send(w.topic, b"hello").get(30).offset)
    producer.close()


def scan(w):
    def consume(level):
        group = f"{w.client}.{level}"
        consumer = KafkaConsumer(bootstrap_servers=w.bootstrap, group_id=group, client_id=group, isolation_level=level,
                                 auto_offset_reset="earliest", enable_auto_commit=False)
        consumer.assign([TopicPartition(topic, 0) for topic in w.topics.split(",")])  # See POLL_MS.
        while not w.stopping.is_set():
            for partition, messages in consumer.poll(POLL_MS).items():
                for m in messages:
                    emit("record", level, partition.topic, m.offset)
        consumer.close()

    run_concurrently(consume, ISOLATION_LEVELS)


if __name__ == "__main__":
    Worker.run(Worker(), {"roundtrip": roundtrip, "member": member, "copy": copy, "authenticate": authenticate, "write": write, "read": read,
                          "scan": scan})
