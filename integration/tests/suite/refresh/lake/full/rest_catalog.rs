//! The Iceberg REST catalog and the S3 server of SeaweedFS, which lets anybody in but checks the signatures that it gets.
use std::{io::ErrorKind, process::Stdio, time::Duration};

use ancho_integration::{client::single_integer, conda, ports::free_port, wait::wait_until};
use serde_json::json;
use tokio::process::Child;

use super::*;

/// The process, the S3 endpoint and the catalog's URL. It has the table bucket `lake` and the bucket `files`.
async fn start(dir: &Path, http: &reqwest::Client) -> Result<(Child, String, String)> {
    let package = tokio::task::spawn_blocking(|| conda::install("seaweedfs=4.18")).await??;
    let writer = json!({"name": "admin", "credentials": [{"accessKey": "k", "secretKey": "s"}], "actions": ["Admin"]});
    let identities = json!({"identities": [writer, {"name": "anonymous", "actions": ["Admin"]}]});
    fs::write(dir.join("s3.json"), identities.to_string())?;
    let (s3, catalog) = (free_port()?, free_port()?);
    let mut command = Command::new(package.join("bin/weed"));
    command.args(["server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none"]);
    command.args(["-dir=.", "-master.volumeSizeLimitMB=16", "-volume.max=64", "-s3", "-s3.config=s3.json"]);
    command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
    command.args([
        format!("-s3.port={s3}"),
        format!("-s3.port.iceberg={catalog}"),
        format!("-s3.port.grpc={}", free_port()?),
    ]);
    for part in ["master", "volume", "filer"] {
        command.args([format!("-{part}.port={}", free_port()?), format!("-{part}.port.grpc={}", free_port()?)]);
    }
    let process = command.current_dir(dir).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn()?;
    let (s3, catalog) = (format!("http://127.0.0.1:{s3}"), format!("http://127.0.0.1:{catalog}"));
    wait_until("the catalog", Duration::from_secs(60), || async {
        http.get(format!("{catalog}/v1/config")).send().await?;
        Ok(Some(http.put(format!("{s3}/files")).send().await?.error_for_status()?))
    })
    .await?;
    let request = http.put(format!("{s3}/buckets")).header("content-type", "application/json");
    request.body(r#"{"name": "lake"}"#).send().await?.error_for_status()?;
    Ok((process, s3, catalog))
}

#[test]
fn a_real_catalog_and_public_buckets() {
    run(async {
        let _turn = turns::shared().await?;
        let lake = Lake { writer: "iceberg_rest", connector: "iceberg", dir: tempfile::tempdir()? };
        let http = reqwest::Client::builder().no_proxy().build()?;
        let (_server, s3, catalog) = start(lake.dir.path(), &http).await?;
        let properties = json!({
            "uri": catalog, "prefix": "lake", "s3.endpoint": s3, "s3.region": "us-east-1",
            "s3.access-key-id": "k", "s3.secret-access-key": "s",
        });
        fs::write(lake.dir.path().join("catalog.json"), properties.to_string())?;
        lake.write("create").await?;
        http.put(format!("{s3}/files/a.csv")).body("n\n1\n2\n").send().await?.error_for_status()?;

        // It stands in for the machine's metadata service.
        let metadata = std::net::TcpListener::bind("127.0.0.1:0")?;
        metadata.set_nonblocking(true)?;
        let builder =
            ProcessBuilder::default().env("AWS_METADATA_ENDPOINT", &format!("http://{}", metadata.local_addr()?));
        let cluster = builder.env("LAKE_SECRET", "s").start().await?;
        let client = cluster.client(0)?;
        let namespaces = format!("iceberg:{catalog}/v1/lake/namespaces");
        let public = format!("params: {{s3_endpoint: '{s3}', s3_auth: public}}, {COPY}");
        let signed = format!(
            "params: {{s3_endpoint: '{s3}', s3_key: k, s3_secret: '${{env:LAKE_SECRET}}', iceberg_sigv4_enabled: true, \
             iceberg_signing_name: s3tables}}, acceleration: {{enabled: false}}"
        );
        client.apply(&spec("by_key", &format!("{namespaces}/shop/tables/parts"), &signed)).await?;
        for filter in FILTERS {
            lake.compare(&client, "by_key", "parts", filter).await?;
        }
        client.apply(&spec("anybody", &format!("{namespaces}/shop/tables/changed"), &public)).await?;
        lake.compare(&client, "anybody", "changed", "true").await?;
        refused(&client, &format!("{namespaces}/shop/tables/absent"), &public, "404").await?;

        client.apply(&spec("numbers", "s3://files/*.csv", &public)).await?;
        for from in
            ["numbers".to_owned(), format!("read_csv('s3://files/a.csv', s3_endpoint => '{s3}', s3_auth => 'public')")]
        {
            ensure!(single_integer(&client.query(&format!("SELECT max(n) FROM {from}")).await?)? == 2, "{from}");
        }

        client.apply(&format!("catalogs: [{{name: lake, from: '{namespaces}', {public}}}]")).await?;
        wait_until("the catalog's tables", Duration::from_secs(30), || async {
            Ok((single_integer(&client.query("SELECT count(*) FROM shop.parts").await?)? == 60).then_some(()))
        })
        .await?;
        ensure!(
            metadata.accept().is_err_and(|error| error.kind() == ErrorKind::WouldBlock),
            "credentials were looked for"
        );
        cluster.stop().await
    });
}
