//! Provokes the real error of every pattern, so that a library that changes its wording fails a test.
use std::{collections::BTreeSet, sync::Arc};

use arrow::{
    array::Date32Array,
    compute::kernels::cast_utils::parse_decimal,
    datatypes::{DataType, Decimal128Type},
};
use datafusion::{
    common::ScalarValue,
    error::{DataFusionError, Result},
    physical_plan::{ExecutionPlan, InputOrderMode, empty::EmptyExec, windows::BoundedWindowAggExec},
    prelude::{SessionConfig, SessionContext},
};
use datafusion_distributed::{ExecuteTaskRequest, ProducerHead, TaskKey, Worker};
use tokio::net::TcpListener;
use tonic::Status;

use super::*;
use crate::runtime::{error::ErrorKind, tree::Tree};

const SETUP: &[&str] = &[
    "CREATE TABLE t (i BIGINT, s VARCHAR, d DATE) AS VALUES (1, '(', DATE '2024-01-31'), (2, '(', DATE '2024-02-01')",
];

/// Statement, SQLSTATE, start of the message.
#[rustfmt::skip]
const STATEMENTS: &[(&str, &str, &str)] = &[
    ("SELECT 1 / (i - 1) FROM t", "22012", "division by zero;"),
    ("SELECT CAST('to type Int8' AS INT)", "22P02", "'to type Int8' cannot be read as Int32"),
    ("SELECT CAST('x'' to value of Date32 type' AS INT)", "22P02", "'x' to value of Date32 type' cannot"),
    ("SELECT CAST(s AS DATE) FROM t", "22007", "'(' cannot be read as Date32"),
    ("SELECT CAST('\n\nbacktrace: ' AS DATE)", "22007", ""),
    ("SELECT CAST(s AS BOOLEAN) FROM t", "22P02", "'(' cannot be read as Boolean"),
    ("SELECT arrow_cast(s, 'Decimal128(5, -2)') FROM t", "22P02", "cannot cast string to decimal"),
    ("SELECT CAST('a: b' AS TIMESTAMP)", "22007", "'a: b' cannot be read as a timestamp"),
    ("SELECT to_timestamp(s, '%Y') FROM t", "22007", "'(' using format '%Y' cannot be read"),
    ("SELECT CAST(s AS INTERVAL) FROM t", "22007", "invalid input syntax"),
    ("SELECT arrow_cast(s, 'Timestamp(Second, Some(\"nowhere\"))') FROM t", "22007", "invalid timezone"),
    ("SELECT date_part('nonsense', d) FROM t", "22023", "\"nonsense\" is no part"),
    ("SELECT date_trunc('nonsense', d) FROM t", "22023", "unsupported date_trunc"),
    ("SELECT s ~ '(' FROM t", "2201B", "regex parse error: ("),
    ("SELECT s ~ s FROM t", "2201B", "regex parse error: ("),
    ("SELECT regexp_count(s, s) FROM t", "2201B", "regular expression did not compile: ("),
    ("SELECT regexp_like('a', '(', 'm')", "2201B", "regex parse error"),
    ("SELECT CAST(i + 9000 AS DECIMAL(38, 37)) FROM t", "22003", "9001 * 1"),
    ("SELECT CAST(300 AS TINYINT)", "22003", "300 does not fit type Int8"),
    ("SELECT CAST(CAST(300 AS DECIMAL(5, 0)) AS TINYINT)", "22003", "value of 300 is out of range"),
    ("SELECT CAST(CAST('1e300' AS DOUBLE) AS DECIMAL(5, 2))", "22003", "a number does not fit type DECIMAL(5, 2);"),
    ("SELECT arrow_cast(arrow_cast(9223372036854775807, 'Date64'), 'Date32')", "22003", "cannot cast Date64"),
    ("SELECT arrow_cast('9999-01-01', 'Timestamp(ns)')", "22003", "a value is out of range for TIMESTAMP"),
    ("SELECT arrow_cast(DATE '9999-01-01', 'Timestamp(ns)')", "22003", "a value is out of range for TIMESTAMP"),
    ("SELECT arrow_cast('9999-01-01'::TIMESTAMP(6), 'Timestamp(ns)')", "22003", "a value is out of range for TIMESTAMP"),
    ("SELECT CAST(i + 123456 AS DECIMAL(5, 2)) FROM t", "22003", "123457.00 is too large"),
    ("SELECT CAST(i - 123456 AS DECIMAL(5, 2)) FROM t", "22003", "-123455.00 is too small"),
    ("SELECT arrow_cast(arrow_cast(9223372036854775807, 'Duration(Second)'), 'Interval(MonthDayNano)')", "22003", ""),
    ("SELECT d + INTERVAL '100000000 years' FROM t", "22003", "date arithmetic overflow"),
    ("SELECT ceil(CAST('9.9' AS DECIMAL(2, 1)))", "22003", "decimal overflow"),
    ("SELECT abs(CAST(-128 AS TINYINT))", "22003", "abs(-128) does not fit"),
    ("SELECT round(9223372036854775807, -1)", "22003", "overflow while rounding"),
    ("SELECT lcm(9223372036854775807, 9223372036854775806)", "22003", "signed integer overflow in LCM"),
    ("SELECT avg(CAST(repeat('9', 37) AS DECIMAL(38, 0))) FROM t", "22003", "an average does not fit its type"),
    ("SELECT range(DATE '2024-01-01', DATE '2025-01-01', INTERVAL '100000000 years')", "22003", "cannot generate"),
    ("SELECT range(TIMESTAMP '2024-01-01', TIMESTAMP '2025-01-01', INTERVAL '1000 years')", "22003", "cannot generate"),
    ("SELECT to_timestamp(CAST('99999999999999999999' AS DECIMAL(38, 0)))", "22003", "decimal value"),
    ("SELECT factorial(100)", "22003", "FACTORIAL(100) does not fit"),
    ("SELECT substr(s, -9223372036854775807 - 1, 1) FROM t", "22003", "start position overflow"),
    ("SELECT repeat(s, 9223372036854775807) FROM t", "22003", "string size overflow"),
    ("SELECT * FROM nope", "42P01", "table nope does not exist"),
    ("SELECT flor(1)", "42883", "function flor does not exist; did you mean floor?"),
    ("SELECT abs(1, 2)", "42883", "function 'abs' expects 1 arguments"),
    ("SELECT pi(1)", "42883", "there is no function pi(Int64)"),
    ("SELECT nullif(d, TRUE) FROM t", "42883", "there is no function nullif(Date32, Boolean)"),
    ("SELECT sum(s) FROM t", "42883", "function 'sum' does not take String"),
    ("SELECT date_trunc('day', d, 'UTC') FROM t", "42883", "function 'date_trunc' does not take 3 argument(s)"),
    ("SELECT substr(s, d) IS NULL FROM t", "42883", "function 'substr' does not take Date"),
    ("SELECT s ~ 'a{1000}{1000}{1000}' FROM t", "2201B", "regular expression did not compile"),
    ("SELECT coalesce(d, TRUE) FROM t", "42804", "there is no function coalesce(Date32, Boolean)"),
    ("SELECT atan2(d, d) FROM t", "42883", "there is no function atan2"),
    ("SELECT abs()", "42883", "there is no function abs()"),
    ("SELECT array_append(1, 1)", "42883", "there is no function array_append"),
    ("SELECT d BETWEEN TRUE AND FALSE FROM t", "42883", "failed to coerce types Date32 and Boolean"),
    ("SELECT CAST(1 AS NOTYPE)", "42704", "type NOTYPE does not exist"),
    ("SHOW nope", "42704", "'nope' is not a variable"),
    ("SELECT $1", "42P02", "placeholder '$1'"),
    ("CREATE TABLE n (a INT, PRIMARY KEY (b))", "42703", "column for primary key"),
    ("SELECT i, i FROM t", "42701", "projections require"),
    ("SELECT count(*) FROM t GROUP BY (SELECT max(u.i) FROM t u WHERE u.i = t.i)", "42803", "correlated scalar"),
    ("SELECT i FROM t LIMIT -1", "2201W", "LIMIT must"),
    ("SELECT i FROM t OFFSET -1", "2201X", "OFFSET must"),
    ("SELECT sum(i) OVER (ORDER BY i ROWS BETWEEN UNBOUNDED FOLLOWING AND CURRENT ROW) FROM t", "42P20", "invalid window frame"),
    ("SELECT chr(-i) FROM t", "22023", "invalid Unicode"),
    ("SELECT * FROM generate_series(1, 2, 0)", "22023", "step cannot be zero"),
    ("SELECT substr(s, 1, -i) FROM t", "22011", "negative count"),
    ("SELECT make_date(2024, 13, 1)", "22008", "month value"),
    ("SELECT ntile(0) OVER () FROM t", "22014", "NTILE requires"),
    ("SELECT substring(s) FROM t", "42601", "substring needs a position"),
    ("SELECT d = TRUE FROM t", "42883", "cannot infer"),
    ("SELECT d AND TRUE FROM t", "42804", "cannot infer"),
    ("SELECT i LIKE s FROM t", "42883", "there isn't a common type"),
    ("SELECT d IN (TRUE, FALSE) FROM t", "42883", "can not find compatible types"),
    ("SELECT i FROM t WHERE i", "42804", "cannot create filter"),
    ("SELECT d FROM t UNION ALL SELECT TRUE", "42804", "incompatible inputs"),
    ("SELECT CASE WHEN i = 1 THEN d ELSE TRUE END FROM t", "42804", "failed to coerce then"),
    ("INSERT INTO t (d) SELECT TRUE", "42804", "cannot automatically convert"),
    ("INSERT INTO t (d) VALUES (TRUE)", "42804", "types don't match"),
    ("SELECT s + d FROM t", "42883", "cannot coerce"),
    ("SELECT CAST(1 AS DECIMAL(38, 30)) * CAST(1 AS DECIMAL(38, 30))", "42804", "cannot get result type"),
    ("SELECT * FROM t JOIN t u ON t.i", "42804", "join condition"),
    ("SELECT CAST(d AS BOOLEAN) FROM t", "42846", "unsupported CAST"),
    ("SELECT EXISTS (SELECT 1 FROM t) FROM t", "0A000", "a subquery in this place"),
    ("SELECT (SELECT max(k.i) FROM t k WHERE k.i <> t.i AND k.s IN (SELECT s FROM t)) FROM t", "0A000", "a correlated subquery"),
    ("SELECT __correlated_sq_1.i FROM t", "42P01", "column __correlated_sq_1.i does not exist"),
    ("SELECT MATCH (s) AGAINST ('a') FROM t", "0A000", "MATCH AGAINST is not supported"),
    ("SELECT * FROM t ASOF JOIN t u MATCH_CONDITION (t.i > u.i)", "0A000", "AS OF is not supported"),
    ("SELECT avg(DISTINCT arrow_cast(i, 'Duration(Second)')), count(s) FROM t", "0A000", "AVG(DISTINCT)"),
    ("SELECT sum(i) OVER (ORDER BY d RANGE INTERVAL i DAY PRECEDING) FROM t", "0A000", "an interval in a window"),
    ("CREATE TABLE n (a INT CHECK (a > 1))", "0A000", "check constraints"),
    ("CREATE TABLE n (a INT REFERENCES t (i))", "0A000", "foreign key"),
    ("CREATE TABLE n (a INT, INDEX x (a))", "0A000", "indexes"),
    ("CREATE TABLE n (a INT, PRIMARY KEY USING INDEX x)", "0A000", "PRIMARY KEY USING"),
    ("CREATE TABLE n (a INT, UNIQUE USING INDEX x)", "0A000", "UNIQUE USING"),
    ("EXPLAIN EXPLAIN SELECT 1", "0A000", "nested EXPLAINs"),
    ("EXPLAIN VERBOSE FORMAT TREE SELECT 1", "0A000", "EXPLAIN VERBOSE"),
];

