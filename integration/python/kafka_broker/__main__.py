"""Usage: python -m kafka_broker [CERTIFICATE]. With that path to write to, clients need TLS and SASL.

It prints its address. Then it answers each line of JSON on its input with `ok`, and ends when the input does.
"""

import json
import sys
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from . import gateway, sasl
from .mock import MockCluster

TIMEOUT = 30


def produce(settings: dict[str, Any], messages: list[dict[str, Any]], abort: bool = False) -> None:
    """Sends messages in their order; with `abort`, in a Kafka transaction that is aborted."""
    errors: list[object] = []
    producer = Producer({**settings, "transactional.id": "aborted"} if abort else settings)
    if abort:
        producer.init_transactions(TIMEOUT)
        producer.begin_transaction()
    for topic in {message["topic"] for message in messages}:
        producer.list_topics(topic, TIMEOUT)
    for message in messages:
        producer.produce(**message, on_delivery=lambda error, _: errors.append(error))
    if producer.flush(TIMEOUT) or any(error is not None for error in errors):
        raise RuntimeError(f"not all messages were delivered: {errors}")
    if abort:
        producer.abort_transaction(TIMEOUT)


def main() -> None:
    cluster = MockCluster()
    port = cluster.port
    settings: dict[str, Any] = {"compression.type": "lz4", "log_level": 2}
    if len(sys.argv) > 1:
        port = gateway.start(cluster.port, Path(sys.argv[1]))
        cluster.advertise(port)
        settings |= {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": sys.argv[1],
            "sasl.mechanism": "PLAIN",
            "sasl.username": sasl.USER,
            "sasl.password": sasl.PASSWORD,
        }
    settings["bootstrap.servers"] = f"127.0.0.1:{port}"
    print(settings["bootstrap.servers"], flush=True)
    for line in sys.stdin:
        arguments = json.loads(line)
        command = arguments.pop("command")
        if command == "produce":
            produce(settings, **arguments)
        else:
            getattr(cluster, command)(**arguments)
        print("ok", flush=True)


main()
