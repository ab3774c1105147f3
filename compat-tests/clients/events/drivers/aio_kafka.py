"""The pipeline of ../doc.go with aiokafka."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener
from aiokafka.errors import KafkaError


def report(*words):
    print(*words, flush=True)


class Listener(ConsumerRebalanceListener):
    def on_partitions_assigned(self, assigned):
        if assigned:
            report("assigned")

    def on_partitions_revoked(self, revoked):
        if revoked:
            report("revoked")


async def run(stop, bootstrap, _protocol, group, source, output, reset, commit_ms):
    servers = bootstrap.split(",")
    consumer = AIOKafkaConsumer(
        bootstrap_servers=servers, group_id=group, auto_offset_reset=reset,
        auto_commit_interval_ms=int(commit_ms), heartbeat_interval_ms=200)
    consumer.subscribe([source], listener=Listener())
    try:
        async with AIOKafkaProducer(bootstrap_servers=servers) as producer, consumer:
            while not stop.done():
                for messages in (await consumer.getmany(timeout_ms=100)).values():
                    for message in messages:
                        report("received", message.value.decode())
                        await producer.send_and_wait(output, message.value)
                        report("sent", message.value.decode())
                    report("consumed")
    except KafkaError as e:
        report("exited", repr(e))


async def main():
    while line := await asyncio.to_thread(sys.stdin.readline):
        stop = asyncio.create_task(asyncio.to_thread(sys.stdin.readline))
        await run(stop, *line.split()[1:])
        await stop
        report("stopped")


asyncio.run(main())
