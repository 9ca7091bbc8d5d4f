"""Reads the entries of the function reference. README.md describes their format."""

import re
import tomllib
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ..pages import ManualError

DATA = Path(__file__).parent / "data"
DIALECTS = ("ancho", "postgresql")
_UNLISTED = "unlisted.toml"


@dataclass(frozen=True)
class Function:
    """An entry. Results have one line for each row."""

    name: str
    signatures: list[str]
    meaning: str
    # An expression for the category's query, or a whole query.
    example: str
    result: str
    aliases: list[str] = field(default_factory=list)
    # What differs in the dialect `postgresql`.
    postgresql: str = ""
    postgresql_result: str | None = None
    # Whether that dialect refuses the example.
    ancho_only: bool = False

    @property
    def names(self) -> list[str]:
        """Its name and aliases."""
        return [self.name, *self.aliases]

    @property
    def is_query(self) -> bool:
        """Whether the example is a whole query."""
        return self.example.startswith("SELECT ")

    def example_of(self, name: str) -> str:
        """The example, calling the function by this one of its names."""
        example, calls = re.subn(rf"\b{self.name}\b", name, self.example)
        if not calls:
            raise ManualError(f"the example of {self.name} does not call it")
        return example

    def result_in(self, dialect: str) -> str | None:
        """The example's result, or None if the dialect refuses it."""
        if dialect == "ancho":
            return self.result
        if self.ancho_only:
            return None
        return self.result if self.postgresql_result is None else self.postgresql_result


@dataclass(frozen=True)
class Category:
    """A data file, and the page of the same name."""

    name: str
    title: str
    introduction: str
    functions: list[Function]
    # Statements that run once, before the examples.
    setup: str = ""
    # A `WITH` clause before each example.
    rows: str = ""
    # The query around examples that are expressions.
    query: str = "SELECT {}"


@dataclass(frozen=True)
class Unlisted:
    """Registered functions without an entry. `*` in a name matches any text."""

    names: list[str]
    reason: str


def _read(path: Path) -> dict[str, Any]:
    try:
        return tomllib.loads(path.read_text(encoding="utf-8"))
    except tomllib.TOMLDecodeError as failure:
        raise ManualError(f"{path}: {failure}") from None


def _category(path: Path) -> Category:
    tables = _read(path)
    try:
        page = tables.pop("page")
        functions = [Function(name, **keys) for name, keys in sorted(tables.items())]
        return Category(path.stem, functions=functions, **page)
    except (KeyError, TypeError) as failure:
        raise ManualError(f"{path}: a missing or unknown key: {failure}") from None


def categories() -> list[Category]:
    """All categories, by title."""
    found = [_category(path) for path in DATA.glob("*.toml") if path.name != _UNLISTED]
    for category in found:
        counts = Counter(name for function in category.functions for name in function.names)
        if repeated := [name for name, count in counts.items() if count > 1]:
            raise ManualError(f"{category.name}.toml has several entries for {', '.join(repeated)}")
    return sorted(found, key=lambda category: category.title)


def unlisted() -> list[Unlisted]:
    """The functions that are left out on purpose."""
    return [Unlisted(**keys) for keys in _read(DATA / _UNLISTED)["unlisted"]]
