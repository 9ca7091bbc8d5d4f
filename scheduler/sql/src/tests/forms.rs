//! The SQL that DataFusion's planner lacks, and its limits.
use std::sync::Arc;

use ancho_core::{
    dialect::SqlDialect,
    error::{Condition, Culprit, Error},
};
use arrow::array::{Float64Array, Int64Array, RecordBatch};
use datafusion::{
    logical_expr::sqlparser::{
        ast::{DataType, Statement as Sql},
        dialect::GenericDialect,
        parser::Parser,
    },
    physical_plan::collect,
};
use datafusion_proto::bytes::{physical_plan_from_bytes, physical_plan_to_bytes};

use super::database::{Database, Definitions, lines, on_large_stack};
use crate::{
    ast::clauses::restore_cross_joins,
    bind::{BindError, Sought, SqlFunction},
    logical::parameters::bind,
    parse::parse_query,
    passes,
};

const CASES: &str = include_str!("forms.txt");

/// The header of each case, its statement and its result.
fn cases() -> impl Iterator<Item = (&'static str, &'static str, Vec<&'static str>)> {
    CASES.split("\n\n").filter_map(|case| {
        let mut lines = case.lines().filter(|line| !line.starts_with('#'));
        let (header, sql) = lines.next()?.split_once(": ")?;
        Some((header, sql, lines.collect()))
    })
}

pub(super) async fn database(dialect: SqlDialect) -> Database {
    let mut database = Database::new(dialect);
    for (_, sql, _) in cases().filter(|(header, ..)| *header == "setup") {
        database.change(sql).await.unwrap();
    }
    let mut definitions = Definitions::default();
    definitions.keys.insert("x".to_owned(), vec!["id".to_owned()]);
    let (int, text) = (DataType::Int(None), DataType::Text);
    for (name, parameter, returns, body) in [
        ("half", Some("n"), &int, "n / 2"),
        ("greet", Some("who"), &text, "concat('hi ', $1)"),
        ("forever", Some("n"), &int, "forever(n)"),
        ("peek", None, &int, "id"),
    ] {
        let function = SqlFunction {
            parameters: Vec::from_iter(parameter.map(|name| (name.to_owned(), returns.clone()))),
            returns: returns.clone(),
            is_strict: name == "greet",
            dialect: SqlDialect::PostgreSql,
            body: Parser::new(&GenericDialect).try_with_sql(body).unwrap().parse_expr().unwrap(),
        };
        definitions.functions.insert(name.to_owned(), Arc::new(function));
    }
    database.define(definitions);
    database
}

pub(super) async fn rows(database: &Database, sql: &str) -> Result<Vec<String>, BindError> {
    Ok(lines(&database.run(&database.plan(sql).await?).await?))
}

