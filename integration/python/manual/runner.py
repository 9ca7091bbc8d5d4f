"""Runs pages, and reports the first example of each that fails."""

from pathlib import Path

from .functions import check
from .pages import Example, ManualError, Page, read_page
from .sandbox import Sandbox, sandbox

# Pages without a cluster of their own use the one that this page sets up, up to its `ancho apply`.
_SETUP_PAGE = "docs/getting-started.md"


def _check(box: Sandbox, example: Example) -> None:
    result = box.run(example)
    if (result.returncode != 0) != example.fails:
        problem = "should have failed" if example.fails else f"failed with exit code {result.returncode}"
        raise ManualError(f"the example {problem}\n{example.code}--- output\n{result.stdout}{result.stderr}")
    actual = result.stderr if example.fails else result.stdout
    if not example.shows(actual):
        raise ManualError(f"the output differs\n--- the page shows\n{example.output}--- actual\n{actual}")


def _run(box: Sandbox, page: Page) -> bool:
    for example in page.examples:
        try:
            _check(box, example)
        except ManualError as failure:
            print(f"{page.name}:{example.line}: {failure}", flush=True)
            return False
    return True


def _run_and_report(box: Sandbox, page: Page) -> bool:
    passed = _run(box, page)
    if passed:
        print(f"{page.name}: {len(page.examples)} passed", flush=True)
    return passed


def _setup() -> Page:
    examples = read_page(_SETUP_PAGE).examples
    for count, example in enumerate(examples, 1):
        if "ancho apply " in example.code:
            return Page(_SETUP_PAGE, examples[:count])
    raise ManualError(f"{_SETUP_PAGE} has no `ancho apply`, which the other pages need")


def run_pages(pages: list[Page], binary: Path, base_port: int | None, kafka_python: Path) -> bool:
    """Whether all examples passed. One cluster runs at a time."""
    passed = []
    for page in pages:
        if page.starts_cluster:
            with sandbox(binary, base_port, kafka_python) as box:
                passed.append(_run_and_report(box, page))
    if shared := [page for page in pages if page.examples and not page.starts_cluster]:
        with sandbox(binary, base_port, kafka_python) as box:
            if not _run(box, _setup()):
                return False
            passed += [_run_and_report(box, page) for page in shared]
            if any(page.name == check.ENTRY_PAGE for page in shared):
                passed.append(check.run(box))
    return all(passed)
