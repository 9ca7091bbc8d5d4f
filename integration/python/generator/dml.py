"""DELETE, UPDATE, INSERT … SELECT and MERGE. They keep `id` unique and every column within its domain."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from . import queries, values
from .datatypes import Kind
from .expressions.numeric import remainder
from .expressions.predicates import conjunction
from .relational import Query
from .schema import MAX_ID, Column, Table
from .scope import Scope
from .sources import Relation, link, scan, stored_table
from .syntax import Dialect, Expr, Fragment, Node, Series, column, condition, expr, optional

# Inserted rows get their `id` from a range of this length, one range for each statement number.
_IDS_PER_STATEMENT = 100
_FIRST_ID = 10_000
MAX_STATEMENTS = (MAX_ID - _FIRST_ID) // _IDS_PER_STATEMENT


@dataclass(frozen=True)
class Write(Node):
    """A statement that changes the rows of `table`."""

    table: str
    text: Fragment

    def sql(self, dialect: Dialect) -> str:
        return self.text.sql(dialect)


def _storable(scope: Scope, value: Expr, target: Column) -> Expr:
    """The value, or one derived from it, that the column can hold."""
    if value.kind == Kind.DOUBLE and not value.domain.within(target.domain):
        value = values.literal(value.kind, scope.pick(*target.pool))
    elif value.domain.bound > min(target.bound, target.type.capacity):
        value = remainder(value, values.BOUND)
    if target.nullable:
        return value
    return expr(value.domain, "coalesce({}, {})", value, values.literal(value.kind, scope.pick(*target.pool)))


def _assigned(scope: Scope, target: Column) -> Expr:
    """A value of the column's kind, or a fraction that an integer column rounds."""
    if target.type.kind == Kind.INT and scope.chance(0.2):
        return remainder(scope.operand(Kind.DECIMAL), values.BOUND - 1)
    return scope.operand(target.type.kind)


def _assignments(scope: Scope, table: Table) -> Series | None:
    columns = [entry for entry in table.columns[1:] if entry.name not in table.primary_key]
    chosen = scope.rng.sample(columns, min(len(columns), scope.pick(1, 1, 2)))
    new = ((entry, _storable(scope, _assigned(scope, entry), entry)) for entry in chosen)
    return Series(tuple(Fragment(f"{entry.name} = {{}}", (value,)) for entry, value in new)) if chosen else None


def _other(scope: Scope) -> Relation:
    return scan(stored_table(scope), scope.context.alias("t"))


def _same_id(target: Relation, source: Relation) -> Expr:
    """Matches each target row with at most one source row."""
    return condition("({} = {})", target.columns[0], source.columns[0])


def _delete(scope: Scope, table: Table, first_id: int) -> Fragment | None:
    target = scan(table, table.name)
    # Most deletes spare most rows, for the statements that follow.
    sparing = [condition(f"({{}} % 3 = {scope.rng.randrange(3)})", target.columns[0])] if scope.chance(0.7) else []
    if scope.chance(0.2):
        source = _other(scope)
        both = scope.over(target.columns + source.columns).flat()
        where = conjunction(link(scope, target.columns, source.columns), both.predicate(), *sparing)
        return Fragment(f"DELETE FROM {table.name} USING {{}} WHERE {{}}", (source.node, where))
    where = conjunction(scope.over(target.columns).predicate(), *sparing)
    return Fragment(f"DELETE FROM {table.name} WHERE {{}}", (where,))


def _update(scope: Scope, table: Table, first_id: int) -> Fragment | None:
    target = scan(table, table.name)
    source = _other(scope) if scope.chance(0.2) else None
    rows = scope.over(target.columns + (source.columns if source else ()))
    if (assignments := _assignments(rows, table)) is None:
        return None
    where = optional(Fragment(f" {'AND' if source else 'WHERE'} {{}}", (rows.predicate(),)))
    if source:
        # The join condition is part of the template, which shrinking leaves alone.
        joined = _same_id(target, source).sql(Dialect.ANCHO)
        template = f"UPDATE {table.name} SET {{}} FROM {{}} WHERE {joined}{{}}"
        return Fragment(template, (assignments, source.node, where))
    return Fragment(f"UPDATE {table.name} SET {{}}{{}}", (assignments, where))


def _insert(scope: Scope, table: Table, first_id: int) -> Fragment | None:
    columns = [entry for entry in table.columns[1:] if not entry.nullable or scope.chance(0.5)] or [table.columns[1]]
    source = queries.query(scope.nested(), [entry.type.kind for entry in columns])
    source = replace(source, limit=6) if source.limit is None or source.limit > 6 else source
    inputs = tuple(column("q", f"v{i}", domain) for i, (_, domain) in enumerate(source.outputs))
    stored = tuple(_storable(scope, value, entry) for value, entry in zip(inputs, columns, strict=True))
    names = ", ".join(f"v{i}" for i in range(len(inputs)))
    template = (
        f"INSERT INTO {table.name} (id, {', '.join(entry.name for entry in columns)})"
        f" SELECT {first_id} + row_number() OVER (ORDER BY {names}), {{}} FROM ({{}}) AS q({names})"
    )
    return Fragment(template, (Series(stored, minimum=len(stored)), source))


def _merge(scope: Scope, table: Table, first_id: int) -> Fragment | None:
    target, source = scan(table, table.name), _other(scope)
    both = scope.over(target.columns + source.columns).flat()
    if (assignments := _assignments(both, table)) is None:
        return None
    actions = [
        Fragment("WHEN MATCHED AND {} THEN UPDATE SET {}", (both.predicate(), assignments)),
        Fragment("WHEN MATCHED AND {} AND {} % 3 = 0 THEN DELETE", (both.predicate(), target.columns[0])),
    ]
    scope.rng.shuffle(actions)
    new = scope.over(source.columns).flat()
    row = tuple(_storable(new, new.expr(entry.type.kind), entry) for entry in table.columns[1:])
    source_id = source.columns[0].sql(Dialect.ANCHO)
    insert = (
        f"WHEN NOT MATCHED AND {source_id} < 20 THEN INSERT ({', '.join(entry.name for entry in table.columns)})"
        f" VALUES ({source_id} + {first_id}, {{}})"
    )
    actions.append(Fragment(insert, (Series(row, minimum=len(row)),)))
    template = f"MERGE INTO {table.name} USING {{}} ON {_same_id(target, source).sql(Dialect.ANCHO)} {{}}"
    return Fragment(template, (source.node, Series(tuple(actions), " ")))


_FORMS: dict[Callable[[Scope, Table, int], Fragment | None], float] = {_delete: 4, _update: 4, _insert: 3, _merge: 1}


def write(scope: Scope, number: int) -> Write:
    """Any write, as the statement with this number."""
    while True:
        table = stored_table(scope)
        text = scope.weighted(_FORMS)(scope, table, _FIRST_ID + number * _IDS_PER_STATEMENT)
        if text is not None:
            return Write(table.name, text)


Statement = Query | Write