#[test]
fn each_form_has_the_rows_of_its_reference() {
    on_large_stack(|| async {
        let mut wrong = Vec::new();
        for dialect in [SqlDialect::Ancho, SqlDialect::PostgreSql] {
            let database = database(dialect).await;
            for (_, sql, expected) in
                cases().filter(|(header, ..)| header.starts_with("both") || header.starts_with(dialect.name()))
            {
                let mut message = String::new();
                let actual = rows(&database, sql).await.unwrap_or_else(|BindError { error, span }| {
                    message.clone_from(&error.message);
                    vec![format!("error {} at {}:{}", error.sqlstate(), span.start.line, span.start.column)]
                });
                if actual != expected {
                    wrong.push(format!("{}: {sql}\n  {actual:?} {message}\n  instead of {expected:?}", dialect.name()));
                }
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    });
}

#[tokio::test]
async fn the_position_of_an_error_reaches_clients() {
    let error = rows(&database(SqlDialect::Ancho).await, "SELECT id,\n  nme FROM x").await.unwrap_err().with_position();
    assert!(error.has_condition(Condition::UnknownColumn));
    assert!(matches!(error.culprit(), Some(Culprit::Token(2, 3, _))), "{error}");
}

#[test]
fn errors_after_binding_are_located() {
    on_large_stack(|| async {
        for dialect in [SqlDialect::Ancho, SqlDialect::PostgreSql] {
            for (wrong, column, state) in [
                ("NOT CASE WHEN id = 1 THEN true ELSE ARRAY[1] END", 5, "42804"),
                ("CASE WHEN id = 1 THEN 1.5 ELSE true END", 1, "42804"),
                ("CASE WHEN id = 1 THEN true WHEN id = 2 THEN NULL ELSE id END", 1, "42804"),
                ("CASE WHEN id = 1 THEN CASE WHEN id = 2 THEN 1 ELSE 2 END ELSE true END", 1, "42804"),
                ("CASE WHEN id = 1 THEN 'a' WHEN id = 2 THEN id ELSE true END", 1, ""),
                ("CASE WHEN id = $1 THEN id ELSE true END", 1, "42804"),
                ("id IN (now(), now())", 1, "42883"),
                ("id BETWEEN now() AND now()", 1, "42883"),
                ("1, (id > 1)::date", 5, "42846"),
                ("1 + ntile(0) OVER ()", 5, ""),
                ("1, nth_value(id, id) OVER ()", 4, ""),
                ("1, quantile_cont(id, 2) OVER ()", 4, ""),
                ("1, quantile_disc(id, 2) OVER ()", 4, ""),
                ("try('a'::int), 'a'::text, 1 + 'a'::int", 31, ""),
            ] {
                let mut database = database(dialect).await;
                let sql = format!("SELECT id,\n{wrong} FROM x");
                let error = rows(&database, &sql).await.unwrap_err().error;
                database.session.config_mut().set_extension(Arc::new(Sought::of(&error, None).unwrap()));
                let BindError { error, span } = database.plan(&sql).await.unwrap_err();
                assert_eq!((span.start.line, span.start.column), (2, column), "{wrong}: {error}");
                assert!(state.is_empty() || error.sqlstate() == state, "{wrong}");
            }
        }
    });
}

#[test]
fn deep_nests_keep_their_names_short() {
    on_large_stack(|| async {
        let database = database(SqlDialect::Ancho).await;
        for (form, named) in [
            ("ifnull(#, id)", "nvl(#,x.id)"),
            ("CASE WHEN id IS NULL THEN abs(#) END", "CASE WHEN x.id IS NULL THEN abs(#) END"),
        ] {
            let nested = |form: &str, id: &str| (0..30).fold(id.to_owned(), |inner, _| form.replace('#', &inner));
            let plan = database.plan(&format!("SELECT {} FROM x", nested(form, "id"))).await.unwrap();
            assert_eq!(*plan.schema().field(0).name(), nested(named, "x.id"));
        }
    });
}

#[tokio::test]
async fn a_parameter_in_values_has_the_type_of_its_value() {
    let database = database(SqlDialect::Ancho).await;
    let given = RecordBatch::try_from_iter([("$1", Arc::new(Float64Array::from(vec![2.5])) as _)]).unwrap();
    for (sql, expected) in [
        ("VALUES ($1), (2)", Some(["2.5", "2.0"])),
        ("SELECT * FROM (VALUES (-$1), (0.25)) t", Some(["-2.5", "0.25"])),
        ("SELECT $1 FROM (VALUES (1)) t", None),
        ("INSERT INTO x (id) VALUES ($1)", None),
    ] {
        let statement = database.parse(sql).unwrap().0;
        let session = passes::with_parameter_types(&database.session, &statement, Some(&given));
        assert_eq!(session.is_some(), expected.is_some(), "{sql}");
        if let Some((session, expected)) = session.zip(expected) {
            let plan = passes::run_on_plan(passes::plan(&session, statement).await.unwrap()).unwrap();
            let found = lines(&database.run(&bind(plan, Some(&given)).unwrap()).await.unwrap());
            let number = |text: &str| text.parse::<f64>().ok();
            assert_eq!(Vec::from_iter(found.iter().map(|own| number(own))), expected.map(number), "{sql}");
        }
    }
}

#[tokio::test]
async fn only_postgresql_inserts_fewer_values_than_columns() {
    let (ancho, postgresql) = (database(SqlDialect::Ancho).await, database(SqlDialect::PostgreSql).await);
    for source in ["SELECT * FROM (SELECT name, tags FROM x) q", "VALUES ('a', 'b')", "(SELECT 'a', 'b')"] {
        let sql = format!("INSERT INTO sales {source}");
        assert_eq!(postgresql.plan(&sql).await.unwrap().schema().field_names(), ["shop", "month"]);
        assert!(ancho.plan(&sql).await.unwrap_err().error.has_condition(Condition::Syntax));
        let listed = format!("INSERT INTO sales (shop, month, amount) {source}");
        assert!(postgresql.plan(&listed).await.unwrap_err().error.has_condition(Condition::Syntax));
    }
}

#[tokio::test]
async fn sql_that_ancho_wrote_has_no_position() {
    let session = database(SqlDialect::Ancho).await.session;
    let statement = passes::of_query(parse_query("SELECT nme FROM x").unwrap()).unwrap();
    let error = passes::plan(&session, statement).await.unwrap_err();
    assert!(error.has_condition(Condition::UnknownColumn));
    assert!(!matches!(error.culprit(), Some(Culprit::Token(..))), "{error}");
}

#[tokio::test]
async fn a_wrong_call_of_a_template_says_what_it_takes() {
    let database = database(SqlDialect::Ancho).await;
    for (call, expected) in [
        ("iff(true, 1)", "iff takes 3 arguments, not 2"),
        ("to_varchar()", "to_varchar takes 1 or 2 arguments, not 0"),
        ("try(1, 2)", "try takes 1 argument, not 2"),
        ("iff(true, 1, 2) OVER ()", "iff takes only plain arguments"),
    ] {
        let error = Error::from(database.plan(&format!("SELECT {call}")).await.unwrap_err());
        assert!(error.has_condition(Condition::UnknownFunction) && error.message.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_column_of_units_hides_the_unit_of_its_name() {
    let database = database(SqlDialect::Ancho).await;
    let sql = "SELECT datediff(month, DATE '2024-01-01', DATE '2024-03-01') FROM (SELECT # AS month) q";
    assert_eq!(rows(&database, &sql.replace('#', "'day'")).await.unwrap(), ["60"]);
    assert_eq!(rows(&database, &sql.replace('#', "1")).await.unwrap(), ["2"]);
}

#[tokio::test]
async fn a_stored_join_without_a_condition_stays_a_cross_join() {
    let database = database(SqlDialect::Ancho).await;
    let mut view = Sql::Query(parse_query("SELECT count(*) FROM x JOIN sales").unwrap());
    restore_cross_joins(&mut view);
    assert_eq!(rows(&database, &view.to_string()).await.unwrap(), ["20"]);
}

#[test]
fn json_is_merged_in_a_long_chain() {
    on_large_stack(|| async {
        for dialect in [SqlDialect::Ancho, SqlDialect::PostgreSql] {
            let members = String::from_iter((0..1000).map(|n| format!(" || '{{\"k{}\": {n}}}'", n % 2)));
            let sql = format!("SELECT m->>'k0', m->>'k1', m->>'a' FROM (SELECT j{members} AS m FROM x WHERE id = 1) q");
            assert_eq!(rows(&database(dialect).await, &sql).await.unwrap(), ["998, 999, 1"]);
        }
    });
}

#[tokio::test]
async fn the_limit_of_a_lateral_subquery_can_be_a_parameter() {
    let database = database(SqlDialect::PostgreSql).await;
    let sql = "SELECT a.id, l.id FROM x a LEFT JOIN LATERAL (SELECT id FROM x b WHERE b.boss = a.id ORDER BY id LIMIT $1) l \
               ON true WHERE a.id < 3 ORDER BY 1, 2";
    for (count, expected) in [(Some(1), &["1, 2", "2, NULL"][..]), (None, &["1, 2", "1, 3", "2, NULL"])] {
        let values = RecordBatch::try_from_iter([("$1", Arc::new(Int64Array::from(vec![count])) as _)]).unwrap();
        let plan = bind(database.plan(sql).await.unwrap(), Some(&values)).unwrap();
        assert_eq!(lines(&database.run(&plan).await.unwrap()), expected);
    }
}

#[tokio::test]
async fn a_plan_with_lambdas_can_be_sent_to_an_executor() {
    let database = database(SqlDialect::Ancho).await;
    let sql = "SELECT transform(filter([1, 2, 3], v -> v <> id), v -> v * id) FROM x WHERE id = 2";
    let plan = database.session.create_physical_plan(&database.plan(sql).await.unwrap()).await.unwrap();
    let task = database.session.task_ctx();
    let received = physical_plan_from_bytes(&physical_plan_to_bytes(plan).unwrap(), &task).unwrap();
    assert_eq!(lines(&collect(received, task).await.unwrap()), ["[2, 6]"]);
}

#[test]
fn forms_that_repeat_their_arguments_cannot_grow_without_bound() {
    on_large_stack(|| async {
        let database = database(SqlDialect::Ancho).await;
        let nested = |form: &str| (0..40).fold("id".to_owned(), |inner, _| form.replace('#', &inner));
        let aliases = String::from_iter((0..40).map(|n| format!(", a{n} + a{n} AS a{}", n + 1)));
        for items in [nested("date_trunc('decade', #)"), nested("(#) > ALL ([true])"), format!("id AS a0{aliases}")] {
            let error = Error::from(database.plan(&format!("SELECT {items} FROM x")).await.unwrap_err());
            assert!(error.has_condition(Condition::TooComplex), "{error}");
        }
    });
}

#[test]
fn sql_functions_are_limited_in_depth_and_growth() {
    on_large_stack(|| async {
        let mut definitions = Definitions::default();
        let chain = (2..=33).map(|level| (format!("f{level}"), format!("f{}(n)", level - 1)));
        let others = [("f1", "n"), ("twice", "n + n")].map(|(name, body)| (name.to_owned(), body.to_owned()));
        for (name, body) in chain.chain(others) {
            let function = SqlFunction {
                parameters: vec![("n".to_owned(), DataType::Int(None))],
                returns: DataType::Int(None),
                is_strict: false,
                dialect: SqlDialect::PostgreSql,
                body: Parser::new(&GenericDialect).try_with_sql(&body).unwrap().parse_expr().unwrap(),
            };
            definitions.functions.insert(name, Arc::new(function));
        }
        let mut database = Database::new(SqlDialect::Ancho);
        database.define(definitions);
        let doubled = |levels: usize| format!("SELECT {}1{}", "twice(".repeat(levels), ")".repeat(levels));
        assert_eq!(rows(&database, "SELECT f32(7)").await.unwrap(), ["7"]);
        assert_eq!(rows(&database, &doubled(6)).await.unwrap(), ["64"]);
        for sql in ["SELECT f33(7)", &doubled(14)] {
            let error = Error::from(database.plan(sql).await.unwrap_err());
            assert!(error.has_condition(Condition::TooComplex), "{error}");
        }
    });
}

/// Statements of few tokens are planned on a thread's own stack.
#[tokio::test]
async fn a_short_statement_of_many_levels_fits_a_small_stack() {
    let database = database(SqlDialect::PostgreSql).await;
    for sql in [
        format!("SELECT id{} FROM x", "::int".repeat(100)),
        format!("SELECT {}1{}", "(SELECT ".repeat(15), ")".repeat(15)),
        format!("SELECT {}id{} FROM x", "abs(".repeat(90), ")".repeat(90)),
        format!("SELECT * FROM {}x{}", "(SELECT * FROM ".repeat(60), ") q".repeat(60)),
    ] {
        let (statement, _) = database.parse(&sql).unwrap();
        database.bound(statement).await.unwrap();
    }
}
