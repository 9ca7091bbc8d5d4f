"""Reads and writes the corpus's subset of the sqllogictest format. Text that is not a result is kept as written."""

import re
from dataclasses import dataclass, field
from pathlib import Path

ENGINES = ("ancho", "duckdb", "postgres")
DIRECTIVE = re.compile(r"# (oracle|duckdb|postgres|repeat|columns):(.*)")
CREATE_TABLE = re.compile(
    r'\s*CREATE\s+(?:OR\s+REPLACE\s+)?TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?(\w+|"[^"]+")', re.IGNORECASE
)
RENAME_TABLE = re.compile(r'\s*ALTER\s+TABLE\s+\S+\s+RENAME\s+TO\s+(\w+|"[^"]+")', re.IGNORECASE)


class FormatError(Exception):
    """A file breaks the format."""


@dataclass
class Record:
    """A statement or a query, with the lines that precede it."""

    place: str
    preamble: list[str]
    sql: str = ""
    name: str = ""
    is_query: bool = False
    error: str | None = None
    count: int | None = None
    types: str = "?"
    ordered: bool = True
    rows: list[list[str]] = field(default_factory=list)
    engines: set[str] = field(default_factory=lambda: set(ENGINES))
    oracle: str = "duckdb"
    equivalents: dict[str, str] = field(default_factory=dict)
    repeat: int = 1
    columns: str | None = None

    def describe(self, problem: str) -> str:
        """A problem of this record, for the terminal."""
        return f"{self.place} {self.name}\n    " + f"{self.sql}\n{problem}".replace("\n", "\n    ")

    def pin_columns(self, columns: str) -> None:
        """Sets the `# columns:` line."""
        self.columns = columns
        self.preamble = [line for line in self.preamble if not line.startswith("# columns:")]
        self.preamble.append(f"# columns: {columns}")

    def lines(self) -> list[str]:
        """The record as it is written in a file."""
        kind = "query" if self.is_query else "statement"
        if self.error is not None:
            return [*self.preamble, f"{kind} error {self.error}".rstrip(), self.sql]
        if not self.is_query:
            return [*self.preamble, "statement ok" if self.count is None else f"statement count {self.count}", self.sql]
        header = f"query {self.types} {'nosort' if self.ordered else 'rowsort'}"
        return [*self.preamble, header, self.sql, "----", *("\t".join(row) for row in self.rows)]


@dataclass
class Script:
    """A file: records, and blocks of comments between them."""

    blocks: list[Record | list[str]]

    @property
    def records(self) -> list[Record]:
        """The statements and queries, in order."""
        return [block for block in self.blocks if isinstance(block, Record)]

    def tables(self) -> list[str]:
        """The tables that the file creates on Ancho."""
        statements = (record.sql for record in self.records if "ancho" in record.engines)
        matches = (CREATE_TABLE.match(sql) or RENAME_TABLE.match(sql) for sql in statements)
        return list(dict.fromkeys(match[1] for match in matches if match))

    def text(self) -> str:
        """The content of the file."""
        return "\n\n".join("\n".join(b.lines() if isinstance(b, Record) else b) for b in self.blocks) + "\n"


def read(path: Path) -> Script:
    """Parses a file."""
    return parse(path.name, path.read_text(encoding="utf-8"))


def parse(name: str, text: str) -> Script:
    """Parses the content of a file."""
    blocks: list[Record | list[str]] = []
    lines: list[str] = []
    for number, line in enumerate([*text.split("\n"), ""], start=1):
        if line:
            lines.append(line)
        elif lines:
            place = f"{name}:{number - len(lines)}"
            try:
                blocks.append(_block(place, lines))
            except ValueError as error:
                raise FormatError(f"{place}: {error}") from error
            lines = []
    return Script(blocks)


def _block(place: str, lines: list[str]) -> Record | list[str]:
    start = next((i for i, line in enumerate(lines) if re.match(r"(statement|query)\b", line)), None)
    if start is None:
        if any(not line.startswith("#") or DIRECTIVE.match(line) for line in lines):
            raise ValueError("expected `statement` or `query` before the next empty line")
        return lines
    record = Record(place, lines[:start])
    for line in record.preamble:
        _preamble_line(record, line)
    _header(record, lines[start].split())
    body = lines[start + 1 :]
    if "----" in body:
        if not record.is_query or record.error is not None:
            raise ValueError("only a query that succeeds has `----`")
        end = body.index("----")
        body, record.rows = body[:end], [row.split("\t") for row in body[end + 1 :]]
    record.sql = "\n".join(body)
    if not record.sql:
        raise ValueError("the record has no SQL")
    if record.is_query and record.oracle != "none" and not {"ancho", record.oracle} <= record.engines:
        raise ValueError("a query runs on Ancho and on its oracle; otherwise write `# oracle: none (reason)`")
    if record.repeat != 1 and not record.is_query:
        raise ValueError("only a query can be repeated")
    return record


def _preamble_line(record: Record, line: str) -> None:
    if directive := DIRECTIVE.match(line):
        _directive(record, directive[1], directive[2].strip())
        return
    match line.split():
        case _ if line.startswith("#"):
            pass
        case ["subtest", name]:
            record.name = name
        case ["onlyif", engine] if engine in ENGINES:
            record.engines &= {engine}
        case ["skipif", engine] if engine in ENGINES:
            record.engines -= {engine}
        case _:
            raise ValueError(f"not supported in the corpus: {line}")


def _directive(record: Record, key: str, value: str) -> None:
    if key == "oracle":
        choice = re.fullmatch(r"(postgres|none) \(.+\)", value)
        if not choice:
            raise ValueError("expected `# oracle: postgres (reason)` or `# oracle: none (reason)`")
        record.oracle = choice[1]
    elif key == "repeat":
        record.repeat = int(value)
        if record.repeat < 1:
            raise ValueError("`# repeat:` must be at least 1")
    elif key == "columns":
        record.columns = value
    else:
        record.equivalents[key] = f"{record.equivalents.get(key, '')}\n{value}".lstrip()


def _header(record: Record, words: list[str]) -> None:
    record.is_query = words[0] == "query"
    match words:
        case [_, "error", *pattern]:
            record.error = " ".join(pattern)
        case ["statement", "ok"]:
            pass
        case ["statement", "count", count]:
            record.count = 0 if count == "?" else int(count)
        case ["query", types, ("rowsort" | "nosort") as order]:
            record.types, record.ordered = types, order == "nosort"
        case _:
            raise ValueError(f"not supported in the corpus (see README.md): {' '.join(words)}")
