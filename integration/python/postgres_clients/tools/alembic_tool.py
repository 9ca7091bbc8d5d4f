"""Alembic's operations, up and down, and an autogenerate that then finds nothing to do."""

import tempfile
from pathlib import Path

import sqlalchemy as sa
from alembic import command
from alembic.autogenerate import compare_metadata
from alembic.config import Config
from alembic.migration import MigrationContext
from sqlalchemy.dialects.postgresql import JSONB

from .. import Observations
from . import catalog, rows, write

ENVIRONMENT = """
from alembic import context

context.configure(context.config.attributes["connection"], transaction_per_migration=context.config.attributes["apart"])
with context.begin_transaction():
    context.run_migrations()
"""
REVISION = """
import sqlalchemy as sa
from alembic import op
from sqlalchemy.dialects import postgresql

revision, down_revision = {revision!r}, {parent!r}
state = postgresql.ENUM("open", "paid", name="state", create_type=False)

def upgrade():
    {up}

def downgrade():
    {down}
"""
# Each revision's upgrade and downgrade.
REVISIONS = [
    (
        """clients = op.create_table("clients", sa.Column("id", sa.Integer, primary_key=True),
            sa.Column("name", sa.String(20), nullable=False), sa.Column("fax", sa.Text), sa.Column("zip", sa.String(9)))
    op.bulk_insert(clients, [{"name": "Ada", "zip": "1010"}, {"name": "Ben", "zip": None}])""",
        """op.drop_table("clients")""",
    ),
    (
        """op.create_table("bills", sa.Column("id", sa.BigInteger, sa.Identity(start=100), primary_key=True),
            sa.Column("client", sa.Integer), sa.Column("total", sa.Numeric(6, 2)), sa.Column("items", sa.SmallInteger))
    op.execute("INSERT INTO bills (client, total, items) VALUES (1, 9.5, 2), (2, 20, 1)")""",
        """op.drop_table("bills")""",
    ),
    (
        """op.add_column("clients", sa.Column("email", sa.String(50)))
    op.execute("UPDATE clients SET email = lower(name) || '@example.com'")
    op.alter_column("clients", "email", nullable=False)""",
        """op.drop_column("clients", "email")""",
    ),
    (
        """op.add_column("clients", sa.Column("active", sa.Boolean, nullable=False, server_default=sa.true()))
    op.add_column("clients", sa.Column("seen", sa.DateTime(timezone=True), server_default=sa.func.now()))
    op.add_column("clients", sa.Column("extra", postgresql.JSONB))""",
        """for name in ["extra", "seen", "active"]: op.drop_column("clients", name)""",
    ),
    ("""op.drop_column("clients", "fax")""", """op.add_column("clients", sa.Column("fax", sa.Text))"""),
    (
        """op.alter_column("clients", "name", new_column_name="full_name", type_=sa.String(80), nullable=True)""",
        """op.alter_column("clients", "full_name", new_column_name="name", type_=sa.String(20), nullable=False)""",
    ),
    (
        """op.alter_column("clients", "zip", type_=sa.Integer, postgresql_using="zip::integer")""",
        """op.alter_column("clients", "zip", type_=sa.String(9))""",
    ),
    (
        """op.alter_column("bills", "total", type_=sa.Numeric(12, 2))
    op.alter_column("bills", "items", type_=sa.Integer, server_default="1")""",
        """op.alter_column("bills", "items", type_=sa.SmallInteger, server_default=None)
    op.alter_column("bills", "total", type_=sa.Numeric(6, 2))""",
    ),
    (
        """op.create_unique_constraint("one_email", "clients", ["email"])
    op.create_check_constraint("no_credit", "bills", "total >= 0")""",
        """op.drop_constraint("no_credit", "bills")
    op.drop_constraint("one_email", "clients")""",
    ),
    (
        """op.create_foreign_key("billed", "bills", "clients", ["client"], ["id"], ondelete="CASCADE")""",
        """op.drop_constraint("billed", "bills")""",
    ),
    (
        """op.create_index("by_client", "bills", ["client", "total"])
    op.create_index("by_name", "clients", ["full_name"], unique=True)""",
        """op.drop_index("by_name")
    op.drop_index("by_client")""",
    ),
    (
        """state.create(op.get_bind())
    op.add_column("bills", sa.Column("state", state, nullable=False, server_default="open"))""",
        """op.drop_column("bills", "state")
    state.drop(op.get_bind())""",
    ),
    ("""op.rename_table("bills", "invoices")""", """op.rename_table("invoices", "bills")"""),
    (
        """op.create_table_comment("invoices", "What is owed")
    op.alter_column("invoices", "total", comment="With tax")""",
        """op.alter_column("invoices", "total", comment=None)
    op.drop_table_comment("invoices")""",
    ),
    (
        """op.execute(sa.schema.CreateSequence(sa.Sequence("receipts", start=500)))
    op.create_table("payments", sa.Column("receipt", sa.Integer, nullable=False))
    op.execute("INSERT INTO payments VALUES (nextval('receipts'))")
    op.create_primary_key("payments_key", "payments", ["receipt"])""",
        """op.drop_table("payments")
    op.execute(sa.schema.DropSequence(sa.Sequence("receipts")))""",
    ),
]
# Its last statement fails, and must take the others with it.
FAILING = """op.add_column("clients", sa.Column("tier", sa.Integer, server_default="1"))
    op.drop_column("clients", "zip")
    op.create_unique_constraint("one_tier", "clients", ["tier"])"""