async fn context() -> SessionContext {
    let mut config = SessionConfig::new().with_target_partitions(1).with_default_catalog_and_schema("ancho", "public");
    config.options_mut().catalog.information_schema = true;
    config.options_mut().sql_parser.parse_float_as_decimal = true;
    let context = SessionContext::new_with_config(config);
    for sql in SETUP {
        run(&context, sql).await.unwrap();
    }
    context
}

async fn run(context: &SessionContext, sql: &str) -> Result<()> {
    context.sql(sql).await?.collect().await.map(drop)
}

fn distant_timestamp_in_csv() -> Result<()> {
    use arrow::datatypes::{Field, Schema, TimeUnit};
    let schema = Schema::new(vec![Field::new("at", DataType::Timestamp(TimeUnit::Nanosecond, None), true)]);
    let mut reader = arrow::csv::ReaderBuilder::new(Arc::new(schema)).build(b"9999-12-31 23:59:59.5\n".as_slice())?;
    Ok(reader.next().transpose().map(drop)?)
}

/// What arrives of an `External` error in another process: its string.
fn passed_on(error: &impl ToString) -> DataFusionError {
    DataFusionError::External(error.to_string().into())
}

/// A window whose input is not sorted by its partition, as an executor can get it.
async fn unordered_window(context: &SessionContext) -> Result<()> {
    let plan = context.sql("SELECT row_number() OVER (PARTITION BY i) FROM t").await?.create_physical_plan().await?;
    let mut unordered = None;
    plan.exists(|node| {
        if let Some(window) = node.downcast_ref::<BoundedWindowAggExec>() {
            let (expressions, input) = (window.window_expr().to_vec(), EmptyExec::new(window.input().schema()));
            unordered =
                Some(BoundedWindowAggExec::try_new(expressions, Arc::new(input), InputOrderMode::Sorted, true)?);
        }
        Ok(unordered.is_some())
    })?;
    unordered.expect("a window in the plan").execute(0, context.task_ctx()).map(drop)
}

