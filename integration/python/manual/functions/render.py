"""Writes the pages of the function reference."""

from collections import defaultdict
from itertools import groupby

from .. import REPOSITORY
from .entries import Category, Function, categories, unlisted

DIRECTORY = "docs/functions"
_GENERATED = "<!-- Generated from integration/python/manual/functions/data/ by `make docs`. Do not edit. -->"


def _block(sql: str) -> str:
    # These examples run in batches (check.py), not in a process each.
    return f"<!-- example: skip -->\n```sql\n{sql.strip()}\n```"


def _code(names: list[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _section(category: Category, function: Function) -> list[str]:
    query = function.example if function.is_query else category.query.format(function.example)
    lines = [f"{query};", *(f"-- {row}" for row in function.result.splitlines())]
    if function.postgresql_result is not None:
        lines += ["-- In the dialect postgresql:", *(f"-- {row}" for row in function.postgresql_result.splitlines())]
    text = [function.meaning]
    if function.aliases:
        text.append(f"{'Aliases' if len(function.aliases) > 1 else 'Alias'}: {_code(function.aliases)}.")
    if function.ancho_only and not function.postgresql:
        text.append("The dialect `postgresql` refuses it.")
    if function.postgresql:
        text.append(f"In the dialect `postgresql`, {function.postgresql}")
    signatures = "\\\n".join(f"`{signature}`" for signature in function.signatures)
    return [f"## {function.name}", signatures, " ".join(text), _block("\n".join(lines))]


def _category_page(category: Category) -> list[str]:
    parts = [f"# {category.title}", category.introduction.strip()]
    if category.setup:
        parts += ["The examples follow these statements:", _block(category.setup)]
    if category.rows:
        parts += ["To run an example, put this clause before it:", _block(category.rows)]
    parts.append("See also the [notation and common rules](../functions.md), and the [index of functions](index.md).")
    return parts + [part for function in category.functions for part in _section(category, function)]


def _index(all_categories: list[Category]) -> list[str]:
    links: dict[str, list[str]] = defaultdict(list)
    for category in all_categories:
        for function in category.functions:
            for name in function.names:
                alias = "" if name == function.name else f", as `{function.name}`"
                links[name].append(f"[{category.title}]({category.name}.md#{function.name}){alias}")
    parts = ["# Index of functions", "This page lists all [functions](../functions.md) and their aliases by name."]
    ordered = sorted(links, key=lambda name: name.lstrip("_"))
    for letter, names in groupby(ordered, key=lambda name: name.lstrip("_")[0]):
        parts += [f"## {letter.upper()}", "\n".join(f"* `{name}`: {'; '.join(links[name])}" for name in names)]
    rows = [f"| {_code(group.names)} | {group.reason} |" for group in unlisted()]
    return [
        *parts,
        "## Functions without an entry",
        "You may meet these names in plans and messages. Do not call them: they can change in any release.",
        "\n".join(["| names | reason |", "|---|---|", *rows]),
    ]


def pages() -> dict[str, str]:
    """The text of each page, by its file name."""
    all_categories = categories()
    parts = {category.name: _category_page(category) for category in all_categories}
    parts["index"] = _index(all_categories)
    return {f"{name}.md": "\n\n".join([_GENERATED, *page]) + "\n" for name, page in parts.items()}


def files() -> dict[str, str | None]:
    """The text of each page by its path, and `None` for each other page in their directory."""
    others = dict.fromkeys(path.name for path in (REPOSITORY / DIRECTORY).glob("*.md"))
    return {f"{DIRECTORY}/{name}": text for name, text in (others | pages()).items()}
