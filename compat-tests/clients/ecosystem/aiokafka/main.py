"""Produces numbers from standard input to topic `in` and copies them to `out` in transactions."""

import asyncio
import sys

import aiokafka
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

bootstrap = sys.argv[1]


async def write():
    loop = asyncio.get_running_loop()
    async with AIOKafkaProducer(bootstrap_servers=bootstrap, enable_idempotence=True) as producer:
        while line := await loop.run_in_executor(None, sys.stdin.readline):
            await producer.send("in", line.strip().encode())


async def copy():
    consumer = AIOKafkaConsumer("in", bootstrap_servers=bootstrap, group_id="copiers", enable_auto_commit=False,
                                auto_offset_reset="earliest", isolation_level="read_committed")
    async with consumer, AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id="copier") as producer:
        while True:
            got = await consumer.getmany(timeout_ms=1000)
            if not got:
                continue
            async with producer.transaction():
                for partition, records in got.items():
                    for record in records:
                        await producer.send("out", record.value, partition=partition.partition)
                await producer.send_offsets_to_transaction({p: records[-1].offset + 1 for p, records in got.items()}, "copiers")


async def main():
    print("aiokafka", aiokafka.__version__, flush=True)
    await asyncio.gather(write(), copy())


asyncio.run(main())
