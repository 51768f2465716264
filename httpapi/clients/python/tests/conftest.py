import itertools
import os
import socket
import subprocess
import threading

import pytest
from harness import PROGRAM, Proxy, Queue, start_node

from nsqmesh import Client

numbers = itertools.count()

for variable in "NSQMESH_ADDRESS", "NSQMESH_TOKEN":
    os.environ.pop(variable, None)


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    with start_node(tmp_path_factory.mktemp("node")) as node:
        yield node


@pytest.fixture(scope="session")
def secured(tmp_path_factory):
    folder = tmp_path_factory.mktemp("secured")

    def run(*command):
        return subprocess.run(command, cwd=folder, check=True, capture_output=True, text=True).stdout

    for name in "tls", "other":
        subject = f"-subj /CN={name} -addext subjectAltName=IP:127.0.0.1"
        run(
            *f"openssl req -x509 -newkey rsa:2048 -nodes {subject} -keyout {name}.key -out {name}.pem".split()
        )
    token = run(PROGRAM, "user", "create", "--file=users", "--token", "root", "admin")
    tls = [f"--tls-cert={folder}/tls.pem", f"--tls-key={folder}/tls.key", "--tls-required=true"]
    with start_node(folder, *tls, f"--auth-file={folder}/users", "--auth-clients") as node:
        node.login = {"token": token, "ca_file": folder / "tls.pem"}
        node.other_ca = folder / "other.pem"
        yield node


@pytest.fixture
def queue(node):
    return Queue(node, f"jobs{next(numbers)}")


@pytest.fixture
def mesh(node):
    with Client(node.address, timeout=600) as client:
        yield client


@pytest.fixture
def proxy(node):
    with Proxy(node) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.fixture
def proxied(proxy):
    with Client(proxy.address, timeout=600) as client:
        yield client


@pytest.fixture
def refusing():
    """An address that is ours, but accepts no connection."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture
def patient_loop(monkeypatch):
    """No thread takes a try over because it is slow."""
    monkeypatch.setattr("nsqmesh._loop_tries._LOOP_PATIENCE", 600)
