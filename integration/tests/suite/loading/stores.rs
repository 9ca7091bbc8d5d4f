//! How files travel from and to stores: bounded reads, stated settings, and writes that replace nothing.
use std::{fs, time::Duration};

use ancho_core::{
    error::ErrorKind,
    object_stores::{NewFile, SourceFile, open_store},
    source::{Secret, SourceSpec},
};
use ancho_integration::{
    cluster::{in_process::ClusterBuilder, processes::ProcessBuilder},
    object_store::S3Server,
    run,
    store_proxy::{Fault, StoreProxy},
    turns,
    wait::wait_until,
};
use anyhow::ensure;
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::{ObjectStoreExt, path::Path};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{SpecText, apply, check_rows, fails, rows_sql};

/// More than one part of an upload, and three requests to read.
const LARGE: usize = 11 << 20;

/// An object of a server that checks no signatures. Keys are stated so that no other credentials are looked for.
fn object(endpoint: &str, key: &str) -> anyhow::Result<SourceSpec> {
    let params = [("s3_endpoint", endpoint), ("s3_region", S3Server::REGION), ("file_format", "csv")];
    let params = params.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut source = SourceSpec::of(&format!("s3://{}/{key}", S3Server::BUCKET), params)?;
    if let Some(s3) = &mut source.s3 {
        s3.key = Some(Secret::new(S3Server::KEY));
        s3.secret = Some(Secret::new(S3Server::SECRET));
    }
    Ok(source)
}

async fn begin(target: &SourceSpec, byte: u8, size: usize) -> anyhow::Result<NewFile> {
    let mut file = NewFile::create(target).await?;
    file.write(vec![byte; size].into()).await?;
    Ok(file)
}

/// Multipart uploads that were neither completed nor aborted.
async fn open_uploads(server: &S3Server) -> anyhow::Result<usize> {
    let mut socket = TcpStream::connect(server.address()).await?;
    let request = format!("GET /{}?uploads= HTTP/1.0\r\nHost: {}\r\n\r\n", S3Server::BUCKET, server.address());
    socket.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    socket.read_to_string(&mut response).await?;
    ensure!(response.contains("ListMultipartUploadsResult"), "{response}");
    Ok(response.matches("<Upload>").count())
}

#[test]
fn objects_are_written_once_and_read_in_one_version() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start_with(false).await?;

        // Both writers have found the name free.
        for (key, size) in [("small", 3), ("large", LARGE)] {
            let target = object(&server.endpoint(), key)?;
            let (late, early) = (begin(&target, 1, size).await?, begin(&target, 2, size).await?);
            early.finish().await?;
            let refused = late.finish().await;
            ensure!(refused.as_ref().is_err_and(|e| e.kind == ErrorKind::AlreadyExists), "{key}: {refused:?}");
            ensure!(server.read(key).await? == vec![2_u8; size], "{key}");
        }
        ensure!(open_uploads(&server).await? == 0);

        // A statement that is cancelled drops its file.
        let dropped = begin(&object(&server.endpoint(), "dropped")?, 1, LARGE).await?;
        ensure!(open_uploads(&server).await? == 1);
        drop(dropped);
        wait_until("the upload to be aborted", Duration::from_secs(10), || async {
            Ok((open_uploads(&server).await? == 0).then_some(()))
        })
        .await?;

        let proxy = StoreProxy::start(&server.address()).await?;
        for (key, fault) in [("lost", Fault::LosesAnswers(1)), ("unconditional", Fault::RefusesConditions)] {
            proxy.set(fault);
            begin(&object(&proxy.endpoint(), key)?, 3, 2).await?.finish().await?;
            ensure!(server.read(key).await? == vec![3_u8; 2], "{key}");
        }
        proxy.set(Fault::ForbidsWritesAfter(1));
        let refused = begin(&object(&proxy.endpoint(), "forbidden")?, 1, LARGE).await?.finish().await;
        ensure!(refused.as_ref().is_err_and(|e| e.kind == ErrorKind::Invalid), "{refused:?}");
        ensure!(open_uploads(&server).await? == 0);

        let store = open_store(&object(&server.endpoint(), "large")?)?;
        let meta = store.head(&Path::from("large")).await?;
        let file = SourceFile::new(store, meta, "large".to_owned());
        let pieces: Vec<Bytes> = file.stream(0..file.size()).try_collect().await?;
        ensure!(pieces.len() == 3 && pieces.concat() == vec![2_u8; LARGE]);
        server.write("large", vec![4_u8; LARGE].into()).await?;
        let changed = file.range(5..9).await;
        ensure!(changed.as_ref().is_err_and(|e| e.kind == ErrorKind::Conflict), "{changed:?}");
        Ok(())
    });
}

