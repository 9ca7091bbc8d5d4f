"""pgjdbc, from Debian's package. `Jdbc.java` prints its observations."""

import subprocess
import tempfile
from pathlib import Path

from . import Observations, recipe


def observe(url: str) -> Observations:
    source = Path(__file__).with_name("Jdbc.java").read_text().replace("// The manual's recipe.", recipe("JDBC"))
    with tempfile.TemporaryDirectory() as directory:
        program = Path(directory, "Jdbc.java")
        program.write_text(source)
        java = ["java", "-XX:TieredStopAtLevel=1", "-cp", "/usr/share/java/postgresql.jar", str(program), url]
        result = subprocess.run(java, stdout=subprocess.PIPE, text=True, check=False)
    yield from (("line", line) for line in result.stdout.splitlines())
    result.check_returncode()
