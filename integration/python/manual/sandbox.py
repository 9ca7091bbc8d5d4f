"""A temporary directory and a range of ports that stand in for those that the manual names."""

import os
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from . import REPOSITORY
from .broker import Broker
from .pages import Example, ManualError

_MANUAL_DIRECTORY = "/tmp/ancho"
_MANUAL_PORT = 50051
_PORTS = 20
# Below the ports that `ancho up` picks, and below the ephemeral ones.
_FREE_PORTS = range(12_000, 20_000 - _PORTS, _PORTS)
_TIMEOUT_SECONDS = 120

_INTERPRETERS = {
    "sh": ["bash", "-euo", "pipefail", "-c"],
    "sql": ["bash", "-c", 'exec ancho sql --command="$0"'],
    "python": [sys.executable, "-B", "-c"],
}


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def _free_base_port() -> int:
    for base in random.sample(_FREE_PORTS, len(_FREE_PORTS)):
        if all(_is_free(base + offset) for offset in range(_PORTS)):
            return base
    raise ManualError(f"found no {_PORTS} consecutive free ports")


def _move_ports(text: str, source: int, target: int) -> str:
    def moved(port: re.Match[str]) -> str:
        offset = int(port.group()) - source
        return str(target + offset) if 0 <= offset < _PORTS else port.group()

    return re.sub(r"(?:(?<=127\.0\.0\.1:)|(?<=-port ))\d+", moved, text)


@dataclass(frozen=True)
class Sandbox:
    """Runs examples with the manual's directory and ports replaced by its own."""

    root: Path
    base_port: int
    broker: Broker

    @property
    def directory(self) -> Path:
        """What stands for the manual's directory."""
        return self.root / "data"

    def localize(self, text: str) -> str:
        """Replaces the manual's directory and ports."""
        return _move_ports(text, _MANUAL_PORT, self.base_port).replace(_MANUAL_DIRECTORY, str(self.directory))

    def run(self, example: Example) -> subprocess.CompletedProcess[str]:
        """Runs an example. Its output names the manual's directory and ports."""
        command = [*_INTERPRETERS[example.language], self.broker.localize(self.localize(example.code))]
        if example.language == "python" and "confluent_kafka" in example.code:
            command[0] = str(self.broker.python)
        # Nothing else is inherited: no proxy, no cloud credentials, no ANCHO_* settings.
        environment = {
            "PATH": f"{self.root / 'bin'}{os.pathsep}{os.environ.get('PATH', os.defpath)}",
            "HOME": str(self.root),
            "LC_ALL": "C.UTF-8",
            "ANCHO_URL": f"grpc://127.0.0.1:{self.base_port}",
        }
        with subprocess.Popen(
            command,
            cwd=self.root / "checkout",
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            encoding="utf-8",
            start_new_session=True,
        ) as process:
            try:
                out, err = process.communicate(timeout=_TIMEOUT_SECONDS)
            except subprocess.TimeoutExpired:
                raise ManualError(f"the example did not end within {_TIMEOUT_SECONDS} s") from None
            finally:
                if process.returncode is None:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
        return subprocess.CompletedProcess(command, process.returncode, self._restore(out), self._restore(err))

    def _restore(self, text: str) -> str:
        text = self.broker.restore(text).replace(str(self.directory), _MANUAL_DIRECTORY)
        return _move_ports(text, self.base_port, _MANUAL_PORT)


@contextmanager
def sandbox(binary: Path, base_port: int | None, kafka_python: Path) -> Iterator[Sandbox]:
    """Yields a sandbox whose working directory has `examples/`. Stops every cluster in it at the end."""
    with tempfile.TemporaryDirectory(prefix="ancho-manual-") as name, closing(Broker(kafka_python)) as broker:
        box = Sandbox(Path(name).resolve(), base_port or _free_base_port(), broker)
        (box.root / "bin").mkdir()
        (box.root / "bin" / "ancho").symlink_to(binary)
        examples = box.root / "checkout" / "examples"
        examples.mkdir(parents=True)
        for path in (REPOSITORY / "examples").iterdir():
            (examples / path.name).write_text(box.localize(path.read_text(encoding="utf-8")), encoding="utf-8")
        try:
            yield box
        finally:
            for cluster in box.directory.glob("*/cluster.json"):
                subprocess.run(
                    [binary, "down", "--kill", "--data-dir", cluster.parent], capture_output=True, check=False
                )
