"""Keeps the public Rust API from changing by accident. `make api` runs `update`.

python -m rust_api check               compare the public names with surface.txt; find uses of `compat`, and new differences
python -m rust_api update COMMIT...    rewrite that list, and the test of these releases (the oldest first)
"""

import hashlib
import subprocess
import sys
import tempfile
from pathlib import Path

from .checks import generate
from .compat import uses_of_compat
from .reader import Workspace
from .surface import from_text, surface, to_text

ROOT = Path(__file__).resolve().parents[3]
TEST = ROOT / "integration/tests/released_api"
SURFACE = TEST / "generated/surface.txt"
ADVICE = """The public Rust API has changed.
+ Make a new item pub(crate), or #[doc(hidden)] if another crate needs it.
- Keep a released item at its path, as an adapter in the crate's compat module.
If the change is intended, mark new enums and option structs #[non_exhaustive] and run `make api`.
A released gRPC message, enum or service never grows:
see "A wire or stored format" in docs/contributing/adding-things.md.
"""
DIFFERENCES_SHA256 = "8c1ffe83e1df02b0c69c0d6b38ff2ffb77fd9d9efcd91ad2a7813821c9d42698"
CLOSED = """differences.txt has changed. It gets no further line, ever: restore it from git.
Keep the released item as it is, as an adapter in the crate's compat module, and give the new variant or field to a
private, #[doc(hidden)] or #[non_exhaustive] type. See "Compatibility" in CONTRIBUTING.md.
"""


def differences() -> set[str]:
    """The checks that released programs no longer pass. Exits if the list has changed."""
    lines = {line for line in (TEST / "differences.txt").read_text().splitlines() if line and line[0] != "#"}
    if hashlib.sha256("\n".join(sorted(lines)).encode()).hexdigest() != DIFFERENCES_SHA256:
        sys.exit(CLOSED)
    return lines


def check() -> None:
    differences()
    workspace = Workspace(ROOT)
    if uses := list(uses_of_compat(workspace, ROOT)):
        sys.exit("\n".join(["`compat` is only for released programs. Call what these adapters call:", *uses]))
    listed, found = from_text(SURFACE.read_text()), set(surface(workspace))
    if changes := [f"{'+' if path in found else '-'} {path}" for path in sorted(listed ^ found)]:
        sys.exit("\n".join([ADVICE, *changes]))


def release(commit: str) -> Workspace:
    with tempfile.TemporaryDirectory() as directory:
        archive = subprocess.check_output(["git", "archive", commit, "*.rs", "*.toml"], cwd=ROOT)
        subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
        return Workspace(Path(directory))


def update(commits: list[str]) -> None:
    exempt = differences()
    (TEST / "generated/items.rs").write_text(generate({commit: release(commit) for commit in commits}, exempt))
    SURFACE.write_text(to_text(set(surface(Workspace(ROOT)))))


match sys.argv[1:]:
    case ["check"]:
        check()
    case ["update", *commits] if commits:
        update(commits)
    case _:
        sys.exit(__doc__)
