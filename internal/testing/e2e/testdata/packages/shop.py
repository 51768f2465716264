"""Publishes or handles numbered jobs, and prints their bodies. Usage: shop.py publish|work|flap CA_FILE"""

import itertools
import os
import random
import sys
import time

from nsqmesh import Client


def say(line):
    os.write(1, f"{line}\n".encode())


def bill(job):
    say(job.text)
    time.sleep(random.random() / 10)


def flap():
    for _ in range(40):
        worker = mesh.work("orders", "billing", lambda job: say(job.text), concurrency=100, msg_timeout=600)
        time.sleep(random.random() / 50)
        worker.stop()


mode, ca_file = sys.argv[1:]
mesh = Client(ca_file=ca_file or None, retry_for=50)
if mode == "publish":
    for number in itertools.count():
        body = f"python-{os.getpid()}-{number}"
        resent = mesh.publish("orders", body).resent
        say(f"{body}?" if resent else body)
        time.sleep(0.02)
elif mode == "work":
    mesh.work("orders", "billing", bill, concurrency=10, msg_timeout=15)
    mesh.run()
else:
    flap()
