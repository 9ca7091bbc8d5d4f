"""The statement with a given seed and number, and the checks that it gets."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from random import Random

from . import binding, declared_types, dml, probes, queries
from .dml import Statement
from .expressions import conditional, conversions, documents, lists, numeric, predicates, strings, subqueries, temporal
from .layouts import Database
from .scope import Context, Grammar, Scope

GRAMMAR = (
    conditional.GRAMMAR | numeric.GRAMMAR | predicates.GRAMMAR | strings.GRAMMAR | subqueries.GRAMMAR | temporal.GRAMMAR
)


@dataclass(frozen=True)
class Language:
    """The expressions, and the forms of `binding`, that an oracle can judge."""

    grammar: Grammar
    forms: Mapping[binding.Form, float]


OF_DUCKDB = Language(GRAMMAR | conversions.GRAMMAR | lists.GRAMMAR, binding.DUCKDB_FORMS)
OF_POSTGRESQL = Language(GRAMMAR | documents.GRAMMAR, binding.POSTGRESQL_FORMS | declared_types.FORMS)

_WRITE_SHARE = 0.1
_PROBE_SHARE = 0.3
# Of the queries that are no probes.
_BINDING_SHARE = 0.2

# A statement costs in proportion to the tables that it reads, and most faults show with two.
_MAX_TABLES = (1, 2, 2, 2, 2, 2, 3, 3, 3, 5)


class Check(Enum):
    """What Ancho's answer is compared with."""

    DUCKDB = "DuckDB"
    RULES_OFF = "optimizations off"
    PARTITIONING = "ternary partitioning"
    OPERATORS_OFF = "own operators off"
    REWRITES_OFF = "plan rewrites off"
    FAST_PATHS_OFF = "fast paths off"
    REPEATED = "repeated"


# How many of the queries get each check. Ternary partitioning costs three more queries, where it applies.
_CHECK_SHARES = {Check.DUCKDB: 1.0, Check.RULES_OFF: 0.25, Check.PARTITIONING: 0.4}


@dataclass(frozen=True)
class Generated:
    """A statement and its checks."""

    statement: Statement
    checks: tuple[Check, ...]


def generate(database: Database, seed: int, number: int, language: Language = OF_DUCKDB) -> Generated:
    """Depends on its arguments only, and not on the statements before it or on their results."""
    rng = Random(f"{seed}/{number}")
    scope = Scope(Context(rng, database, language.grammar, rng.choice(_MAX_TABLES)))
    if scope.chance(_WRITE_SHARE):
        return Generated(dml.write(scope, number), (Check.DUCKDB,))
    if scope.chance(_PROBE_SHARE):
        query = probes.probe(scope)
    elif scope.chance(_BINDING_SHARE):
        query = binding.query(scope, language.forms)
    else:
        query = queries.query(scope, outermost=True)
    return Generated(query, tuple(check for check, share in _CHECK_SHARES.items() if scope.chance(share)))