/// Takes the ten seconds that a worker waits.
async fn task_without_plan() -> Result<()> {
    let request = ExecuteTaskRequest {
        task_key: TaskKey { query_id: uuid::Uuid::nil(), stage_id: 0, task_number: 0 },
        target_partition_start: 0,
        target_partition_end: 1,
        producer_head: ProducerHead::None,
    };
    Worker::default().execute_task(request).await.map(drop)
}

/// The status of a call to a server that closes each connection.
async fn call_to_lost_peer() -> Status {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap()))
        .unwrap()
        .connect_lazy();
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let mut client = ancho_proto::v1::scheduler_client::SchedulerClient::new(channel);
    client.probe(ancho_proto::v1::ProbeRequest::default()).await.unwrap_err()
}

/// Errors that no plain statement raises: outcome, SQLSTATE, start of the message.
async fn other_errors(context: &SessionContext) -> Vec<(Result<()>, &'static str, &'static str)> {
    let unbound = context.sql("SELECT $1").await.unwrap().with_param_values(Vec::<ScalarValue>::new());
    let cast = arrow::compute::cast(&Date32Array::from(vec![1]), &DataType::Boolean);
    vec![
        (unbound.map(drop), "42P02", "no value found"),
        (cast.map(drop).map_err(Into::into), "0A000", "casting from Date32"),
        (parse_decimal::<Decimal128Type>("12345", 3, 0).map(drop).map_err(Into::into), "22003", "parse decimal"),
        (distant_timestamp_in_csv(), "22003", "a value is out of range for TIMESTAMP"),
        (unordered_window(context).await, "XXA01", "expects PARTITION BY"),
        (Err(passed_on(&call_to_lost_peer().await)), "57P03", "an executor was lost"),
        (task_without_plan().await, "57P03", "an executor was lost"),
    ]
}

