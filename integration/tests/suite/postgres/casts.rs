//! The strings that `CAST` and `TRY_CAST` read.
use anyhow::{Result, ensure};
use tokio_postgres::Client;

use super::harness::rows;

/// A type, a string, and what PostgreSQL 15 casts it to; `NULL` if it fails.
type Form = (&'static str, &'static str, &'static str);

const IN_BOTH_DIALECTS: &[Form] = &[
    ("DATE", "2024-01-05", "2024-01-05"),
    ("DATE", " 2024/1/5 ", "2024-01-05"),
    ("DATE", "20240105", "2024-01-05"),
    ("DATE", "1/15/2023", "2023-01-15"),
    ("DATE", "Jan 15, 2023", "2023-01-15"),
    ("DATE", "15-Jan-2023", "2023-01-15"),
    ("DATE", "2023.015", "2023-01-15"),
    ("DATE", "epoch", "1970-01-01"),
    ("DATE", "infinity", "infinity"),
    ("DATE", "-infinity", "-infinity"),
    ("DATE", "2/30/2023", "NULL"),
    ("DATE", "soon", "NULL"),
    ("TIMESTAMP(6)", "2024-01-05T09:30", "2024-01-05 09:30:00"),
    ("TIMESTAMP(6)", "Jan 15 2023 4:05 PM PST", "2023-01-15 16:05:00"),
    ("TIMESTAMP(6)", "Sunday, January 15, 2023 04:05:06.5", "2023-01-15 04:05:06.5"),
    ("TIMESTAMP(6)", "20230115T040506", "2023-01-15 04:05:06"),
    ("TIMESTAMP(6)", "Jan 5 9999", "9999-01-05 00:00:00"),
    ("TIMESTAMP(6)", "infinity", "infinity"),
    ("TIMESTAMP(6)", "Jan 15 2023 25:00", "NULL"),
    ("TIMESTAMP", "1/15/2023 4:05 PM", "2023-01-15 16:05:00"),
    ("TIMESTAMP(0)", "1/15/2023 4:05:06", "2023-01-15 04:05:06"),
    ("TIMESTAMP(0)", "soon", "NULL"),
    ("TIMESTAMPTZ", "2023-01-15 04:05:06+02", "2023-01-15 02:05:06+00"),
    ("TIMESTAMPTZ", "Jan 15 2023 4:05 PM PST", "2023-01-16 00:05:00+00"),
    ("TIMESTAMPTZ", "2023-07-15 04:05 Europe/Paris", "2023-07-15 02:05:00+00"),
    ("TIME", "04:05:06.5", "04:05:06.5"),
    ("TIME", "4:05 PM", "16:05:00"),
    ("TIME", "25:00", "NULL"),
    ("INTERVAL", "30", "00:00:30"),
    ("INTERVAL", "1 day 02:30", "1 day 02:30:00"),
    ("INTERVAL", "P1DT2H", "1 day 02:00:00"),
    ("INTERVAL", "@ 1 day ago", "-1 days"),
    ("INTERVAL", "1-2 3 4:05", "1 year 2 mons 3 days 04:05:00"),
    ("INTERVAL", "+2 hours", "02:00:00"),
    ("INTERVAL", "soon", "NULL"),
    ("INT", "-12", "-12"),
    ("INT", "x", "NULL"),
    ("BIGINT", "9000000000", "9000000000"),
    ("SMALLINT", "40000", "NULL"),
    ("DOUBLE PRECISION", "1.5e2", "150"),
    ("DECIMAL(6, 4)", " 1.5e-3 ", "0.0015"),
    ("DECIMAL(6, 4)", "x", "NULL"),
    ("BOOLEAN", "yes", "t"),
    ("BOOLEAN", "maybe", "NULL"),
    ("UUID", "A0EEBC999C0B4EF8BB6D6BB9BD380A11", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    ("UUID", "x", "NULL"),
    ("JSON", "[1]", "[1]"),
    ("JSON", "{", "NULL"),
    ("BYTEA", "\\x41", "\\x41"),
    ("INT[]", "{1,2}", "{1,2}"),
    ("INT[]", "{1", "NULL"),
    ("DATE[]", "{1/15/2023}", "{2023-01-15}"),
];

const IN_POSTGRESQL: &[Form] = &[
    ("TIMESTAMP", "2023-01-15 04:05:06+02", "2023-01-15 04:05:06"),
    ("TIMESTAMP", "2023-01-15 04:05:06.0000009", "2023-01-15 04:05:06.000001"),
    ("TIMESTAMP", "9999-12-31", "9999-12-31 00:00:00"),
    ("TIMESTAMP(0)", "2023-01-15 04:05:06.7", "2023-01-15 04:05:07"),
    ("INTERVAL", "1.5 weeks", "10 days 12:00:00"),
    ("INTERVAL", "1.99 years", "2 years"),
    ("VARCHAR(3)", "abcdef", "abc"),
];

pub(super) async fn try_cast_reads_what_cast_reads(client: &Client) -> Result<()> {
    let mut wrong = Vec::new();
    for (dialect, own) in [("postgresql", IN_POSTGRESQL), ("ancho", &[][..])] {
        client.batch_execute(&format!("SET dialect = '{dialect}'")).await?;
        for (to, text, expected) in IN_BOTH_DIALECTS.iter().chain(own) {
            for cast in ["CAST", "TRY_CAST"] {
                let literal = format!("SELECT {cast}('{text}' AS {to})");
                let column = format!("SELECT {cast}(v AS {to}) FROM (VALUES ('{text}')) t(v)");
                let fails = cast == "CAST" && *expected == "NULL";
                for sql in [literal, column] {
                    match rows(client, &sql).await {
                        Ok(found) if !fails && found == [*expected] => {}
                        Err(error) if fails && error.as_db_error().is_some() => {}
                        other => wrong.push(format!("{sql} in {dialect}: {other:?}, not {expected}")),
                    }
                }
            }
        }
        let today = "SELECT TRY_CAST('today' AS DATE) = current_date AS same";
        ensure!(rows(client, today).await? == ["t"], "{today} in {dialect}");
    }
    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}
