"""Real PostgreSQL clients, run unchanged against Ancho and PostgreSQL.

Each module has `observe(url)`, which uses one client and yields `(label, value)`. Both servers must give equal values.
"""

import re
from collections.abc import Iterator
from pathlib import Path

Observations = Iterator[tuple[str, object]]

MANUAL = Path(__file__).parents[3] / "docs/postgresql.md"


def recipe(heading: str, index: int = 0) -> str:
    """A code block below a heading of the manual."""
    section = MANUAL.read_text().split(f"# {heading}\n", 1)[1]
    blocks: list[str] = re.findall(r"^```[^\n]+\n(.*?)^```$", section, re.DOTALL | re.MULTILINE)
    return blocks[index]
