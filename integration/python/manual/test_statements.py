"""The index of statements, docs/sql.md, is complete."""

import re
import unittest

from . import REPOSITORY

_VERBS = REPOSITORY / "common/core/src/values/sql_text/verb.rs"
_INDEX = REPOSITORY / "docs/sql.md"
# Bulk ingestion is listed under a keyword, but cannot be written in SQL.
_NOT_SQL = ("INGEST", "")


def _keywords() -> list[str]:
    """The leading keywords of each row of `statements!`."""
    table = _VERBS.read_text(encoding="utf-8").partition("\nstatements! {\n")[2].partition("\n}\n")[0]
    return re.findall(r'^ +\w+,\s+\w+,\s+"([A-Z ]*)"', table, re.MULTILINE)


def _entries() -> list[tuple[str, str]]:
    """The text and the page of the link that begins each row of the index."""
    return re.findall(r"^\| \[(.*?)\]\(sql/([\w-]+\.md)", _INDEX.read_text(encoding="utf-8"), re.MULTILINE)


class StatementsTest(unittest.TestCase):
    def test_every_statement_is_in_the_index(self) -> None:
        keywords = _keywords()
        self.assertIn("SELECT", keywords, f"cannot read the table of {_VERBS}")
        names = [name for text, _ in _entries() for name in re.findall(r"`(.*?)`", text)]
        # As in `Verb::of`, the first row that matches counts, so `SHOW GRANTS` does not stand for `SHOW`.
        listed = {next((words for words in keywords if f"{name} ".startswith(f"{words} ")), "") for name in names}
        missing = [words for words in keywords if words not in listed and words not in _NOT_SQL]
        self.assertFalse(missing, "describe these in docs/sql/, and list them in docs/sql.md")

    def test_every_page_is_in_the_index(self) -> None:
        pages = {page.name for page in (REPOSITORY / "docs/sql").glob("*.md")}
        self.assertEqual(pages, {page for _, page in _entries()})
