//! Malformed messages, the limits of the port, and its end.
use std::time::Duration;

use ancho_integration::{run, turns, wait_until};
use ancho_scheduler::{Scheduler, SchedulerOptions};
use anyhow::{Context, Result};

use super::raw::{Raw, bind, cancel, execute, message, parse, query, startup, sync, untyped};

/// The slot of a closed connection is free a moment later.
async fn log_in(port: u16) -> Result<Raw> {
    wait_until("a free slot", Duration::from_secs(30), || async move { Raw::log_in(port).await.map(Some) }).await
}

async fn bad_first_messages(port: u16) -> Result<()> {
    for (bytes, expected) in [
        (b"GET / HTTP/1.1\r\n\r\n".to_vec(), "E 54000, closed"),
        (vec![0; 4], "E 08P01, closed"),
        (untyped(b""), "E 08P01, closed"),
        (untyped(b"\0\x02\0\0user\0a\0\0"), "E 08P01, closed"),
        (untyped(b"\0\x03\0\x02\0"), "v, E 28000, closed"),
        ([untyped(&80_877_103_u32.to_be_bytes()), startup("")].concat(), "E 08P01, closed"),
        (cancel(&[1; 5]), "E 08P01, closed"),
        (cancel(&[1; 8]), "closed"),
        (startup("database\0other\0"), "R, E 3D000, closed"),
        (startup("options\0-x\0"), "R, E 42601, closed"),
    ] {
        let shown = bytes.escape_ascii().to_string();
        assert_eq!(Raw::open(port).await?.ask(&[bytes]).await?, expected, "{shown}");
    }
    Ok(())
}

async fn bad_messages(port: u16) -> Result<()> {
    let mut all = vec![
        message(b'?', ""),
        message(b'p', "a\0"),
        message(b'D', "X\0"),
        query("SELECT 1\0;"),
        b"S\0\0\0\x03".to_vec(),
    ];
    for whole in [query("a"), parse("s", "a"), bind("p", "s"), execute("p", 1)] {
        all.extend((5..whole.len()).map(|end| message(whole[0], &whole[5..end])));
    }
    for bytes in all {
        let shown = bytes.escape_ascii().to_string();
        assert_eq!(log_in(port).await?.ask(&[bytes, sync()]).await?, "E 08P01, closed", "{shown}");
    }
    assert_eq!(log_in(port).await?.ask(&[b"Q\x04\0\0\x01".to_vec()]).await?, "E 54000, closed");
    log_in(port).await?.send(&[query("SELECT 1")[..8].to_vec()]).await
}

async fn too_many_objects(client: &mut Raw) -> Result<()> {
    let statements: Vec<_> = (0..=10_000).map(|n| parse(&n.to_string(), "")).chain([sync()]).collect();
    assert_eq!(client.ask(&statements).await?, "1, ".repeat(10_000) + "E 54000, Z I");
    let portals: Vec<_> = (0..=256).map(|n| bind(&n.to_string(), "0")).chain([sync()]).collect();
    assert_eq!(client.ask(&portals).await?, "2, ".repeat(256) + "E 54000, Z I");
    assert_eq!(client.ask(&[query("DEALLOCATE ALL")]).await?, "C DEALLOCATE ALL, Z I");
    // Each portal counts the text of its statement.
    assert_eq!(client.ask(&[parse("0", &"-".repeat(1 << 20)), sync()]).await?, "1, Z I");
    assert_eq!(client.ask(&portals).await?, "2, ".repeat(127) + "E 54000, Z I");
    Ok(())
}

#[test]
fn bad_input_ends_only_its_connection_and_each_limit_holds() {
    run(async {
        let _turn = turns::shared().await?;
        let dir = tempfile::tempdir()?;
        let mut options = SchedulerOptions::new(dir.path());
        options.postgres.address = Some(([127, 0, 0, 1], 0).into());
        (options.postgres.max_connections, options.postgres.login_timeout) = (4, Duration::from_secs(2));
        let scheduler = Scheduler::start(options).await?;
        let port = scheduler.postgres_addr().context("no port")?.port();
        let (mut silent, mut client) = (Raw::open(port).await?, Raw::open(port).await?);
        let greeting = client.ask(&[startup("options\0-c application_name=a\\ b --timezone=Asia/Tokyo\0")]).await?;
        for status in ["application_name a b", "TimeZone Asia/Tokyo", "integer_datetimes on", "server_version 15"] {
            assert!(greeting.contains(status), "{greeting}");
        }

        let others = [log_in(port).await?, log_in(port).await?, log_in(port).await?];
        assert_eq!(Raw::open(port).await?.ask(&[startup("")]).await?, "R, E 53300, closed");
        drop(others);
        bad_first_messages(port).await?;
        bad_messages(port).await?;
        too_many_objects(&mut client).await?;
        assert_eq!(silent.next().await?, "closed");

        let ((), last) = tokio::join!(scheduler.shutdown(), async move { client.ask(&[]).await });
        assert_eq!(last?, "E 57P01, closed");
        Ok(())
    });
}