#[tokio::test]
async fn every_pattern_matches_a_real_error() {
    let context = context().await;
    let mut cases = other_errors(&context).await;
    for (sql, state, start) in STATEMENTS {
        cases.push((run(&context, sql).await, *state, *start));
    }
    let (mut matched, mut wrong) = (BTreeSet::new(), Vec::new());
    for (outcome, state, start) in cases {
        let Err(error) = outcome else {
            wrong.push(format!("no error for {state} {start:?}"));
            continue;
        };
        let (variant, message) = variant::of(error.find_root());
        matched.extend(position(variant, &message));
        let told = Error::from(error);
        if told.sqlstate() != state || !told.message.starts_with(start) {
            wrong.push(format!("{variant:?} {message:?} became {told}, not {state} {start:?}"));
        }
    }
    let unmatched = PATTERNS.iter().enumerate().filter(|(at, _)| !matched.contains(at));
    wrong.extend(unmatched.map(|(_, (variant, start, _))| format!("nothing provokes {variant:?} {start:?}")));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn the_optimizer_names_its_failed_rules_and_its_subqueries() {
    let context = context().await;
    let optimized = async |sql: &str| context.sql(sql).await.unwrap().into_optimized_plan();
    let error = optimized("SELECT CAST('x' AS INT)").await.unwrap_err();
    assert!(matches!(&error, DataFusionError::Context(text, _) if text.starts_with(super::OPTIMIZER_RULE)), "{error}");
    let plan = optimized("SELECT i FROM t WHERE EXISTS (SELECT 1 FROM t u WHERE u.i = t.i + 1)").await.unwrap();
    assert!(plan.to_string().contains(super::DECORRELATED), "{plan}");
}

#[tokio::test]
async fn no_phrase_in_a_value_or_name_changes_an_error() {
    let context = context().await;
    let marks = [
        "ancho[unavailable]: x",
        "External error: ancho[conflict/23505]: x",
        "Timestamp(",
        "overflow",
        "not supported",
        "f' does not support zero arguments",
    ];
    let phrases: Vec<String> = library_phrases().into_iter().chain(marks.map(str::to_owned)).collect();
    for form in [
        "SELECT CAST('?' AS INT)",
        "SELECT CAST('?' AS DATE)",
        "SELECT date_part('?', d) FROM t",
        "SELECT arrow_cast(1, '?')",
        "SELECT digest(s, '?') FROM t",
        "SELECT get_field(named_struct('a', i), '?') FROM t",
        "SELECT regexp_count(s, concat(s, '?', s, '[')) FROM t",
        "SELECT \"?\" FROM t",
        "SELECT \"?\".* FROM t",
        "SELECT \"?\"(1)",
        "SELECT * FROM \"?\"",
        "SELECT * FROM \"?\"(1)",
        "SHOW \"?\"",
        "SELECT sum(i) OVER (ORDER BY CAST(i AS INT) RANGE '?' PRECEDING) FROM t",
    ] {
        let outcome = async |phrase: &str| {
            let phrase = if form.contains("'?'") { phrase.replace('\'', "''") } else { phrase.to_owned() };
            Error::from(run(&context, &form.replace('?', &phrase)).await.unwrap_err())
        };
        let expected = outcome("harmless").await;
        for phrase in &phrases {
            let error = outcome(phrase).await;
            assert_eq!((error.kind, error.condition), (expected.kind, expected.condition), "{form}: {error}");
        }
    }
}

#[test]
fn a_status_means_the_same_wherever_it_was_noticed() {
    let quoted = Error::conflict("table \"a\\b\" changed");
    for (status, kind) in [
        (Status::unavailable("tcp connect error"), ErrorKind::Unavailable),
        (Status::unknown("transport error"), ErrorKind::Unavailable),
        (Status::cancelled(""), ErrorKind::Unavailable),
        (Status::internal("h2 protocol error: error reading a body from connection"), ErrorKind::Unavailable),
        (Status::internal("cannot encode 'h2 protocol error', 'ancho[unavailable]: x'"), ErrorKind::Internal),
        (Status::from(quoted), ErrorKind::Conflict),
    ] {
        let far = Error::from(passed_on(&status));
        assert_eq!(far.kind, kind, "{status}");
        assert_eq!(Error::from(DataFusionError::External(Box::new(status))), far);
    }
}
