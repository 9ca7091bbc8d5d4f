"""TypeORM, by the script `typeorm_scenario.cjs`."""

from .. import Observations
from . import catalog, node


def observe(url: str, modules: str) -> Observations:
    yield from node("typeorm_scenario.cjs", modules, url)
    yield from catalog(url)
