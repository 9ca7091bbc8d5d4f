"""Prints the licenses and notices of the crates and scripts in the `ancho` binary. Run it in the workspace."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

_HEAD = """\
Third-party software in Ancho

Each crate is listed with its license, authors and source. Numbers in brackets refer to the license and notice files
that it ships, which follow the list. A crate without such files is under the standard text of its license.
Bundled C libraries may ship licenses for parts that Ancho does not link.
"""
_LICENSE = re.compile(r"((un)?licen[cs]e|copying|copyright|notice)(?!.*\.(rs|sh)$)", re.IGNORECASE)
_NOT_LINKED = {"assets", "benches", "contrib", "examples", "programs", "tests"}


def _crates(metadata: dict[str, Any]) -> list[dict[str, Any]]:
    """The third-party dependencies of the binary, without those of tests and build scripts."""
    dependencies = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
    pending = [crate["id"] for crate in metadata["packages"] if crate["name"] == "ancho-cli"]
    used = set(pending)
    while pending:
        for dependency in dependencies[pending.pop()]:
            if dependency["pkg"] not in used and any(use["kind"] is None for use in dependency["dep_kinds"]):
                used.add(dependency["pkg"])
                pending.append(dependency["pkg"])
    return [crate for crate in metadata["packages"] if crate["id"] in used and crate["source"]]


def _texts(root: Path) -> Iterator[str]:
    for directory, below, names in os.walk(root):
        below[:] = sorted(set(below) - _NOT_LINKED)
        for name in sorted(names):
            if _LICENSE.match(name) or directory.endswith("/LICENSES"):
                yield Path(directory, name).read_text(encoding="utf-8", errors="replace").strip()


def render(metadata: dict[str, Any]) -> str:
    """The document, from the output of `cargo metadata`. Identical texts appear once."""
    numbers: dict[str, int] = {}
    lines = [_HEAD]
    for crate in _crates(metadata):
        own = {numbers.setdefault(text, len(numbers) + 1) for text in _texts(Path(crate["manifest_path"]).parent)}
        if not (crate["license"] or own):
            sys.exit(f"error: the crate {crate['name']} has no license")
        lines.append(f"{crate['name']} {crate['version']}: {crate['license'] or 'see'} {sorted(own) or ''}".rstrip())
        lines += [f"    {line}" for line in (*crate["authors"], crate["repository"]) if line]
    lines += [f"\n======== [{number}] ========\n\n{text}" for text, number in numbers.items()]
    return "\n".join(lines) + "\n"


def _console_library(name: str) -> str:
    """The license of a library that scheduler/frontend/build.rs embeds."""
    if directory := os.environ.get("ANCHO_JAVASCRIPT_DIR"):
        path = Path(directory, name, "LICENSE")
    else:
        path = Path(f"/usr/share/doc/libjs-{name}/copyright")
    return f"\n======== {name}, in the web console ========\n\n{path.read_text(encoding='utf-8')}"


if __name__ == "__main__":
    try:
        libraries = _console_library("codemirror") + _console_library("chart.js")
        host = subprocess.check_output(["rustc", "--print", "host-tuple"], text=True).strip()
        output = subprocess.check_output(
            ["cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", host]
        )
    except (OSError, subprocess.CalledProcessError) as failure:
        sys.exit(f"error: cannot list the third-party licenses: {failure}")
    sys.stdout.buffer.write((render(json.loads(output)) + libraries).encode())
