"""The Kafka broker of the examples: the tests' mock, started when the first example names it."""

import subprocess
from pathlib import Path

from . import REPOSITORY
from .pages import ManualError

_MANUAL_ADDRESS = "127.0.0.1:9092"


class Broker:
    """`python` has the packages of `kafka_broker/requirements.txt`."""

    def __init__(self, python: Path) -> None:
        self.python = python
        self._process: subprocess.Popen[str] | None = None
        self._address = ""

    def localize(self, text: str) -> str:
        """Replaces the manual's address, so that no example reaches a broker of this machine."""
        if _MANUAL_ADDRESS in text and not self._address:
            self._start()
        return text.replace(_MANUAL_ADDRESS, self._address)

    def restore(self, text: str) -> str:
        """Undoes `localize`."""
        return text.replace(self._address, _MANUAL_ADDRESS) if self._address else text

    def close(self) -> None:
        """Stops the broker if it runs."""
        if self._process:
            self._process.kill()
            self._process.communicate()
            self._process, self._address = None, ""

    def _start(self) -> None:
        self._process = subprocess.Popen(
            [self.python, "-B", "-m", "kafka_broker"],
            cwd=REPOSITORY / "integration/python",
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            encoding="utf-8",
        )
        self._address = self._process.stdout.readline().strip() if self._process.stdout else ""
        if not self._address:
            self.close()
            raise ManualError(f"the Kafka broker did not start with {self.python}; see --kafka-python")
