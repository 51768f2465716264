"""Bills orders with pynsq until SIGTERM. Usage: python3 worker.py HOST:4161...

Each job runs in a thread, so that the event loop stays free to touch the message and answer heartbeats.
"""

import asyncio
import logging
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import nsq

HANDLERS: int = 10
threads: ThreadPoolExecutor = ThreadPoolExecutor(HANDLERS)
running: set[nsq.Message] = set()


def bill(body: bytes) -> None:
    time.sleep(3)  # stands for your work
    print("billed " + body.decode(), flush=True)


async def handle(message: nsq.Message) -> None:
    running.add(message)
    job = asyncio.wrap_future(threads.submit(bill, message.body))
    while not (await asyncio.wait([job], timeout=10))[0]:
        message.touch()
    running.remove(message)
    if error := job.exception():
        logging.error("message %s failed", message.id, exc_info=error)
        message.requeue(delay=0, backoff=False)  # the policy sets the delay, and other jobs go on
    else:
        message.finish()


async def main() -> None:
    stop = asyncio.Event()
    for number in signal.SIGINT, signal.SIGTERM:
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    reader = nsq.Reader(
        "orders",
        "billing",
        message_handler=handle,
        lookupd_http_addresses=sys.argv[1:],
        lookupd_poll_interval=1,
        max_in_flight=HANDLERS,
        max_tries=0,  # otherwise it drops a message after five attempts
        tls_v1=True,
        tls_options={"ca_certs": "secrets/ca.pem"},
        auth_secret=Path("shop.token").read_text().strip(),
    )
    await stop.wait()
    reader.set_max_in_flight(0)
    await asyncio.sleep(1)  # for messages that are already on their way
    while running:
        await asyncio.sleep(0.1)


if __name__ == "__main__":
    asyncio.run(main())  # nsq.run() would end at a signal, without acknowledging the running jobs
