//! Runs queries on unmodified DataFusion, to tell whether a workaround is still needed.
use arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::{
    error::Result,
    prelude::{SessionConfig, SessionContext},
};

pub(crate) use self::Wrong::{Fails, Rows};

/// What DataFusion does instead of answering correctly.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Wrong<'a> {
    /// It answers with these rows.
    Rows(&'a [&'a str]),
    /// It fails with an error that contains this text.
    Fails(&'a str),
}

/// Passes while DataFusion answers the last of `statements` as `wrong` says, and not with the rows of `right`.
///
/// A row is written as its values joined by `|`, with `NULL` for null. Rows are compared in order only if the query
/// ends with an `ORDER BY`.
pub(crate) async fn still_wrong(statements: &[&str], right: &[&str], wrong: Wrong<'_>) {
    still_wrong_in(&context(), statements, right, wrong).await;
}

/// Like [`still_wrong`], in a session that the caller has prepared.
pub(crate) async fn still_wrong_in(context: &SessionContext, statements: &[&str], right: &[&str], wrong: Wrong<'_>) {
    let (query, setup) = statements.split_last().expect("a query");
    for statement in setup {
        rows(context, statement).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
    }
    let same = |answer: &[String], expected: &[&str]| {
        let (mut answer, mut expected) = (answer.to_vec(), expected.to_vec());
        if !is_ordered(query) {
            answer.sort_unstable();
            expected.sort_unstable();
        }
        answer == expected
    };
    match (rows(context, query).await.map_err(|error| error.to_string()), wrong) {
        (Ok(answer), _) if same(&answer, right) => {
            panic!("DataFusion answers this correctly now; remove the workaround: {query}")
        }
        (Ok(answer), Rows(expected)) if same(&answer, expected) => {}
        (Err(error), Fails(expected)) if error.contains(expected) => {}
        (outcome, _) => panic!("DataFusion is wrong in another way than {wrong:?}: {query} gives {outcome:?}"),
    }
}

/// A session with none of Ancho's rules or functions.
pub(crate) fn context() -> SessionContext {
    let mut config = SessionConfig::new().with_target_partitions(2);
    config.options_mut().sql_parser.parse_float_as_decimal = true;
    SessionContext::new_with_config(config)
}

fn is_ordered(query: &str) -> bool {
    query.rsplit_once("ORDER BY").is_some_and(|(_, rest)| rest.matches(')').count() == rest.matches('(').count())
}

/// The rows of a statement, as [`still_wrong`] writes them.
pub(crate) async fn rows(context: &SessionContext, sql: &str) -> Result<Vec<String>> {
    let options = FormatOptions::new().with_null("NULL");
    let mut rows = Vec::new();
    for batch in context.sql(sql).await?.collect().await? {
        let columns = batch.columns().iter().map(|column| ArrayFormatter::try_new(column, &options));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        for row in 0..batch.num_rows() {
            rows.push(columns.iter().map(|column| column.value(row).to_string()).collect::<Vec<_>>().join("|"));
        }
    }
    Ok(rows)
}

/// Two small tables with NULLs, `t` and `u`.
pub(crate) const TABLES: [&str; 2] = [
    "CREATE TABLE t (id INT, k INT, x INT, s TEXT, d DECIMAL(10, 3)) AS VALUES (1, 1, 10, 'a', 1.234), \
     (2, 1, NULL, 'b', 1.239), (3, 2, 5, NULL, 2.5), (4, NULL, 7, 'a', NULL), (5, 3, 1, 'c', -0.5)",
    "CREATE TABLE u (id INT, k INT) AS VALUES (1, 1), (2, NULL), (3, 4), (4, 1)",
];

/// Like [`still_wrong`], for a query over [`TABLES`].
pub(crate) async fn still_wrong_on_tables(query: &str, right: &[&str], wrong: Wrong<'_>) {
    still_wrong(&[TABLES[0], TABLES[1], query], right, wrong).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_named_failure_passes() {
        for (query, wrong, told) in [
            ("SELEC 1", Rows(&["2"]), "another way"),
            ("SELEC 1", Fails("Divide by zero"), "another way"),
            ("SELECT 3", Rows(&["2"]), "another way"),
            ("SELECT 3", Fails("Divide by zero"), "another way"),
            ("SELECT 1", Rows(&["2"]), "remove the workaround"),
        ] {
            let panic = tokio::spawn(still_wrong_on_tables(query, &["1"], wrong)).await.unwrap_err();
            assert!(panic.to_string().contains(told), "{panic}");
        }
    }
}