#[test]
fn stated_settings_win_over_the_environment() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let elsewhere = StoreProxy::start(&server.address()).await?;
        elsewhere.set(Fault::Answers(301));
        let cluster = ProcessBuilder::default()
            .executors(1)
            .env("AWS_ENDPOINT_URL_S3", &elsewhere.endpoint())
            .env("AWS_ALLOW_HTTP", "true")
            .env("AWS_ACCESS_KEY_ID", "another-key")
            .env("AWS_SECRET_ACCESS_KEY", "another-secret")
            .env("AWS_SESSION_TOKEN", "another-token")
            .env("LAKE_SECRET", S3Server::SECRET)
            .start()
            .await?;
        let client = cluster.client(0)?;
        let (url, endpoint) = (format!("s3://{}/rows.parquet", S3Server::BUCKET), server.endpoint());
        let stated =
            [("s3_endpoint", endpoint.as_str()), ("s3_key", S3Server::KEY), ("s3_secret", "${env:LAKE_SECRET}")];
        let options = stated.map(|(name, value)| format!("{name} '{value}'")).join(", ");
        ensure!(client.update(&format!("COPY ({}) TO '{url}' ({options})", rows_sql(1, 50))).await? == 50);
        apply(&client, &SpecText::new().dataset("stated", &url, &stated, &[]), "created").await?;
        check_rows(&client, "stated", 50).await?;

        // The server of the environment answers as S3 does in the wrong region. A timeout leaves plain HTTP allowed.
        fails(&client, &SpecText::new().dataset("moved", &url, &[("client_timeout", "5s")], &[]), "s3_region").await?;
        let moved = client.update(&format!("COPY stated TO '{url}' (client_timeout '5s')")).await;
        ensure!(
            moved.as_ref().is_err_and(|f| f.kind() == ErrorKind::Invalid && f.error.message.contains("s3_region")),
            "{moved:?}"
        );
        cluster.stop().await
    });
}

#[test]
fn text_formats_are_written_and_read_back() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        let directory = cluster.dir().join("files");
        fs::create_dir(&directory)?;
        client.update(&format!("CREATE TABLE t AS {}", rows_sql(1, 50))).await?;
        let cases: [(&str, &str, &[u8]); 5] = [
            ("a.tsv", " (null 'NA')", b"id\tk\t"),
            ("a.jsonl", "", b"{\"id\":"),
            ("a.csv.gz", "", b"\x1f\x8b"),
            ("a.ndjson.zst", "", b"\x28\xb5\x2f\xfd"),
            ("a.bin", " (format csv, compression gzip)", b"\x1f\x8b"),
        ];
        for (name, options, start) in cases {
            let place = format!("'file://{}'{options}", directory.join(name).display());
            let copy = format!("COPY t TO {place}");
            let (one, other) = tokio::join!(client.update(&copy), client.update(&copy));
            ensure!(one.is_ok() != other.is_ok(), "{name}: {one:?}, {other:?}");
            ensure!(fs::read(directory.join(name))?.starts_with(start), "{name}");
            client.update("CREATE TABLE back AS SELECT * FROM t WHERE false").await?;
            client.update(&format!("COPY back FROM {place}")).await?;
            check_rows(&client, "back", 50).await?;
            client.update("DROP TABLE back").await?;
        }
        // A failure keeps its kind on the way through the compressor.
        let failing = format!("COPY (SELECT 1 / (id - 50) AS x FROM t) TO 'file://{}/f.csv.gz'", directory.display());
        let failed = client.update(&failing).await;
        ensure!(failed.as_ref().is_err_and(|f| f.error.sqlstate() == "22012"), "{failed:?}");
        ensure!(fs::read_dir(&directory)?.count() == cases.len());
        cluster.stop().await
    });
}
