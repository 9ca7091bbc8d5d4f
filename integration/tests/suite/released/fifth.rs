//! A stored cluster of version 5, with one object of each form that this version added.
use anyhow::Context;

use super::{
    fixture::{FIFTH, Fixture, fails_with, gives},
    with_copy,
};

/// Statements, and a part of their errors.
const REFUSED: &[(&str, &str)] = &[
    ("INSERT INTO children (cascaded) VALUES (9)", "SQLSTATE 23503"),
    ("INSERT INTO children (postponed) VALUES (9)", "SQLSTATE 23503"),
    ("INSERT INTO children (unchecked) VALUES (8)", "SQLSTATE 23503"),
    ("ALTER TABLE children VALIDATE CONSTRAINT late", "SQLSTATE 23503"),
    ("INSERT INTO parents VALUES (1)", "SQLSTATE 23505"),
    ("SELECT word FROM words ORDER BY word", "SQLSTATE 0A000"),
    ("INSERT INTO rounded (x) VALUES (8.6)", "SQLSTATE 23514"),
    ("DELETE FROM keyed", "write_mode: acceleration"),
];

/// Statements, and the rows of the last one.
const ANSWERED: &[(&str, &[&str])] = &[
    ("DELETE FROM parents WHERE id = 1; SELECT k, nulled FROM children", &["2,2"]),
    ("UPDATE parents SET id = 3; SELECT k, nulled IS NULL FROM children", &["2,true"]),
    ("BEGIN; INSERT INTO children (postponed, listed) VALUES (4, 8); INSERT INTO parents VALUES (4); COMMIT", &[]),
    ("INSERT INTO replacing VALUES (1, 2); SELECT * FROM replacing", &["1,2"]),
    ("INSERT INTO versioned VALUES (1, 4), (2, 6); SELECT * FROM versioned ORDER BY k", &["1,5", "2,6"]),
    ("INSERT INTO rounded (x) VALUES (1.6); SELECT DISTINCT d, g, whole(x) FROM rounded", &["3,2,2"]),
    ("SELECT partition_key FROM system.partitions WHERE table_name LIKE '%rounded'", &["CAST(x AS INT)=2"]),
    ("SELECT n FROM casts UNION SELECT n FROM strict_casts", &["2"]),
    ("REFRESH MATERIALIZED VIEW kept; SELECT n FROM kept", &["4"]),
    ("SELECT cents FROM tariff", &["32"]),
    ("INSERT INTO notes VALUES (1, 'second'); SELECT body FROM notes ORDER BY id", &["second", "kept"]),
    ("INSERT INTO bare VALUES (8, 80); SELECT count(*) FROM bare WHERE column_1 <> 9", &["3"]),
];

/// A dataset, a new file of its source, and a sum after the refresh.
const REFRESHED: &[(&str, &str, &str, &str, &str)] = &[
    ("appended", "log/b.csv", "seen,v\n2025-12-01T09:59:00,10\n", "v", "11"),
    ("bare", "bare.csv", "3,30\n4,40\n", "column_2", "70"),
    ("keyed", "keyed.json", r#"{"b": {"n": 2}, "c": {"n": 3}}"#, "n", "5"),
];

fn check_effects(fixture: &mut Fixture) -> anyhow::Result<()> {
    fixture.up()?;
    for (sql, cause) in REFUSED {
        fails_with(fixture.sql(sql), cause).context(*sql)?;
    }
    for (sql, rows) in ANSWERED {
        gives(fixture, sql, rows)?;
    }
    for (dataset, file, content, column, sum) in REFRESHED {
        fixture.write(&format!("source/{file}"), content)?;
        fixture.ancho(&["refresh", *dataset])?;
        gives(fixture, &format!("SELECT sum({column}) FROM {dataset}"), &[*sum])?;
    }
    Ok(())
}

#[test]
fn each_stored_form_has_its_effect() {
    with_copy(|| Fixture::of(FIFTH), check_effects);
}

/// The refusal also speaks of expiry, so the clocks are within the retention, and an older table still has its history.
#[test]
fn a_purge_lasts() {
    with_copy(
        || Fixture::of(FIFTH),
        |fixture| {
            fixture.set_clocks_to("2026-01-01T18:00:00Z")?;
            fixture.up()?;
            gives(fixture, "SELECT count(*) FROM children FOR VERSION AS OF 0", &["0"])?;
            fails_with(fixture.sql("SELECT * FROM erased FOR VERSION AS OF 0"), "was purged")?;
            fails_with(fixture.sql("SELECT * FROM erased FOR VERSION AS OF 1"), "was purged")
        },
    );
}
