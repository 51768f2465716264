import os
import socket
import ssl
import subprocess
import time

import pytest
from harness import Exchange, start_node

from nsqmesh import Client, RequestError, _connection


def test_the_environment_gives_nodes_and_token_but_no_proxy(secured, refusing, monkeypatch):
    monkeypatch.setenv("NSQMESH_ADDRESS", f"{refusing}, {secured.addresses['https']}")
    monkeypatch.setenv("NSQMESH_TOKEN", secured.login["token"])
    for variable in "HTTP_PROXY", "HTTPS_PROXY", "https_proxy":
        monkeypatch.setenv(variable, f"http://{refusing}")
    with Client(tls=ssl.create_default_context(cafile=secured.login["ca_file"]), timeout=600) as mesh:
        assert not mesh.publish("environment", "x").resent


def test_a_wrong_setting_gives_one_clear_error(node, secured, refusing, caplog):
    https, login = secured.addresses["https"], secured.login
    for address, options, topic, advice in [
        (https, {**login, "token": "wrong"}, "t", "UNAUTHORIZED.*check the option token"),
        (https, {**login, "ca_file": secured.other_ca}, "t", "not trusted.*check ca_file"),
        (f"https://{https}", {}, "t", "not trusted.*check ca_file"),
        (https, {}, "t", "needs an address with https://"),
        (secured.address, {}, "t", f"use https:// and port {https.split(':')[1]}"),
        (secured.address, login, "t", "does not speak TLS"),
        (node.addresses["tcp"], {}, "t", "TCP protocol.*4151"),
        (node.addresses["lookup_http"], {}, "t", "does not serve.*4151"),
        (node.addresses["admin_http"], {}, "t", "does not serve.*4151"),
        (node.address, {}, "no spaces", "no spaces.*1 to 64 letters"),
        (refusing, {"retry_for": 0.3}, "t", f"{refusing}.*refused"),
    ]:
        with Client(address, **{"retry_for": 600, "timeout": 600, **options}) as mesh:
            with pytest.raises(RequestError, match=advice):
                mesh.work(topic, "c", print)
            with pytest.raises(RequestError, match=advice) as raised:
                mesh.publish(topic, "x")
            assert not raised.value.unconfirmed
    assert not caplog.records


@pytest.mark.parametrize("fault", [Exchange.await_hangup, lambda exchange: exchange.respond(503, b"")])
def test_a_name_with_several_addresses_gets_past_one_that_fails(node, proxy, queue, monkeypatch, fault):
    def always(exchange):
        proxy.faults["/pub"] = always
        fault(exchange)

    proxy.faults["/pub"] = always
    resolve_to(monkeypatch, proxy.address, node.address)
    with Client("mq.internal", timeout=1, retry_for=30) as mesh:
        assert mesh.publish(queue.topic, "x").resent


def resolve_to(monkeypatch, *addresses):
    resolve = socket.getaddrinfo
    found = [resolve(*address.split(":"), type=socket.SOCK_STREAM)[0] for address in addresses]
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda *args: found if args[0] == "mq.internal" else resolve(*args)
    )


def test_a_hand_made_ca_is_trusted_in_pem_and_der_but_only_for_the_name(tmp_path, monkeypatch):
    (tmp_path / "names").write_text("subjectAltName=DNS:mq.internal")
    for words in (
        "req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout ca.key -out ca.pem",
        "req -newkey rsa:2048 -nodes -subj /CN=mq -keyout tls.key -out tls.csr",
        "x509 -req -in tls.csr -CA ca.pem -CAkey ca.key -CAcreateserial -extfile names -out tls.pem",
        "x509 -in ca.pem -outform der -out ca.der",
    ):
        subprocess.run(["openssl", *words.split()], cwd=tmp_path, check=True, capture_output=True)
    with start_node(tmp_path, f"--tls-cert={tmp_path}/tls.pem", f"--tls-key={tmp_path}/tls.key") as node:
        resolve_to(monkeypatch, node.addresses["https"])
        for file in "ca.pem", "ca.der":
            with Client("mq.internal", ca_file=tmp_path / file, timeout=600) as mesh:
                mesh.publish("t", "x")
        with pytest.raises(RequestError, match="not trusted"):
            Client(node.addresses["https"], ca_file=tmp_path / "ca.pem", timeout=600).publish("t", "x")


