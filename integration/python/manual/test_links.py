"""Links between the Markdown pages lead somewhere, as do the pages that code names. Pages are listed and short."""

import os
import re
import unittest
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from . import REPOSITORY
from .pages import links, manual_pages, without_blocks
from .site import chapters

_MAX_PAGE_BYTES = 12_000


def _files(*suffixes: str) -> Iterator[Path]:
    for directory, below, names in os.walk(REPOSITORY):
        below[:] = [name for name in below if name not in ("target", "node_modules") and not name.startswith(".")]
        yield from (Path(directory, name) for name in names if name.endswith(suffixes))


@cache
def _anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)", without_blocks(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


class LinksTest(unittest.TestCase):
    def test_links_lead_to_a_file_and_heading(self) -> None:
        broken = []
        for page in _files(".md"):
            for path, anchor in links(page):
                target = page.parent / path if path else page
                if not target.exists() or (anchor and anchor not in _anchors(target)):
                    broken.append(f"{page}: {path}#{anchor}")
        self.assertFalse(broken, "\n".join(broken))

    def test_pages_that_code_names_exist(self) -> None:
        for source in _files(".rs", ".py", ".slt", ".toml", ".yml", ".yaml"):
            for name in re.findall(r"docs/[\w/-]+\.md", source.read_text(encoding="utf-8")):
                self.assertTrue((REPOSITORY / name).is_file(), f"{source}: {name}")


def _written_bytes(text: str) -> int:
    """The size of a page without what `make docs` generates: all of it, or the parts between markers."""
    if re.search(r"^<!-- Generated ", text, re.MULTILINE):
        return 0
    return len(re.sub(r"<!-- begin (\S+) -->.*?<!-- end \1 -->", "", text, flags=re.DOTALL).encode())


class PagesTest(unittest.TestCase):
    def test_the_summary_lists_every_page_once(self) -> None:
        self.assertCountEqual([name for name in chapters() if name.startswith("docs/")], manual_pages())

    def test_pages_are_short(self) -> None:
        sizes = {name: _written_bytes((REPOSITORY / name).read_text(encoding="utf-8")) for name in chapters()}
        large = {name: size for name, size in sizes.items() if size > _MAX_PAGE_BYTES}
        self.assertFalse(large, f"split these pages, which have over {_MAX_PAGE_BYTES} bytes")
