"""clients/conformance tests the renewal of credentials against real brokers."""

import os
from pathlib import Path

import pytest
from broker import Broker, status

import kelda
from kelda import errors
from kelda._net.credentials import Credentials


async def test_a_change_is_repeated_when_a_node_cannot_authenticate(
    broker: Broker, client: kelda.Client
) -> None:
    broker.failures.append(status(errors.AuthUnavailableError))
    await client.admin.delete_topic("t")
    assert not broker.failures


async def test_a_node_that_cannot_authenticate_is_passed_over(client: kelda.Client) -> None:
    node = await client._transport.nodes.pick(0)
    node.is_ready = True
    node.blame(errors.AuthUnavailableError("stale"))
    assert not node.is_ready


def test_malformed_files_of_tls_are_refused_at_once(tmp_path: Path) -> None:
    (file := tmp_path / "wrong.pem").write_text("hush")
    for tls in kelda.Tls(ca_file=file), kelda.Tls(cert_file=file, key_file=file):
        with pytest.raises(errors.InvalidArgumentError, match=r"wrong\.pem") as caught:
            kelda.Client(tls=tls)
        assert "hush" not in str(caught.value)


def test_a_key_in_a_pipe_is_read_once(tmp_path: Path) -> None:
    (certificate := tmp_path / "app.crt").write_text("certificate")
    source, sink = os.pipe()
    os.write(sink, b"key")
    os.close(sink)
    with os.fdopen(source):
        credentials = Credentials(kelda.Tls(cert_file=certificate, key_file=f"/dev/fd/{source}"), None, None)
        channel = credentials.channel
        credentials.refresh(at_once=True)
    assert credentials.channel is channel
