"""Apache Kafka and Kafka Connect with Debezium, from Maven. All that they listen on and advertise is loopback."""

import socket
import struct
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from apache_kafka import HOST, TIMEOUT, Broker
from confluent_kafka.cimpl import NewPartitions, NewTopic

from . import identity
from .gateway import frame, read_frame
from .numbered import Numbered
from .sasl import PASSWORD, USER

SMALL_JAVA = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
LISTENERS = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL", "CONTROLLER"]
ALTER_CLIENT_QUOTAS = 49
COMPACTED = {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": "0.01",
    "segment.ms": "2000",
    "segment.index.bytes": "65536",
}


class RealCluster(Broker):
    """A broker with all of `LISTENERS`. Those with SASL take SCRAM-SHA-512."""

    def __init__(self, directory: Path, ports: list[int]) -> None:
        user = f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]"
        listeners = dict(zip(LISTENERS, ports, strict=True))
        super().__init__(directory, listeners, broker_settings(directory), SMALL_JAVA, ["-S", user])
        self.check_loopback(set(ports))

    def check_loopback(self, ports: set[int]) -> None:
        """Fails unless the broker listens on just these ports of the loopback address, and advertises that."""
        process, sockets = Path(f"/proc/{self.process.pid}"), set()
        for descriptor in (process / "fd").iterdir():
            with suppress(FileNotFoundError):
                sockets.add(str(descriptor.readlink()))
        rows = [line.split() for table in process.glob("net/tcp*") for line in table.read_text().splitlines()[1:]]
        bound = {row[1] for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets}
        advertised = {broker.host for broker in self.admin.list_topics(timeout=TIMEOUT).brokers.values()}
        if not bound or not bound <= {f"0100007F:{port:04X}" for port in ports} or not advertised <= {HOST}:
            raise RuntimeError(f"the broker listens on {bound} and advertises {advertised}")

    def restart(self) -> None:
        """Kills the broker, and starts it again."""
        self.process.kill()
        self.process.wait(TIMEOUT)
        # It cannot register again before its former session has expired.
        with Path(self.settings).open("a") as settings:
            settings.write("broker.session.timeout.ms=6000\nbroker.heartbeat.interval.ms=500\n")
        self.start()

    def start_numbered(self, topic: str, partitions: int, schemas: dict[str, Any]) -> None:
        """Creates a compacted topic and starts its producer. It returns once compaction has removed messages."""
        self.admin.create_topics([NewTopic(topic, partitions, 1, config=COMPACTED)])[topic].result()
        self.numbered = Numbered(self.address, topic, partitions, schemas)
        self.numbered.wait_for_compaction()

    def add_partition(self) -> None:
        """Adds one to the numbered topic."""
        topic, count = self.numbered.topic, self.numbered.partitions + 1
        self.admin.create_partitions([NewPartitions(topic, count)], request_timeout=TIMEOUT)[topic].result()
        while len(self.admin.list_topics(topic, TIMEOUT).topics[topic].partitions) < count:
            time.sleep(0.1)
        self.numbered.partitions = count

    def advance_numbered(self) -> int:
        return self.numbered.advance()

    def finish_numbered(self) -> str:
        return self.numbered.finish()

    def limit_fetches(self, bytes_per_second: int) -> None:
        """Sets a quota for Ancho's client ID, for which librdkafka has no call."""
        entity = struct.pack(">i", 1) + string(b"client-id") + string(b"ancho")
        change = struct.pack(">i", 1) + string(b"consumer_byte_rate") + struct.pack(">d?", bytes_per_second, False)
        header = struct.pack(">hhi", ALTER_CLIENT_QUOTAS, 0, 0) + string(b"tests")
        with socket.create_connection((HOST, self.port), TIMEOUT) as broker, broker.makefile("rb") as replies:
            broker.sendall(frame(header + struct.pack(">i", 1) + entity + change + b"\0"))
            (error,) = struct.unpack_from(">12xh", read_frame(replies))
        if error:
            raise RuntimeError(f"the broker refused the quota with error {error}")

    def start_connect(self, connectors: list[dict[str, str]]) -> None:
        """Starts a worker with these connectors, and does not wait for it."""
        worker = {
            "bootstrap.servers": self.address,
            "listeners": f"http://{HOST}:0",
            "rest.advertised.host.name": HOST,
            "key.converter": "org.apache.kafka.connect.json.JsonConverter",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            "offset.storage.file.filename": str(self.directory / "offsets"),
            "plugin.discovery": "service_load",
        }
        files = [self.write(f"connector-{connector['name']}", connector) for connector in connectors]
        self.java("org.apache.kafka.connect.cli.ConnectStandalone", self.write("worker", worker), *files)


def broker_settings(directory: Path) -> dict[str, str]:
    """Also writes the broker's certificate, `broker.pem`."""
    certificate, keystore = directory / "broker.pem", directory / "keystore.pem"
    identity.tls(certificate)
    keystore.write_text(certificate.with_suffix(".key").read_text() + certificate.read_text())
    login = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    return {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(keystore),
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": login,
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": login,
        "num.network.threads": "1",
        "num.io.threads": "2",
        "log.cleaner.backoff.ms": "500",
    }


def string(text: bytes) -> bytes:
    return struct.pack(">h", len(text)) + text
