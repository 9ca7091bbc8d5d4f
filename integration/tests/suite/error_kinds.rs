//! No value, name or `assert` message changes the kind, SQLSTATE or retryability of an error, wherever it arises.
use std::{collections::BTreeSet, time::Duration};

use ancho_core::error::{Condition, Error, ErrorKind, library_phrases};
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, gate, run, turns};
use anyhow::ensure;

const KINDS: [ErrorKind; 14] = [
    ErrorKind::Invalid,
    ErrorKind::OutOfRange,
    ErrorKind::NotFound,
    ErrorKind::AlreadyExists,
    ErrorKind::Unsupported,
    ErrorKind::Conflict,
    ErrorKind::Unavailable,
    ErrorKind::StaleRoute,
    ErrorKind::Exhausted,
    ErrorKind::Unknown,
    ErrorKind::Corrupt,
    ErrorKind::Cancelled,
    ErrorKind::Deadline,
    ErrorKind::Internal,
];

/// Whole errors as a library would pass them on, and words that follow a value in its messages.
const OTHER_PHRASES: &[&str] = &[
    "External error: ancho[unavailable]: x",
    "External error: code: 'The service is currently unavailable', message: \"tcp connect error\"",
    "External error: connection reset",
    "timed-out while waiting for the plan",
    "PARTITION BY expression to be ordered",
    "Selectivity is out of limit",
    "' to value of Date32 type",
    "to store in a Decimal",
    "f' does not support zero arguments",
    "Timestamp(",
    "overflow",
    "not supported",
    "Span(Location(",
    "__correlated_sq_1",
    "\n\nbacktrace: ",
];

/// Statement and SQLSTATE. `'?'` and `"?"` stand for the phrase, `#` for the id of the row of `v` that holds it.
type Form = (&'static str, &'static str);

/// On the scheduler, and on an executor.
const CASTS: &[Form] = &[("SELECT CAST('?' AS INT)", "22P02"), ("SELECT CAST(s AS INT) FROM v WHERE id = #", "22P02")];

const OTHER_FORMS: &[Form] = &[
    ("SELECT CAST(s AS DATE) FROM v WHERE id = #", "22007"),
    ("SELECT CAST(s AS INT) AS n, count(*) FROM v WHERE id = # GROUP BY n", "22P02"),
    ("SELECT assert(FALSE, '?')", "42000"),
    ("SELECT assert(id < 0, s) FROM v WHERE id = #", "42000"),
    ("SELECT digest(s, '?') FROM v", "42000"),
    ("SELECT get_field(named_struct('a', id), '?') FROM v", "42000"),
    ("SELECT regexp_count(s, '(' || s || '([') FROM v WHERE id = #", "2201B"),
    ("SELECT \"?\" FROM v", "42703"),
    ("SELECT \"?\"(1)", "42883"),
    ("SELECT * FROM \"?\"", "42P01"),
    ("SELECT sum(id) OVER (ORDER BY CAST(id AS INT) RANGE '?' PRECEDING) FROM v", "42000"),
    ("SHOW \"?\"", "42704"),
    ("INSERT INTO v (id) VALUES ('?')", "22P02"),
    ("INSERT INTO v (id) SELECT CAST(s AS BIGINT) FROM v WHERE id = #", "22P02"),
    ("DELETE FROM v WHERE id = # AND assert(id <> #, s)", "42000"),
    ("UPDATE v SET s = '?' WHERE id = -1", "23505"),
];

fn phrases() -> BTreeSet<String> {
    let marks = KINDS.iter().map(|kind| Error::new(*kind, "x"));
    let conditions = Condition::ALL.iter().map(|condition| Error::invalid("x").with(*condition));
    let marks = marks.chain(conditions).map(|error| error.to_string());
    marks.chain(OTHER_PHRASES.iter().map(|phrase| (*phrase).to_owned())).chain(library_phrases()).collect()
}

fn literal(phrase: &str) -> String {
    format!("'{}'", phrase.replace('\'', "''"))
}

/// What is wrong with the error of a statement, if anything.
async fn check(client: &Client, (form, state): Form, id: usize, phrase: &str) -> Option<String> {
    let name = format!("\"{}\"", phrase.replace('"', "\"\""));
    let sql = form.replace('#', &id.to_string()).replace("'?'", &literal(phrase)).replace("\"?\"", &name);
    let outcome = if form.starts_with("SELECT") || form.starts_with("SHOW") {
        client.query(&sql).await.map(drop)
    } else {
        client.update(&sql).await.map(drop)
    };
    let kind = if state == "42P01" { ErrorKind::NotFound } else { ErrorKind::Invalid };
    match outcome {
        Err(failure) if failure.kind() == kind && failure.error.sqlstate() == state => None,
        Err(failure) => Some(format!("{sql}\n    {} for {state}: {}", failure.error.sqlstate(), failure.error)),
        Ok(()) => Some(format!("{sql}\n    succeeded")),
    }
}

#[test]
fn no_phrase_in_a_value_or_name_changes_an_error() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).partition_wait(Duration::from_secs(5)).start().await?;
        let client = cluster.client()?;
        let phrases = phrases();
        let rows: Vec<String> = phrases.iter().enumerate().map(|(id, s)| format!("({id}, {})", literal(s))).collect();
        client.update("CREATE TABLE v (id BIGINT, s TEXT, PRIMARY KEY (s)) PARTITION BY (bucket(2, s))").await?;
        client.update(&format!("INSERT INTO v VALUES (-1, 'other'), {}", rows.join(", "))).await?;
        let mut wrong = Vec::new();
        for form in CASTS {
            for (id, phrase) in phrases.iter().enumerate() {
                wrong.extend(check(&client, *form, id, phrase).await);
            }
        }
        for (skipped, form) in OTHER_FORMS.iter().enumerate() {
            // In a quick run each form gets other phrases.
            let rotated = phrases.iter().enumerate().cycle().skip(skipped).take(phrases.len());
            for (id, phrase) in gate::sample(rotated, OTHER_FORMS.len()) {
                wrong.extend(check(&client, *form, id, phrase).await);
            }
        }
        ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
        cluster.stop().await
    });
}
