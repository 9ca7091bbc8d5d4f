"""TLS and SASL in front of the mock cluster, which has neither."""

import contextlib
import socket
import ssl
import struct
import subprocess
import threading
from io import BufferedIOBase
from pathlib import Path

from .sasl import MECHANISMS, Exchange

SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 17, 18, 36
SASL_AUTHENTICATION_FAILED = 58


def start(broker_port: int, certificate: Path) -> int:
    """Writes a self-signed certificate for 127.0.0.1, and returns the port that serves it."""
    key = certificate.with_suffix(".key")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=broker"
    extensions = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    files = ["-keyout", str(key), "-out", str(certificate)]
    subprocess.run([*request.split(), *extensions, *files], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            threading.Thread(target=serve, args=(context, listener.accept()[0], broker_port), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return int(listener.getsockname()[1])


def serve(context: ssl.SSLContext, connection: socket.socket, broker_port: int) -> None:
    with (
        contextlib.suppress(OSError),
        context.wrap_socket(connection, server_side=True) as client,
        socket.create_connection(("127.0.0.1", broker_port)) as broker,
        client.makefile("rb") as requests,
        broker.makefile("rb") as replies,
    ):
        exchange = Exchange(b"PLAIN")
        while request := read_frame(requests):
            (api,), correlation = struct.unpack_from(">h", request), request[4:8]
            if api == SASL_HANDSHAKE:
                exchange = Exchange(body(request)[2:])
                names = b"".join(struct.pack(">h", len(name)) + name for name in MECHANISMS)
                reply = correlation + struct.pack(">hi", 0, len(MECHANISMS)) + names
            elif api == SASL_AUTHENTICATE:
                answer = exchange.answer(body(request)[4:])
                error = SASL_AUTHENTICATION_FAILED if answer is None else 0
                reply = correlation + struct.pack(">hh", error, -1) + frame(answer or b"")
            elif exchange.authenticated or api == API_VERSIONS:
                broker.sendall(frame(request))
                reply = with_sasl(read_frame(replies)) if api == API_VERSIONS else read_frame(replies)
            else:
                return
            client.sendall(frame(reply))


def body(request: bytes) -> bytes:
    """What follows the client's ID."""
    return request[10 + int.from_bytes(request[8:10], "big") :]


def with_sasl(reply: bytes) -> bytes:
    """Adds the SASL requests to the broker's list of versions."""
    error, count = struct.unpack_from(">hi", reply, 4)
    if error:
        return reply
    return reply[:6] + struct.pack(">i6h", count + 2, SASL_HANDSHAKE, 0, 1, SASL_AUTHENTICATE, 0, 0) + reply[10:]


def read_frame(stream: BufferedIOBase) -> bytes:
    return stream.read(int.from_bytes(stream.read(4), "big"))


def frame(message: bytes) -> bytes:
    return len(message).to_bytes(4, "big") + message
