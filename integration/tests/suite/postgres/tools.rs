//! Migration tools, ORMs and pipelines, run unchanged beside PostgreSQL. `python/postgres_clients/tools/` has the scenarios.
use ancho_integration::run;

use super::transactions::compare;

#[test]
fn their_queries_give_the_answers_of_postgresql() {
    run(compare(include_str!("tools.sql")));
}

mod full {
    use ancho_integration::run;
    use anyhow::Result;

    use crate::postgres::harness::{CLIENTS, Packages, compare_client_in};

    const TOOLS: Packages = ("postgres-tools", include_str!("../../../python/postgres-tool-requirements.txt"));
    const SUPERSET: Packages =
        ("postgres-superset", include_str!("../../../python/postgres-superset-requirements.txt"));
    const NPM: &str = "drizzle-kit@0.31.11 drizzle-orm@0.45.4 knex@3.3.0 pg@8.23.1 typeorm@1.1.4";

    async fn compare_in_node(module: &str) -> Result<()> {
        let modules = tokio::task::spawn_blocking(|| crate::npm::install(NPM, "")).await??;
        compare_client_in(CLIENTS, module, &[&modules.to_string_lossy()]).await
    }

    #[test]
    fn django_migrates_and_queries() {
        run(compare_client_in(TOOLS, "tools.django_tool", &[]));
    }

    #[test]
    fn alembic_migrates_and_finds_no_change() {
        run(compare_client_in(TOOLS, "tools.alembic_tool", &[]));
    }

    #[test]
    fn flyway_migrates_and_cleans() {
        run(compare_client_in(CLIENTS, "tools.flyway_tool", &[]));
    }

    #[test]
    fn liquibase_updates_and_rolls_back() {
        run(compare_client_in(CLIENTS, "tools.liquibase_tool", &[]));
    }

    #[test]
    fn hibernate_updates_its_schema_and_queries() {
        run(compare_client_in(CLIENTS, "tools.hibernate_tool", &[]));
    }

    #[test]
    fn dbt_follows_schema_changes() {
        run(compare_client_in(CLIENTS, "tools.dbt_tool", &[]));
    }

    #[test]
    fn dlt_loads_new_columns() {
        run(compare_client_in(TOOLS, "tools.dlt_tool", &[]));
    }

    #[test]
    fn sqlmesh_applies_plans() {
        run(compare_client_in(TOOLS, "tools.sqlmesh_tool", &[]));
    }

    #[test]
    fn knex_migrates_and_queries() {
        run(compare_in_node("tools.knex_tool"));
    }

    #[test]
    fn typeorm_synchronizes_and_queries() {
        run(compare_in_node("tools.typeorm_tool"));
    }

    #[test]
    fn drizzle_migrates_and_queries() {
        run(compare_in_node("tools.drizzle_tool"));
    }

    #[test]
    fn superset_browses_and_charts() {
        run(compare_client_in(SUPERSET, "tools.superset_tool", &[]));
    }
}
