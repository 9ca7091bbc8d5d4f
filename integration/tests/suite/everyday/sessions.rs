//! Settings of sessions: who sees them, what they do, and what is refused.
use ancho_core::error::ErrorKind;
use ancho_integration::{
    client::{Client, first_column},
    cluster::in_process::ClusterBuilder,
    run, turns,
};
use anyhow::{Context, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

async fn shown(client: &Client, name: &str) -> anyhow::Result<String> {
    Ok(first_column(&client.query(&format!("SHOW {name}")).await?)?.concat())
}

/// Sends statements over one HTTP connection, each with its extra header lines, and gives all responses.
async fn http(address: &str, requests: &[(&str, &str)]) -> anyhow::Result<String> {
    let mut connection = TcpStream::connect(address).await?;
    for (number, (headers, sql)) in requests.iter().enumerate() {
        let close = if number + 1 == requests.len() { "connection: close\r\n" } else { "" };
        let length = sql.len();
        let request = format!(
            "POST /v1/sql HTTP/1.1\r\nhost: localhost\r\n{headers}{close}content-length: {length}\r\n\r\n{sql}"
        );
        connection.write_all(request.as_bytes()).await?;
    }
    let mut responses = String::new();
    connection.read_to_string(&mut responses).await?;
    Ok(responses)
}

#[test]
fn settings_belong_to_one_client() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().schedulers(1).executors(1).start().await?;
        let (one, other) = (Client::new(&cluster.flight_url())?, Client::new(&cluster.flight_url())?);
        for (sql, name, value, default) in [
            ("SET TIME ZONE 'asia/tokyo'", "TIME ZONE", "Asia/Tokyo", "UTC"),
            ("SET statement_timeout = 120000", "statement_timeout", "2min", "0"),
            ("SET planning_timeout = '30s'", "planning_timeout", "30s", "1min"),
            ("SET search_path = Sales, public", "search_path", "sales, public", "public"),
            ("USE system", "search_path", "system", "public"),
        ] {
            one.update(sql).await?;
            assert_eq!([shown(&one, name).await?, shown(&other, name).await?], [value, default], "{sql}");
        }
        assert_eq!(one.query("SELECT * FROM executors").await?.rows(), 1);
        for (sql, kind) in [
            ("USE nope", ErrorKind::NotFound),
            ("SET nope = 1", ErrorKind::Invalid),
            ("SET timezone = 'Mars/Olympus'", ErrorKind::Invalid),
            ("SET client_encoding = 'LATIN1'", ErrorKind::Unsupported),
        ] {
            assert_eq!(one.update(sql).await.err().map(|failure| failure.kind()), Some(kind), "{sql}");
        }
        assert_eq!(shown(&one, "timezone").await?, "Asia/Tokyo");
        one.update("RESET ALL").await?;
        assert_eq!([shown(&one, "timezone").await?, shown(&one, "search_path").await?], ["UTC", "public"]);

        // A proxy may send the requests of two clients over one connection.
        let address = cluster.http_address().context("no HTTP")?;
        for lost in ["USE system", "BEGIN; USE system; COMMIT", "CREATE TEMP TABLE lost (k INT)"] {
            let response = http(&address, &[("", lost)]).await?;
            ensure!(response.contains("Keep cookies") && response.contains("ancho_cookies=1"), "{response}");
        }
        let set = "SET TIME ZONE 'Asia/Tokyo'";
        let response = http(&address, &[("", &format!("BEGIN; {set}; SHOW timezone; COMMIT"))]).await?;
        ensure!(response.contains(r#""timezone":"Asia/Tokyo""#), "{response}");
        let responses = http(&address, &[("cookie: ancho_cookies=1\r\n", set), ("", "SHOW timezone")]).await?;
        ensure!(responses.contains(r#""timezone":"UTC""#), "{responses}");
        let cookie = responses.split("set-cookie: ").nth(1).and_then(|rest| rest.split(';').next());
        let cookie = format!("cookie: {}\r\n", cookie.context("no cookie")?);
        let response = http(&address, &[(cookie.as_str(), "SHOW timezone")]).await?;
        ensure!(response.contains(r#""timezone":"Asia/Tokyo""#), "{response}");
        cluster.stop().await
    });
}

mod full {
    use std::{path::Path, time::Duration};

    use ancho_benchmarks::python::PythonEnv;
    use tokio::{process::Command, time::timeout};

    use super::*;

    const REQUIREMENTS: &str = include_str!("../../../python/driver-requirements.txt");

    #[test]
    fn real_drivers_keep_sessions_bind_and_poll() {
        run(async {
            let _turn = turns::shared().await?;
            let python =
                tokio::task::spawn_blocking(|| PythonEnv::ensure_cached("drivers", REQUIREMENTS)).await??.python;
            let cluster = ClusterBuilder::default().schedulers(3).executors(1).start().await?;
            let urls: Vec<String> = cluster.clients()?.iter().map(|client| client.url().to_owned()).collect();
            let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("python/driver_sessions.py");
            let mut command = Command::new(python);
            command.arg(script).args(&urls).env("PYTHONDONTWRITEBYTECODE", "1").kill_on_drop(true);
            let output = timeout(Duration::from_secs(240), command.output()).await??;
            let text =
                [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
            ensure!(output.status.success(), "{text}");
            cluster.stop().await
        });
    }
}
