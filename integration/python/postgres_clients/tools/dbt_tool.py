"""dbt's incremental models with each `on_schema_change`, and a snapshot, while their source changes its columns."""

import tempfile
from pathlib import Path

from .. import Observations, recipe
from ..dbt_client import build
from . import catalog, rows, write

MODEL = """{{ config(materialized='incremental', unique_key='id', on_schema_change='%s', incremental_strategy='%s') }}
    select * from {{ ref('readings') }}
    {%% if is_incremental() %%} where day > (select max(day) from {{ this }}) {%% endif %%}"""
PROJECT = {
    "dbt_project.yml": "{name: shop, profile: shop, flags: {send_anonymous_usage_stats: false}}",
    "models/appended.sql": MODEL % ("append_new_columns", "delete+insert"),
    "models/synced.sql": MODEL % ("sync_all_columns", "merge"),
    "models/ignored.sql": MODEL.replace("*", "id, day {{ ', 1 as one' if is_incremental() }}") % ("ignore", "append"),
    "models/unchanged.sql": MODEL.replace("*", "id, day") % ("fail", "delete+insert"),
    "snapshots/history.sql": """{% snapshot history %}
        {{ config(unique_key='id', strategy='timestamp', updated_at='changed') }}
        select *, day::timestamp as changed from {{ ref('readings') }}
        {% endsnapshot %}""",
}
# The source gains two columns; then a string gets longer; then it loses a column, and another changes its type.
SOURCES = [
    "select 1 as id, date '2024-01-01' as day, 5 as level, 'a'::varchar(4) as site",
    """select id, date '2024-01-02' as day, 6 as level, 'b'::varchar(4) as site, 1.5::numeric(4, 1) as heat, true as ok
        from (values (1), (2)) as ids (id)""",
    """select 3 as id, date '2024-01-03' as day, 7 as level, 'far away'::varchar(20) as site,
        2.5::numeric(4, 1) as heat, false as ok""",
    "select 4 as id, date '2024-01-04' as day, 8::bigint as level, 'c'::varchar(20) as site, 3::numeric(4, 1) as heat",
]
TABLES = ["appended", "synced", "ignored", "unchanged", "history"]


def observe(url: str) -> Observations:
    with tempfile.TemporaryDirectory() as directory:
        project = Path(directory)
        write(project, PROJECT | {"profiles.yml": recipe("dbt")})
        for source in SOURCES:
            write(project, {"models/readings.sql": "{{ config(materialized='table') }} " + source})
            yield "build", build(project, url)
            yield from rows(url, *(f"SELECT * FROM analytics.{table}" for table in TABLES))
    yield from catalog(url)
