//! Logins on the PostgreSQL port.
use std::time::Duration;

use ancho_core::identity::Secret;
use ancho_frontend::auth::scram;
use ancho_integration::{client::first_column, run, turns, wait_until};
use anyhow::Result;

use super::server::{ADMIN_PASSWORD, LIMIT, Server};
use crate::postgres::harness::{connect, rows, sqlstate};

async fn refusal(server: &Server, user: &str, password: &str) -> Option<String> {
    Some(connect(&server.postgres_url(user, password)).await.err()?.code()?.code().to_owned())
}

async fn check_passwords(server: &Server) -> Result<()> {
    let admin = connect(&server.postgres_url("admin", ADMIN_PASSWORD)).await?;
    admin.batch_execute("CREATE USER ann PASSWORD 'first' ROLE admin").await?;
    for (user, password) in [("admin", "first"), ("ann", ADMIN_PASSWORD), ("nobody", "first")] {
        assert_eq!(refusal(server, user, password).await.as_deref(), Some("28P01"), "{user}");
    }
    let ann = connect(&server.postgres_url("ann", "first")).await?;
    assert_eq!(rows(&ann, "SELECT current_user").await?, ["ann"]);
    server.client()?.with_header("authorization", "Basic YW5uOmZpcnN0")?.query("SELECT 1").await?;

    let users = ann.prepare("SELECT count(*) FROM system.users").await?;
    ann.query(&users, &[]).await?;
    admin.batch_execute("ALTER USER ann ROLE read").await?;
    assert_eq!(ann.query(&users, &[]).await.unwrap_err().code().map(|state| state.code()), Some("42501"));
    admin.batch_execute("ALTER USER ann PASSWORD 'second'").await?;
    assert_eq!(sqlstate(&ann, "SELECT 1").await, "28000");
    assert_eq!(refusal(server, "ann", "first").await.as_deref(), Some("28P01"));
    connect(&server.postgres_url("ann", "second")).await?;

    let audit = std::fs::read_to_string(server.files.with_file_name("audit.log"))?;
    assert!(audit.contains("nobody") && audit.contains("ALTER USER") && !audit.contains("second"), "{audit}");
    Ok(())
}

#[test]
fn a_connection_lasts_as_long_as_its_password_or_key() {
    run(async {
        let _turn = turns::shared().await?;
        let server = Server::start(1, 1, LIMIT).await?;
        check_passwords(&server).await?;
        let key = first_column(&server.admin()?.query("CREATE API KEY k FOR ann EXPIRES IN '2s'").await?)?.remove(0);
        let ann = connect(&server.postgres_url("ann", &key)).await?;
        assert_eq!(refusal(&server, "admin", &key).await.as_deref(), Some("28P01"));
        let has_ended = || async { Ok((sqlstate(&ann, "CLOSE ALL").await == "28000").then_some(())) };
        wait_until("the key expires", Duration::from_secs(20), has_ended).await?;
        server.stop().await;
        Ok(())
    });
}

/// The stored sample was computed with Python's hashlib.
#[test]
fn a_verifier_has_its_stored_form() {
    let verifier = scram::verifier(&Secret::new("pencil"), b"0123456789abcdef").unwrap();
    assert!(include_str!("../../../golden/v3/commands.jsonl").contains(&format!(" {}\"", verifier.expose())));
}

#[test]
fn users_see_and_stop_only_what_their_own_sessions_do() {
    run(async {
        const OTHERS: &str = "SELECT usename, state, query FROM pg_stat_activity WHERE usename <> current_user \
                              AND application_name = 'listed'";
        let _turn = turns::shared().await?;
        let server = Server::start(1, 1, LIMIT).await?;
        let admin = connect(&server.postgres_url("admin", ADMIN_PASSWORD)).await?;
        admin.batch_execute("CREATE USER ann PASSWORD 'first' ROLE write").await?;
        let ann = connect(&server.postgres_url("ann", "first")).await?;
        for client in [&admin, &ann] {
            rows(client, "SET application_name = listed").await?;
        }
        assert_eq!(rows(&ann, OTHERS).await?, ["admin|NULL|<insufficient privilege>"]);
        let stop =
            |user: &str| format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{user}'");
        assert_eq!(sqlstate(&ann, &stop("admin")).await, "42501");
        rows(&ann, "SELECT 'mine'").await?;
        assert_eq!(rows(&admin, OTHERS).await?, ["ann|idle|SELECT 'mine'"]);
        assert_eq!(rows(&admin, &stop("ann")).await?, ["t"]);
        assert!(rows(&ann, "SELECT 1").await.is_err());
        assert!(std::fs::read_to_string(server.files.with_file_name("audit.log"))?.contains("pg_terminate_backend"));
        drop(admin);
        server.stop().await;
        Ok(())
    });
}

#[test]
fn scram_checks_the_stored_verifier() {
    run(async {
        let _turn = turns::shared().await?;
        let server = Server::start_with(1, 1, LIMIT, true).await?;
        check_passwords(&server).await?;
        assert!(std::fs::read_to_string(server.files.with_file_name("audit.log"))?.contains("\"SCRAM\""));
        server.stop().await;
        Ok(())
    });
}

mod full {
    use anyhow::Context;
    use tokio::net::TcpStream;
    use tokio_postgres::NoTls;

    use super::*;

    #[test]
    fn a_cancel_request_works_at_any_scheduler() {
        run(async {
            let _turn = turns::shared().await?;
            let server = Server::start(3, 1, LIMIT).await?;
            let client = connect(&server.postgres_url("admin", ADMIN_PASSWORD)).await?;
            let other = server.schedulers[1].postgres_addr().context("no port")?;
            let cancels = wait_until("the query ends", LIMIT, || async {
                client.cancel_token().cancel_query_raw(TcpStream::connect(other).await?, NoTls).await?;
                Ok(None::<()>)
            });
            let endless = "SELECT max(v % 7) FROM generate_series(1, 1000000000000) g(v)";
            tokio::select! {
                state = sqlstate(&client, endless) => assert_eq!(state, "57014"),
                timed_out = cancels => timed_out?,
            }
            server.stop().await;
            Ok(())
        });
    }
}
