"""Writes the generated pages of the manual, or checks that they are current."""

import difflib
from collections.abc import Mapping

from . import REPOSITORY


def update(pages: Mapping[str, str | None], command: str, check: bool) -> bool:
    """Gives each path its text, or removes it for `None`. With `check`, only tells whether all are current."""
    current = True
    for name, wanted in pages.items():
        path = REPOSITORY / name
        found = path.read_text(encoding="utf-8") if path.exists() else None
        if found == wanted:
            continue
        if check:
            lines = difflib.unified_diff((found or "").splitlines(), (wanted or "").splitlines(), n=0, lineterm="")
            print(*lines, f"{name} is stale; in integration/python, run: python3 -m manual {command}", sep="\n")
            current = False
        elif wanted is None:
            path.unlink()
        else:
            path.write_text(wanted, encoding="utf-8")
    return current
