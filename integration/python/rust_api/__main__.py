"""Keeps the public Rust API from changing by accident. `make api` runs `update`.

python -m rust_api check               compare the public names with surface.txt; find uses of `compat`
python -m rust_api update COMMIT...    rewrite that list, and the test of these releases (the oldest first)
"""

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
"""


def check() -> None:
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
    exempt = {line for line in (TEST / "differences.txt").read_text().splitlines() if line and line[0] != "#"}
    (TEST / "generated/items.rs").write_text(generate({commit: release(commit) for commit in commits}, exempt))
    SURFACE.write_text(to_text(set(surface(Workspace(ROOT)))))


match sys.argv[1:]:
    case ["check"]:
        check()
    case ["update", *commits] if commits:
        update(commits)
    case _:
        sys.exit(__doc__)