QUERIES = [
    "SELECT id, full_name, zip, email, active, seen IS NULL, extra FROM clients",
    "SELECT * FROM invoices",
    "SELECT * FROM payments",
    "SELECT * FROM alembic_version",
]


def models() -> sa.MetaData:
    """The tables after the last revision."""
    metadata = sa.MetaData()
    sa.Table(
        "clients",
        metadata,
        sa.Column("id", sa.Integer, primary_key=True),
        sa.Column("full_name", sa.String(80)),
        sa.Column("zip", sa.Integer),
        sa.Column("email", sa.String(50), nullable=False),
        sa.Column("active", sa.Boolean, nullable=False, server_default=sa.true()),
        sa.Column("seen", sa.DateTime(timezone=True), server_default=sa.func.now()),
        sa.Column("extra", JSONB),
        sa.UniqueConstraint("email", name="one_email"),
        sa.Index("by_name", "full_name", unique=True),
    )
    sa.Table(
        "invoices",
        metadata,
        sa.Column("id", sa.BigInteger, sa.Identity(start=100), primary_key=True),
        sa.Column("client", sa.Integer, sa.ForeignKey("clients.id", name="billed", ondelete="CASCADE")),
        sa.Column("total", sa.Numeric(12, 2), comment="With tax"),
        sa.Column("items", sa.Integer, server_default="1"),
        sa.Column("state", sa.Enum("open", "paid", name="state"), nullable=False, server_default="open"),
        sa.CheckConstraint("total >= 0", name="no_credit"),
        sa.Index("by_client", "client", "total"),
        comment="What is owed",
    )
    sa.Table("payments", metadata, sa.Column("receipt", sa.Integer, primary_key=True, autoincrement=False))
    return metadata


def observe(url: str) -> Observations:
    engine = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"))
    with tempfile.TemporaryDirectory() as directory, engine.connect() as connection:
        files = {"env.py": ENVIRONMENT}
        for number, (up, down) in enumerate([*REVISIONS, (FAILING, "pass")]):
            parent = f"r{number - 1}" if number else None
            files[f"versions/r{number}.py"] = REVISION.format(revision=f"r{number}", parent=parent, up=up, down=down)
        write(Path(directory), files)
        config = Config(attributes={"connection": connection, "apart": True})
        config.set_main_option("script_location", directory)
        last = f"r{len(REVISIONS) - 1}"
        command.upgrade(config, last)
        yield from rows(url, *QUERIES)
        command.downgrade(config, "base")
        yield from catalog(url)
        # Alembic's default: all revisions in one transaction.
        config.attributes["apart"] = False
        command.upgrade(config, last)
        try:
            command.upgrade(config, "head")
        except sa.exc.IntegrityError as error:
            yield "failed", type(error.orig).__name__
        context = MigrationContext.configure(connection, opts={"compare_server_default": True})
        changes = compare_metadata(context, models())
        assert not changes, changes
    yield from rows(url, *QUERIES)
    yield from catalog(url)
