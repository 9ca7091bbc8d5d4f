"""What a seed stands for: a database, and numbered statements over it."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random

from . import join_queries, operator_queries
from .fast_path_queries import SHAPES
from .hints import HINTS
from .join_database import join_database
from .large_table import operator_database
from .layouts import Database, random_database
from .scope import Context, Scope
from .statements import GRAMMAR, OF_POSTGRESQL, Check, Generated, generate


@dataclass(frozen=True)
class Mode:
    """A family of databases and statements."""

    database: Callable[[int], Database]
    # From the database, the seed and the statement's number.
    generate: Callable[[Database, int, int], Generated]
    # What selects it in `make fuzz-sql`.
    make_arguments: str = ""


def _join_query(database: Database, seed: int, number: int) -> Generated:
    scope = Scope(Context(Random(f"{seed}/joins/{number}"), database, GRAMMAR, max_tables=7))
    return Generated(join_queries.query(scope), (Check.DUCKDB, Check.RULES_OFF))


def _operator_query(database: Database, seed: int, number: int) -> Generated:
    scope = Scope(Context(Random(f"{seed}/operators/{number}"), database, GRAMMAR, max_tables=4))
    # Each half of a seed begins with all shapes, so that a short run reaches every one.
    if (place := (number - 1) % 25) < len(SHAPES):
        shape, switched_off = SHAPES[place]
        return Generated(shape(scope), (Check.DUCKDB, switched_off))
    return Generated(operator_queries.query(scope), (Check.DUCKDB, scope.pick(*HINTS)))


GENERAL = Mode(random_database, generate)
POSTGRESQL = Mode(random_database, partial(generate, language=OF_POSTGRESQL))
JOINS = Mode(join_database, _join_query, " JOINS=1")
OPERATORS = Mode(operator_database, _operator_query, " OPERATORS=1")
