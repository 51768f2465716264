import ssl

import pytest

from nsqmesh import Client, RequestError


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


def test_the_success_of_another_server_is_no_publish(proxied, proxy):
    proxy.faults["/pub"] = lambda exchange: exchange.respond(200, b"<html>Welcome</html>")
    with pytest.raises(RequestError, match="does not serve /pub"):
        proxied.publish("t", "x")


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
        {"timeout": 0},
    ],
)
def test_invalid_options_are_refused_without_showing_secrets(options):
    with pytest.raises(ValueError) as raised:
        Client(**options)
    assert "secret" not in str(raised.value)
