//! Everyday mistakes: PostgreSQL's errors, on each port and in both dialects.
use ancho_integration::client::Client as Flight;
use anyhow::{Context, Result};
use tokio_postgres::{Client, Error};

/// What programs read of an error.
fn fields(error: Option<&Error>, has_position: bool) -> Option<String> {
    let Some(error) = error?.as_db_error() else { return Some(format!("{error:?}")) };
    let state = error.code().code();
    Some(format!("{state} {:?}", error.position().filter(|_| has_position)))
}

/// Runs `mistakes.sql` on both.
pub(super) async fn differences(ancho: &Client, oracle: &Client) -> Vec<String> {
    let mut differences = Vec::new();
    for line in include_str!("mistakes.sql").lines().filter(|line| !line.starts_with("--")) {
        let (sql, has_position) = (line.trim_start_matches("^ ").replace("\\n", "\n"), line.starts_with('^'));
        let (found, expected) = (ancho.batch_execute(&sql).await.err(), oracle.batch_execute(&sql).await.err());
        let expected = fields(expected.as_ref(), has_position);
        if fields(found.as_ref(), has_position) != expected {
            differences.push(format!("{sql}\n  expected {expected:?}\n     found {found:?}"));
        }
    }
    differences
}

/// Errors of the cluster state, the planner and an executor, on the tables of `mistakes.sql`.
pub(super) async fn check_flight(flight: &Flight) -> Result<()> {
    for (sql, state, text) in [
        ("CREATE SCHEMA errs", "42P06", "schema errs already exists at Line: 1, Column: 15"),
        ("UPDATE errs.p SET age = 1, age = 2", "42601", "column age is set twice at Line: 1, Column: 28"),
        ("DELETE FROM errs.p WHERE name::int = 1 AND id < 2", "22P02", "'ann' cannot be read as Int32"),
        (
            "UPDATE errs.p SET age = -1",
            "23514",
            "a row of table errs.p violates constraint p_age_check: CHECK (age >= 0)",
        ),
    ] {
        for dialect in ["ancho", "postgresql"] {
            flight.update(&format!("SET dialect = '{dialect}'")).await?;
            let error = flight.update(sql).await.err().context(sql)?.error;
            assert_eq!(error.sqlstate(), state, "{dialect}: {sql}");
            assert_eq!(error.message, text);
        }
    }
    Ok(())
}
