"""Apache Kafka and Kafka Connect with Debezium, from Maven. All that they listen on and advertise is loopback."""

import socket
import struct
from pathlib import Path

from apache_kafka import HOST, TIMEOUT, Broker

from . import identity
from .gateway import frame, read_frame
from .sasl import PASSWORD, USER

SMALL_JAVA = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
LISTENERS = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL", "CONTROLLER"]
ALTER_CLIENT_QUOTAS = 49


class RealCluster(Broker):
    """A broker with all of `LISTENERS`. Those with SASL take SCRAM-SHA-512."""

    def __init__(self, directory: Path, ports: list[int]) -> None:
        user = f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]"
        listeners = dict(zip(LISTENERS, ports, strict=True))
        super().__init__(directory, listeners, broker_settings(directory), SMALL_JAVA, ["-S", user])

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
    }


def string(text: bytes) -> bytes:
    return struct.pack(">h", len(text)) + text
