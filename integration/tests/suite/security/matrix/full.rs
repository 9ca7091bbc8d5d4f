//! The matrix for JWTs, and for users who have only grants.
use std::time::Duration;

use ancho_core::error::ErrorKind;
use ancho_integration::{client::first_column, run, turns};
use anyhow::{Result, ensure};

use super::{Caller, Level, Matrix, calls::Call, flight, routes, statements};
use crate::security::{jwt::Provider, server::Server};

/// Each privilege on a table, with a statement that needs it and no other. The last one drops the table.
const PRIVILEGES: [(&str, &str); 7] = [
    ("SELECT", "SELECT * FROM g"),
    ("INSERT", "INSERT INTO g VALUES (1)"),
    ("UPDATE", "UPDATE g SET a = 2"),
    ("DELETE", "DELETE FROM g"),
    ("TRUNCATE", "TRUNCATE g"),
    ("ALTER", "COMMENT ON TABLE g IS 'text'"),
    ("DROP", "DROP TABLE g"),
];

/// Sends a statement in every way, or in one if it is to succeed.
async fn expect(matrix: &mut Matrix, sql: &str, bearer: &str, case: &str, is_allowed: bool) -> Result<()> {
    let (text, authorization) = (|| sql.to_owned(), format!("Bearer {bearer}"));
    let ways = [
        Call::Query(text()),
        Call::Http("POST", "/v1/sql".to_owned(), text()),
        Call::Submit(text()),
        Call::Postgres(text()),
    ];
    let (count, expected) = if is_allowed { (1, None) } else { (ways.len(), Some(ErrorKind::PermissionDenied)) };
    for call in &ways[..count] {
        let outcome = matrix.connections.send(call, Some(&authorization)).await?;
        if outcome.as_ref().err().map(|error| error.kind) != expected {
            matrix.failures.push(format!("{call:?} with {case}: expected {expected:?}, got {outcome:?}"));
        }
    }
    Ok(())
}

#[test]
fn jwts_and_table_grants_allow_no_more_than_they_name() {
    run(async {
        let _turn = turns::shared().await?;
        let server = Server::start(1, 1, Duration::from_secs(1)).await?;
        let (mut matrix, admin) = (Matrix::new(&server).await?, server.admin()?);
        for sql in [
            "CREATE TABLE t (a BIGINT)",
            "CREATE TABLE g (a BIGINT)",
            "CREATE USER gus ROLE none",
            "GRANT ALL ON g TO gus",
        ] {
            admin.update(sql).await?;
        }
        let key = first_column(&admin.query("CREATE API KEY of_gus FOR gus").await?)?.remove(0);
        let jwt = |role: &str| server.provider.sign(role, 3600);
        for (name, level, bearer) in [
            ("a JWT of another key", Level::Public, Provider::new()?.sign("admin", 3600)?),
            ("an expired JWT", Level::Public, server.provider.sign("admin", -3600)?),
            ("a JWT without a role", Level::User, jwt("other")?),
            ("a reader's JWT", Level::Read, jwt("read")?),
            ("a writer's JWT", Level::Write, jwt("write")?),
            ("grants on another table", Level::User, key.clone()),
        ] {
            matrix.only_refused.push(Caller { name, level, authorization: Some(format!("Bearer {bearer}")) });
        }
        routes::check(&mut matrix).await?;
        flight::check(&mut matrix).await?;
        statements::check(&mut matrix, &server.files).await?;
        for (role, sql) in [("read", "SELECT * FROM t"), ("write", "DELETE FROM t"), ("admin", "CREATE USER eve")] {
            expect(&mut matrix, sql, &jwt(role)?, "a JWT that suffices", true).await?;
        }

        for (granted, _) in PRIVILEGES {
            admin.update("REVOKE ALL ON g FROM gus").await?;
            admin.update(&format!("GRANT {granted} ON g TO gus")).await?;
            for (needed, sql) in PRIVILEGES {
                expect(&mut matrix, sql, &key, granted, needed == granted).await?;
            }
        }
        ensure!(matrix.failures.is_empty(), "{}", matrix.failures.join("\n"));
        drop(matrix);
        server.stop().await;
        Ok(())
    });
}
