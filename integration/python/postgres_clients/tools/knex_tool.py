"""Knex, by the script `knex_scenario.cjs`."""

from .. import Observations
from . import catalog, node


def observe(url: str, modules: str) -> Observations:
    yield from node("knex_scenario.cjs", modules, url)
    yield from catalog(url)