def test_the_success_of_another_server_is_no_publish(proxied, proxy):
    proxy.faults["/pub"] = lambda exchange: exchange.respond(200, b"<html>Welcome</html>")
    with pytest.raises(RequestError, match="does not serve /pub"):
        proxied.publish("t", "x")


@pytest.mark.parametrize("status", [404, 408, 429])
@pytest.mark.parametrize("body", [b"", b'{"message": "Please try again"}'])
def test_a_refusal_of_a_proxy_is_retried(proxy, queue, status, body):
    proxy.faults["/pub"] = lambda exchange: exchange.respond(status, body)
    with Client(proxy.address, timeout=600, retry_for=600) as mesh:
        assert mesh.publish(queue.topic, "x").resent == (status == 408)
    queue.await_count("message", 1)


@pytest.mark.parametrize(("status", "code"), [(404, "NOT_FOUND"), (429, "QUEUE_FULL")])
def test_a_refusal_of_a_node_is_final(proxied, proxy, status, code):
    proxy.faults["/pub"] = lambda exchange: exchange.respond(status, f'{{"message": "{code}: why"}}'.encode())
    with pytest.raises(RequestError) as raised:
        proxied.publish("t", "x")
    assert raised.value.code == code


@pytest.mark.parametrize(
    ("keep_alive", "idle", "connections"),
    [("timeout=20", 10, 1), ("max=100, Timeout=20", 19.5, 2), ("timeout=600", 51, 2), ("max=5", 40, 1)],
)
def test_a_connection_is_left_before_a_proxy_would_close_it(
    proxied, proxy, queue, monkeypatch, keep_alive, idle, connections
):
    proxy.headers["Keep-Alive"], now = keep_alive, time.monotonic()
    monkeypatch.setattr(_connection, "monotonic", lambda: now)
    proxied.publish(queue.topic, "x")
    now += idle
    proxied.publish(queue.topic, "x")
    assert len({exchange.client_address for exchange in proxy.seen}) == connections


@pytest.mark.parametrize(
    "nodes", ["mq.test", "192.0.2.1:4151", "[2001:db8::1]", "127.0.0.1.test", "https://mq.test,mq.test"]
)
def test_a_token_is_refused_for_a_bare_address_of_another_host(nodes, monkeypatch):
    Client(nodes)
    monkeypatch.setenv("NSQMESH_TOKEN", "secret")
    with pytest.raises(ValueError, match=r"token unencrypted.* or http://\S+:4151 to allow") as raised:
        Client(nodes)
    assert "secret" not in str(raised.value)
    Client(nodes, token="")
    Client(nodes, tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))


def test_a_token_may_go_unencrypted_to_loopback_or_by_name():
    Client("localhost,LOCALHOST:1,127.0.0.2,[::1]:4151,0.0.0.0,http://mq.test:4151", token="secret")


@pytest.mark.parametrize(
    "options",
    [
        {"nodes": []},
        {"nodes": "tcp://mq1"},
        {"nodes": "mq1:port"},
        {"nodes": "mq1..example"},
        {"nodes": "mq1\r\nX: y"},
        {"nodes": "https://anna:secret@mq1"},
        {"token": "secret\r\nX: y"},
        {"ca_file": __file__},
        {"ca_file": os.devnull},
        {"timeout": 0},
    ],
)
def test_invalid_options_are_refused_without_showing_secrets(options):
    with pytest.raises(ValueError) as raised:
        Client(**options)
    assert "secret" not in str(raised.value)
