"""A table of `VARCHAR`, `CHAR(n)`, `UUID` and `JSONB`, and queries in which a literal must take one of these types.

PostgreSQL is their only oracle. Results are shown as `TEXT`, since the manual lists differences of string types.
"""

from .binding import Form, subquery
from .datatypes import INT, Domain, Kind
from .scope import Scope
from .sources import Relation
from .syntax import Fragment

_UUID = "a1b2c3d4-9c0b-4ef8-bb6d-6bb9bd380a11"
_OTHER_UUID = "ffb2c3d4-9c0b-4ef8-bb6d-6bb9bd380a22"

# No statement writes to the table.
SCRIPT = (
    "DROP TABLE IF EXISTS gen4",
    "CREATE TABLE gen4 (id INT, k INT, v CHARACTER VARYING, c CHAR(3), u UUID, j JSONB)",
    (
        f"""INSERT INTO gen4 VALUES (1, NULL, 'a', 'p', '{_UUID}', '{{"a": 1, "b": [2]}}'),"""
        f""" (2, 1, 'b', 'pq', '{_OTHER_UUID}', '{{"c": null}}'), (3, 1, '', 'pqr', NULL, NULL),"""
        f""" (4, 3, NULL, NULL, '{_UUID}', '{{}}'), (5, 4, 'a', 'p', NULL, '{{"c": null}}')"""
    ),
)

# Most are another spelling of a stored value.
_LITERALS = {
    "c": ("p", "p  ", "pq ", "pqr", "z "),
    "u": (_UUID.upper(), _UUID.replace("-", ""), _OTHER_UUID, _OTHER_UUID.upper().replace("22", "33")),
    "j": ('{"b":[2],"a":1}', '{ "c" : null }', "{ }", '{"z":0}'),
}
_VALUES = ("coalesce({0}, {1})", "nullif({0}, {1})", "CASE WHEN k = 1 THEN {0} ELSE {1} END")
_TESTS = ("CASE {0} WHEN {1} THEN 1 END", "{0} IN ({1}, {2})", "{1} IN (SELECT {0} FROM gen4 AS other WHERE k > 0)")
_SET_OPERATORS = ("UNION", "INTERSECT", "EXCEPT")
_STEPS = {
    "v": ("w.p || '/' || t.v", "concat(w.p, t.v)", "coalesce(t.v, 'none')", "t.v"),
    "j": ("w.p || t.j", "t.j", "coalesce(t.j, w.p)"),
}
_STRING = Domain(Kind.STRING)


def _literal(scope: Scope) -> Relation:
    name = scope.pick(*_LITERALS)
    parts = (name, *(f"'{scope.pick(*_LITERALS[name])}'" for _ in range(2)))
    if scope.chance(0.4):
        branches = scope.rng.sample((f"SELECT {name} FROM gen4", f"SELECT {parts[1]}"), 2)
        rows = f"({f' {scope.pick(*_SET_OPERATORS)} '.join(branches)}) AS u(a)"
        return subquery(scope, "SELECT CAST(a AS TEXT) AS z FROM {}", _verbatim(rows), z=_STRING)
    value = _verbatim(scope.pick(*_VALUES, *_TESTS).format(*parts))
    return subquery(scope, "SELECT id AS a, CAST({} AS TEXT) AS z FROM gen4", value, a=INT.domain(5), z=_STRING)


def _verbatim(sql: str) -> Fragment:
    return Fragment(sql.replace("{", "{{").replace("}", "}}"))


def _recursion(scope: Scope) -> Relation:
    name = scope.pick(*_STEPS)
    first = scope.pick(name, f"CAST(NULL AS {'JSONB' if name == 'j' else 'CHARACTER VARYING'})")
    template = (
        f"WITH RECURSIVE w AS (SELECT id, {first} AS p FROM gen4 WHERE id = {scope.pick(1, 1, 3)} UNION ALL"
        f" SELECT t.id, {scope.pick(*_STEPS[name])} FROM gen4 AS t JOIN w ON t.k = w.id)"
        " SELECT id AS a, CAST(p AS TEXT) AS z FROM w"
    )
    return subquery(scope, template, a=INT.domain(5), z=_STRING)


FORMS: dict[Form, float] = {_literal: 4, _recursion: 1.5}
