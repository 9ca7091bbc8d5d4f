"""A cluster of processes for the length of a run."""

import re
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def temporary_cluster(binary: Path, flags: Sequence[str] = ()) -> Iterator[str]:
    """Starts one scheduler and two executors on free ports, and yields the Flight SQL address."""
    with tempfile.TemporaryDirectory(prefix="ancho-generator-") as directory:
        place = ["--data-dir", directory]
        try:
            command = [str(binary), "up", "--schedulers", "1", "--executors", "2", *place, *flags]
            started = subprocess.run(command, capture_output=True, text=True, check=False)
            address = re.search(r"grpc://\S+", started.stdout)
            if started.returncode != 0 or address is None:
                raise ChildProcessError(f"{binary} did not start a cluster: {started.stderr}")
            yield address.group()
        finally:
            subprocess.run([str(binary), "down", *place], capture_output=True, check=False)
