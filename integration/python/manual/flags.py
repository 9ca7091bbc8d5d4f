"""docs/flags.md and benchmarks/flags.md, from the `--help` of every command."""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from .pages import ManualError

_NOTE = "<!-- Generated from --help; do not edit. In integration/python, run: python3 -m manual flags --binary PATH -->"
_HEAD = f"""\
# Command-line reference

{_NOTE}

Every command and flag of `ancho`, except those of [`ancho bench`](../benchmarks/flags.md). The flags under the first
heading apply to all commands. [Configuration](configuration.md) explains the formats of sizes and durations.
"""
_BENCH_HEAD = f"""\
# Benchmark flags

{_NOTE}

[Benchmarks](README.md) describes what each command measures. The [global flags](../docs/flags.md#ancho) apply too.
"""
_CONNECTION = re.compile(r"\| `(--url|--data-dir|--tls-ca|-U, --user|--password-file|--token-file) ")
_BUILT_IN = ("-h, --help", "-V, --version")
# An argument's name is indented by at most 6 spaces, its description by 10.
_ARGUMENT = re.compile(r"^ {2,6}(\S.*)\n((?: {10}.*\n|\n)*)", re.MULTILINE)


@dataclass(frozen=True)
class Command:
    """What `--help` says of one command. Each argument is a row of a Markdown table."""

    about: str
    usage: str
    subcommands: list[str]
    arguments: list[str]


def _row(name: str, description: str) -> str:
    notes = dict(re.findall(r"^ *\[(env|default): (.*)\]$", description, re.MULTILINE))
    text = re.sub(r"^ *\[(env|default): .*\]$", "", description, flags=re.MULTILINE)
    text = re.sub(r"^ *- (\S+): +(.*)$", r"`\1` (\2)", text, flags=re.MULTILINE)
    paragraphs = [" ".join(paragraph.split()) for paragraph in re.split(r"\n\s*\n", text) if paragraph.strip()]
    code = [f"`{cell}`" if cell else "" for cell in (name, notes.get("default"), notes.get("env", "").split("=")[0])]
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in (*code, ". ".join(paragraphs))) + " |"


def parse(text: str) -> Command:
    """Reads the long help of clap."""
    about, found, rest = text.partition("\nUsage: ")
    if not found:
        raise ManualError(f"--help has no usage line:\n{text}")
    usage, *parts = re.split(r"^(\w[\w ]*):\n", rest, flags=re.MULTILINE)
    sections = dict(zip(parts[::2], parts[1::2], strict=True))
    names = re.findall(r"^  (\S+)", sections.pop("Commands", ""), re.MULTILINE)
    arguments = [argument for section in sections.values() for argument in _ARGUMENT.findall(section)]
    rows = [_row(name, description) for name, description in arguments if name not in _BUILT_IN]
    return Command(" ".join(about.split()), usage.strip(), [name for name in names if name != "help"], rows)


def _help(binary: Path, path: list[str]) -> Command:
    # An empty environment: the help shows the values of variables, and defaults could depend on HOME.
    result = subprocess.run([*path, "--help"], executable=binary, env={}, capture_output=True, check=False)
    if result.returncode != 0:
        raise ManualError(f"{' '.join(path)} --help failed: {result.stderr.decode()}")
    return parse(result.stdout.decode())


def _table(rows: list[str]) -> str:
    return "\n".join(["| argument | default | variable | meaning |", "|---|---|---|---|", *rows, ""])


def _sections(binary: Path, path: list[str], inherited: list[str], connection: list[str]) -> Iterator[str]:
    command = _help(binary, path)
    yield f"{'#' * max(2, len(path))} {' '.join(path)}\n\n{command.about}.\n\n`{command.usage}`\n"
    rows = [row for row in command.arguments if row not in inherited]
    if shared := [row for row in connection if row in rows]:
        page = "../docs/flags.md" if "bench" in path else ""
        names = "" if shared == connection else " " + ", ".join(row.split("|")[1].strip() for row in shared)
        yield f"Takes the [connection flags]({page}#connection-flags){names}.\n"
    if own := [row for row in rows if row not in connection]:
        yield _table(own)
    if path == ["ancho"]:
        yield f"## Connection flags\n\nFor commands that connect to a cluster.\n\n{_table(connection)}"
    for name in command.subcommands:
        if name != "bench":
            yield from _sections(binary, [*path, name], inherited + rows, connection)


def pages(binary: Path) -> dict[str, str]:
    """The text of each page, by its path from the repository's root."""
    connection = [row for row in _help(binary, ["ancho", "sql"]).arguments if _CONNECTION.match(row)]
    bench = _sections(binary, ["ancho", "bench"], _help(binary, ["ancho"]).arguments, connection)
    return {
        "docs/flags.md": "\n".join([_HEAD, *_sections(binary, ["ancho"], [], connection)]),
        "benchmarks/flags.md": "\n".join([_BENCH_HEAD, *bench]),
    }
