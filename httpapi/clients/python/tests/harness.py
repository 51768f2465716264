"""Real nodes, a proxy that makes faults, and programs in processes of their own."""

import asyncio
import json
import os
import subprocess
import sys
import textwrap
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from copy import copy
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

# The limit of every wait, in seconds. It is below the default msg_timeout, which would hide a stranded job.
PATIENCE = 50

PROGRAM = os.environ["NSQMESH_TEST_BINARY"]
LAST_RELEASE = os.environ["NSQMESH_TEST_LAST_RELEASE"]
PORTS = ["tcp", "http", "https", "lookup-tcp", "lookup-http", "admin-http", "gossip", "cluster"]


def raising(error):
    def handler(_):
        raise error

    return handler


def wait(condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.01)
    return result


def await_interruption_unseen(job):
    """Take as long as a handler that never asks, and is done just after its interruption."""
    assert threading.Event.wait(job.interrupted, PATIENCE)


@contextmanager
def running(*command, **options):
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextmanager
def working(tasks, *queues, **options):
    """Run a worker for some Tasks on a thread."""
    started, stopping = threading.Event(), Future()

    async def serve():
        async with tasks.work(*queues, **options):
            started.set()
            await asyncio.wrap_future(stopping)

    with ThreadPoolExecutor() as pool:
        worker = pool.submit(asyncio.run, serve())
        try:
            wait(lambda: started.is_set() or worker.done())
            if started.is_set():
                yield
        finally:
            stopping.set_result(None)
            worker.result(PATIENCE)


@contextmanager
def start_node(folder, *flags, program=PROGRAM):
    ports = [f"--{port}-address=127.0.0.1:0" for port in PORTS]
    common = [f"--data-path={folder}", "--broadcast-address=127.0.0.1", "--log-level=error"]
    with running(program, "serve", *common, *ports, *flags):
        wait((folder / "nsqmesh.addr").exists)
        yield Node(json.loads((folder / "nsqmesh.addr").read_text()))


class Node:
    def __init__(self, addresses):
        self.addresses = addresses
        self.address = addresses["http"]

    def request(self, method, path, body=b""):
        with closing(HTTPConnection(self.address, timeout=PATIENCE)) as connection:
            connection.request(method, path, body)
            response = connection.getresponse()
            return response.status, response.read()


class Queue:
    """The channel "c" of a topic, as its node sees it."""

    def __init__(self, node, topic):
        self.node, self.topic = node, topic
        self.call("POST", "/topic/create")
        self.call("POST", "/channel/create")

    def call(self, method, route, query="", body=b""):
        status, text = self.node.request(method, f"{route}?topic={self.topic}&channel=c&{query}", body)
        assert status == 200, text
        return json.loads(text) if text.startswith(b"{") else None

    def put(self, *bodies):
        self.call("POST", "/mpub", body="\n".join(bodies))

    def set_policy(self, settings):
        status, text = self.node.request("POST", f"/policy/set?pattern={self.topic}", json.dumps(settings))
        assert status == 200, text

    def stats(self):
        return self.call("GET", "/stats", "format=json")["topics"][0]["channels"][0]

    def count(self, name):
        return self.stats().get(f"{name}_count", 0)

    def await_count(self, name, count):
        wait(lambda: self.count(name) == count)

    def await_poll(self):
        wait(lambda: any(client["ready_count"] for client in self.stats()["clients"]))

    def await_error(self):
        return wait(lambda: self.call("GET", "/channel/errors")["errors"])[0]

    def await_trace(self):
        return wait(lambda: self.call("GET", "/channel/traces")["traces"])[0]["text"]

    def next_attempt(self):
        return self.call("POST", "/receive", "wait=30s")["messages"][0]["attempts"]

    def run_program(self, source, before=""):
        """Run Python code that finds the node by the environment, and the topic in TOPIC."""
        prologue = (
            f"{before}\nimport faulthandler; faulthandler.dump_traceback_later({PATIENCE}, exit=True)\n"
        )
        prologue += f"import asyncio, os, sys\nfrom nsqmesh import *\nTOPIC = {self.topic!r}\n"
        env = {**os.environ, "NSQMESH_ADDRESS": self.node.address}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        return running(sys.executable, "-uc", prologue + textwrap.dedent(source), env=env, **pipes)


class Proxy(ThreadingHTTPServer):
    """Passes requests to a node. `faults` has, by route, a function that takes the next one instead."""

    def __init__(self, node):
        super().__init__(("127.0.0.1", 0), Exchange)
        self.node = node
        self.address = f"127.0.0.1:{self.server_port}"
        self.faults = {}
        self.seen = []
        self.poses_as_node = True
        self.headers = {}

    def requests(self, route):
        return [exchange for exchange in self.seen if exchange.route == route]


class Exchange(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        url = urlsplit(self.path)
        self.route, self.query = url.path, dict(parse_qsl(url.query))
        self.body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.seen.append(copy(self))
        with suppress(OSError):
            self.server.faults.pop(self.route, Exchange.pass_on)(self)

    def do_GET(self):
        self.do_POST()

    def ask_node(self):
        return self.server.node.request(self.command, self.path.replace("wait=5s", "wait=0s"), self.body)

    def respond(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.send_header("X-Nsqmesh-Client-Port", self.client_address[1] if self.server.poses_as_node else 1)
        for header in self.server.headers.items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)

    def pass_on(self):
        self.respond(*self.ask_node())

    def lose_response(self):
        self.ask_node()
        self.close_connection = True

    def call_stale(self, cause):
        stale = [{"receipt": receipt, "cause": cause} for receipt in self.body.decode().split()]
        self.respond(410, json.dumps({"stale": stale}).encode())

    def await_hangup(self):
        self.rfile.read()

    def log_message(self, *_):
        pass
