"""Links between the Markdown pages lead somewhere, as do the pages that code names."""

import os
import re
import unittest
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from . import REPOSITORY


def _files(*suffixes: str) -> Iterator[Path]:
    for directory, below, names in os.walk(REPOSITORY):
        below[:] = [name for name in below if name not in ("target", "node_modules") and not name.startswith(".")]
        yield from (Path(directory, name) for name in names if name.endswith(suffixes))


@cache
def _prose(page: Path) -> str:
    return re.sub(r"^```.*?^```", "", page.read_text(encoding="utf-8"), flags=re.MULTILINE | re.DOTALL)


def _anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)", _prose(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


class LinksTest(unittest.TestCase):
    def test_links_lead_to_a_file_and_heading(self) -> None:
        broken = []
        for page in _files(".md"):
            for path, anchor in re.findall(r"\]\(([^):#\s]*)#?([^):\s]*)\)", re.sub(r"`.*?`", "", _prose(page))):
                target = page.parent / path if path else page
                if not target.exists() or (anchor and anchor not in _anchors(target)):
                    broken.append(f"{page}: {path}#{anchor}")
        self.assertFalse(broken, "\n".join(broken))

    def test_pages_that_code_names_exist(self) -> None:
        for source in _files(".rs", ".py", ".slt", ".toml", ".yml", ".yaml"):
            for name in re.findall(r"docs/[\w/-]+\.md", source.read_text(encoding="utf-8")):
                self.assertTrue((REPOSITORY / name).is_file(), f"{source}: {name}")
