"""Worker program for aiokafka. README.md describes the roles."""

import asyncio

from aiokafka import AIOKafkaConsumer

from worker import ISOLATION_LEVELS, Worker, emit, run_concurrently


def scan(w):
    async def consume(level):
        group = f"{w.client}.{level}"
        consumer = AIOKafkaConsumer(*w.topics.split(","), bootstrap_servers=w.bootstrap, group_id=group, client_id=group,
                                    isolation_level=level, auto_offset_reset="earliest", enable_auto_commit=False)
        async with consumer:
            while not w.stopping.is_set():
                for partition, messages in (await consumer.getmany(timeout_ms=200)).items():
                    for m in messages:
                        emit("record", level, partition.topic, m.offset)

    run_concurrently(lambda level: asyncio.run(consume(level)), ISOLATION_LEVELS)


if __name__ == "__main__":
    Worker.run(Worker(), {"scan": scan})
