//! The limit on the fields of nested types, which each constructor checks.
use ancho_core::dialect::SqlDialect;
use datafusion::logical_expr::LogicalPlan;

use super::database::Database;

#[tokio::test]
async fn a_type_that_doubles_is_refused_at_the_step_that_exceeds_the_limit() {
    let database = Database::new(SqlDialect::default());
    for double in [
        "struct(a, a)",
        "named_struct('x', a, 'y', a)",
        "{x: a, y: a}",
        "make_array(struct(a, a))",
        "map(make_array(a), make_array(a))",
    ] {
        let sql = (0..16).fold("SELECT 1 AS a".to_owned(), |inner, _| format!("SELECT {double} AS a FROM ({inner}) t"));
        let error = database.plan(&sql).await.map(drop).unwrap_err().error;
        assert!(error.sqlstate() == "54001" && error.message.contains("nested fields"), "{double}: {error}");
    }
}

#[tokio::test]
async fn the_optimizer_sees_through_a_constructor() {
    let database = Database::new(SqlDialect::default());
    let sql = "SELECT get_field(named_struct('x', value), 'x') AS v FROM range(3)";
    let plan = database.plan(sql).await.map_err(|located| located.error).unwrap();
    let is_wrapped = |plan: &LogicalPlan| format!("{plan:?}").contains("Constructor(");
    assert!(is_wrapped(&plan) && !is_wrapped(&database.session.optimize(&plan).unwrap()), "{plan:?}");
}
