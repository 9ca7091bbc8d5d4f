"""Usage: python -m kafka_broker [CERTIFICATE]. With that path to write to, clients need TLS and SASL.
With `--real DIRECTORY PORT...`, the broker is Apache Kafka, with a port for each of `real.LISTENERS`.

It prints its address. Then it answers each line of JSON on its input with a line, and ends when the input does.
"""

import itertools
import json
import ssl
import sys
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from . import avro, identity, sasl
from .gateway import Gateway
from .mock import MockCluster
from .real import RealCluster

TIMEOUT = 30


def produce(
    settings: dict[str, Any], messages: list[dict[str, Any]], in_transaction: bool = False
) -> tuple[Producer, set[tuple[int, int]]]:
    """Sends messages in their order, and tells their places. Each character of a key or a value is one byte."""
    reports: list[Any] = []
    producer = Producer({**settings, "transactional.id": "test"} if in_transaction else settings)
    if in_transaction:
        producer.init_transactions(TIMEOUT)
        producer.begin_transaction()
    for topic in {message["topic"] for message in messages}:
        producer.list_topics(topic, TIMEOUT)
    for message in messages:
        data = {part: message[part].encode("latin-1") for part in ("key", "value") if message[part]}
        producer.produce(**(message | data), on_delivery=lambda *report: reports.append(report))
    if producer.flush(TIMEOUT) or any(error is not None for error, _ in reports):
        raise RuntimeError(f"not all messages were delivered: {reports}")
    return producer, {(sent.partition(), sent.offset()) for _, sent in reports}


def serve_real(directory: str, *ports: str) -> None:
    cluster = RealCluster(Path(directory), [int(port) for port in ports])
    print(cluster.address, flush=True)
    for line in sys.stdin:
        arguments, reply = json.loads(line), None
        match arguments.pop("command"):
            case "produce":
                produce({"bootstrap.servers": cluster.address, "log_level": 2}, **arguments)
            case command:
                reply = getattr(cluster, command)(**arguments)
        print(reply, flush=True)


def serve_mock() -> None:
    cluster = MockCluster()
    tls = identity.tls(Path(sys.argv[1])) if len(sys.argv) > 1 else None
    gateway = Gateway(cluster.port, tls)
    cluster.advertise(gateway.port)
    settings: dict[str, Any] = {"log_level": 2}
    if tls:
        settings |= {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": sys.argv[1],
            "sasl.mechanism": "PLAIN",
            "sasl.username": sasl.USER,
            "sasl.password": sasl.PASSWORD,
        }
    settings["bootstrap.servers"] = f"127.0.0.1:{gateway.port}"
    print(settings["bootstrap.servers"], flush=True)
    codecs = itertools.cycle(["zstd", "lz4", "zstd", "gzip", "zstd", "snappy"])
    transactions = gateway.transactions
    for line in sys.stdin:
        arguments, reply = json.loads(line), None
        match arguments.pop("command"):
            case "produce":
                produce({**settings, "compression.type": next(codecs)}, **arguments)
            case "begin":
                producer, transactions.open = produce(settings, arguments["messages"], in_transaction=True)
            case "commit":
                producer.commit_transaction(TIMEOUT)
                transactions.open = set()
            case "abort":
                producer.abort_transaction(TIMEOUT)
                transactions.aborted, transactions.open = transactions.aborted | transactions.open, set()
            case "avro":
                encoded = avro.encode(arguments["schema"], avro.from_json(arguments["value"]), arguments["id"])
                reply = json.dumps(encoded.decode("latin-1"))
            case "count":
                reply = str(gateway.counts[arguments["name"]])
            case "limit_sessions":
                gateway.session_ms = arguments["ms"]
            case "offload":
                gateway.segments.remote_read_ms = arguments["ms"]
            case "remove_tail":
                gateway.segments.removed_from = arguments["from"]
            case "serve_tokens" if tls:
                reply = identity.serve_tokens(tls)
            case "require_certificates" if tls:
                tls.verify_mode = ssl.CERT_REQUIRED
            case command:
                getattr(cluster, command)(**arguments)
        print(reply, flush=True)


if sys.argv[1:2] == ["--real"]:
    serve_real(*sys.argv[2:])
else:
    serve_mock()
