"""SQLAlchemy's reflection and ORM, and pandas on top of it."""

from pathlib import Path
from typing import Any

import pandas as pd
import sqlalchemy as sa
from sqlalchemy.orm import Session, registry

from . import Observations, recipe

PARTS = "columns pk_constraint foreign_keys indexes unique_constraints check_constraints table_comment table_options"


def reflection(engine: sa.Engine) -> Observations:
    inspector: Any = sa.inspect(engine)
    yield "schemas", (inspector.default_schema_name, inspector.get_schema_names())
    yield "names", (sorted(inspector.get_table_names()), inspector.get_view_names(), inspector.get_sequence_names())
    yield "exists", [inspector.has_table(name) for name in ["customers", "recent", "missing"]]
    yield "types", (inspector.get_enums(), inspector.get_domains())
    yield "view", "FROM events" in inspector.get_view_definition("recent")
    for schema in [None, "shop"]:
        for part in PARTS.split():
            for table, found in sorted(getattr(inspector, f"get_multi_{part}")(schema=schema).items()):
                yield f"{part} of {table}", found


def orm(engine: sa.Engine) -> Observations:
    mapper = registry()
    columns: list[Any] = [sa.Column("id", sa.Integer, primary_key=True), sa.Column("title", sa.String(30), unique=True)]
    book: Any = type("Book", (), {})
    mapper.map_imperatively(book, sa.Table("books", mapper.metadata, *columns))
    mapper.metadata.create_all(engine)
    with Session(engine) as session:
        session.add_all([book(title="a"), book(title="b")])
        session.commit()
        session.get_one(book, 2).title = "c"
        try:
            with session.begin_nested():
                session.add(book(title="a"))
        except sa.exc.IntegrityError as error:
            yield "duplicate", type(error.orig).__name__
        session.commit()
        yield "books", [(found.id, found.title) for found in session.scalars(sa.select(book).order_by(book.id))]
    mapper.metadata.drop_all(engine)
    yield "dropped", sa.inspect(engine).has_table("books")


def frames(engine: sa.Engine) -> Observations:
    times = pd.to_datetime(["2024-01-02 03:04:05", None])
    frame = pd.DataFrame({"n": [1, 2], "x": [0.1, None], "s": ["ä'", None], "b": [True, False], "t": times})
    for mode in ["fail", "replace", "append"]:
        frame.to_sql("frame", engine, if_exists=mode)
    found = pd.read_sql_table("frame", engine).sort_values("n")
    yield "frame", (found.to_dict("list"), list(found.dtypes))


def observe(url: str) -> Observations:
    engine = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"))
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        for statement in Path(__file__).with_name("catalog_schema.sql").read_text().split(";")[:-1]:
            connection.exec_driver_sql(statement)
    for part in [reflection, orm, frames]:
        yield from part(engine)
    names: dict[str, Any] = {}
    exec(recipe("SQLAlchemy"), names)  # noqa: S102
    yield "recipe", names["warm"].to_dict("list")
