"""`dbt build`, twice, with a seed that changes in between."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

import psycopg

from . import Observations, recipe

PROJECT = {
    "dbt_project.yml": "{name: shop, profile: shop, models: {+persist_docs: {relation: true, columns: true}}}",
    "models/paid.sql": "select * from {{ ref('orders') }} where amount > 0",
    "models/totals.sql": """{{ config(materialized='table', indexes=[{'columns': ['customer'], 'unique': true}]) }}
        select customer, sum(amount) as total, count(*) as orders from {{ ref('paid') }} group by 1""",
    "models/best.sql": "select customer from {{ ref('totals') }} where total > 10",
    "models/latest.sql": """{{ config(materialized='incremental', unique_key='id') }}
        select * from {{ ref('paid') }}
        {% if is_incremental() %} where changed > (select max(changed) from {{ this }}) {% endif %}""",
    "models/merged.sql": """{{ config(materialized='incremental', unique_key='id', incremental_strategy='merge') }}
        select id, amount from {{ ref('paid') }}""",
    "models/schema.yml": """
        models:
          - name: totals
            description: Each customer's orders
            columns:
              - name: customer
                description: Who paid
                data_tests:
                  - unique
                  - not_null
                  - accepted_values: {arguments: {values: [Ana, Bo]}}
                  - relationships: {arguments: {to: ref('orders'), field: customer}}""",
    "snapshots/history.sql": """{% snapshot history %}
        {{ config(unique_key='id', strategy='timestamp', updated_at='changed') }}
        select * from {{ ref('orders') }}
        {% endsnapshot %}""",
}
SEEDS = [
    "1,Ana,10,2024-01-01 10:00:00\n2,Bo,20,2024-01-02 10:00:00\n3,Bo,0,2024-01-02 11:00:00\n",
    "1,Ana,15,2024-02-01 10:00:00\n2,Bo,20,2024-01-02 10:00:00\n4,Ana,5,2024-02-02 10:00:00\n",
]
QUERIES = [
    *(f"SELECT * FROM analytics.{name}" for name in ["paid", "totals", "best", "latest", "merged", "history"]),
    "SELECT table_name, table_type FROM information_schema.tables WHERE table_schema = 'analytics'",
    "SELECT obj_description('analytics.totals'::regclass, 'pg_class')",
]


def build(project: Path, url: str) -> list[tuple[str, str]]:
    """The status of each node."""
    at = urlsplit(url)
    server = {"PGHOST": str(at.hostname), "PGPORT": str(at.port), "PGUSER": str(at.username), "PGPASSWORD": ""}
    done = subprocess.run(
        [sys.executable, "-m", "dbt.cli.main", "build", "--no-use-colors"],
        cwd=project,
        env=os.environ | server | {"DO_NOT_TRACK": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    results = json.loads((project / "target/run_results.json").read_text())["results"]
    return sorted((result["unique_id"], result["status"]) for result in results)


def observe(url: str) -> Observations:
    with tempfile.TemporaryDirectory() as directory, psycopg.connect(url, autocommit=True) as db:
        for seed in SEEDS:
            files = PROJECT | {"profiles.yml": recipe("dbt"), "seeds/orders.csv": "id,customer,amount,changed\n" + seed}
            for name, text in files.items():
                path = Path(directory, name)
                path.parent.mkdir(exist_ok=True)
                path.write_text(text)
            yield "build", build(Path(directory), url)
            for query in QUERIES:
                yield query, sorted(map(repr, db.execute(query.encode()).fetchall()))
