//! Delta Lake and Iceberg tables that their Python libraries write (`python/lake`), compared with what those read back.
mod full {
    mod features;
    mod rest_catalog;
    mod vended;

    use std::{
        fs,
        path::{Path, PathBuf},
    };

    use ancho_benchmarks::python::PythonEnv;
    use ancho_integration::{
        Client,
        client::Change,
        cluster::{in_process::ClusterBuilder, processes::ProcessBuilder},
        object_store::S3Server,
        run, turns,
    };
    use anyhow::{Result, ensure};
    use arrow::{
        array::RecordBatch,
        datatypes::{DataType, Schema},
        util::display::{ArrayFormatter, FormatOptions},
    };
    use datafusion::prelude::{ParquetReadOptions, SessionContext};
    use tempfile::TempDir;
    use tokio::{
        io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
        process::Command,
    };

    const COPY: &str = "acceleration: {engine: cayenne, mode: file}";
    const APPEND: &str = "time_column: at, acceleration: {engine: cayenne, mode: file, refresh_mode: append}";
    const FILTERS: [&str; 7] = [
        "id > 10",
        "id IN (3, 41) OR label IS NULL",
        "label = 'a b/c=d'",
        "day IS NULL",
        "day >= DATE '2024-01-02' AND amount > 0",
        "\"at\" >= TIMESTAMP '2024-01-01 12:00:00.123456'",
        "\"at\" BETWEEN TIMESTAMP '2024-01-02 23:00:00' AND TIMESTAMP '2024-01-03 00:00:00.123456'",
    ];

    /// The tables of one format.
    struct Lake {
        /// The module of `python/lake`.
        writer: &'static str,
        connector: &'static str,
        dir: TempDir,
    }

    impl Lake {
        async fn create(writer: &'static str, connector: &'static str) -> Result<Self> {
            let lake = Self { writer, connector, dir: tempfile::tempdir()? };
            lake.write("create").await?;
            Ok(lake)
        }

        async fn write(&self, step: &str) -> Result<()> {
            let requirements = include_str!("../../../python/lake/requirements.txt");
            let env = tokio::task::spawn_blocking(move || PythonEnv::ensure_cached("lake", requirements)).await??;
            let mut command = Command::new(env.python);
            command.args(["-B", "-m", "lake", self.writer, step]).arg(self.dir.path());
            command.env("AWS_EC2_METADATA_DISABLED", "true");
            command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("python")).kill_on_drop(true);
            ensure!(command.status().await?.success(), "the {} writer failed", self.writer);
            Ok(())
        }

        fn source(&self, table: &str) -> String {
            format!("{}:{}/{table}", self.connector, self.dir.path().display())
        }

        /// Checks that `dataset` has the columns and rows that the library read from `table`.
        async fn compare(&self, client: &Client, dataset: &str, table: &str, filter: &str) -> Result<()> {
            let local = SessionContext::new();
            let file = format!("{}/expected/{table}.parquet", self.dir.path().display());
            local.register_parquet(dataset, file, ParquetReadOptions::default()).await?;
            for columns in ["*", "count(*) AS n"] {
                let sql = format!("SELECT {columns} FROM {dataset} WHERE {filter}");
                let (found, expected) = (client.query(&sql).await?, local.sql(&sql).await?);
                let (types, wanted) = (describe(&found.schema), describe(expected.schema().as_arrow()));
                ensure!(types == wanted, "{sql}: {types:?} instead of {wanted:?}");
                let (found, expected) = (rows(&found.batches)?, rows(&expected.collect().await?)?);
                let difference = found.iter().zip(&expected).find(|(found, expected)| found != expected);
                ensure!(found == expected, "{sql}: {} rows, not {}: {difference:?}", found.len(), expected.len());
            }
            Ok(())
        }

        /// Each table as a copy and without acceleration, and `filtered` with filters.
        async fn check_tables(&self, client: &Client, tables: &[&str], filtered: &[&str]) -> Result<()> {
            for table in tables {
                for (prefix, keys) in [("copy", COPY), ("direct", "acceleration: {enabled: false}")] {
                    let dataset = format!("{prefix}_{table}");
                    client.apply(&spec(&dataset, &self.source(table), keys)).await?;
                    self.compare(client, &dataset, table, "true").await?;
                }
            }
            for table in filtered {
                for filter in FILTERS {
                    self.compare(client, &format!("direct_{table}"), table, filter).await?;
                }
            }
            Ok(())
        }

        /// The data files of the table `log`, oldest first.
        fn log_files(&self) -> Result<Vec<PathBuf>> {
            let mut data = files(&self.dir.path().join("log"))?;
            data.retain(|file| file.extension().is_some_and(|extension| extension == "parquet"));
            data.sort_by_key(|file| file.metadata().and_then(|metadata| metadata.modified()).ok());
            Ok(data)
        }

        /// The oldest data file is removed: neither an append nor a filtered query needs it.
        async fn check_appends(&self, client: &Client) -> Result<()> {
            let spec = spec("growing", &self.source("log"), APPEND);
            client.apply(&spec).await?;
            let data = self.log_files()?;
            ensure!(data.len() == 2, "{data:?}");
            self.write("append").await?;
            self.compare(client, "direct_log", "log", "true").await?;
            fs::remove_file(&data[0])?;
            client.apply(&spec).await?;
            self.compare(client, "growing", "log", "true").await?;
            self.compare(client, "direct_log", "log", "id > 10").await
        }

        /// Applies `spec` while none of the `count` data files of `log` can be opened.
        async fn apply_without_data(&self, client: &Client, spec: &str, count: usize) -> Result<Change> {
            let data = self.log_files()?;
            ensure!(data.len() == count, "{data:?}");
            data.iter().try_for_each(|file| fs::rename(file, file.with_extension("away")))?;
            let change = client.try_apply(spec).await?.remove(0);
            data.iter().try_for_each(|file| fs::rename(file.with_extension("away"), file))?;
            Ok(change)
        }
    }

    fn spec(name: &str, from: &str, keys: &str) -> String {
        format!("datasets: [{{name: {name}, from: '{from}', {keys}}}]")
    }

    /// Names, and the types that have one representation.
    fn describe(schema: &Schema) -> Vec<String> {
        let kind = |data_type: &DataType| data_type.is_primitive().then(|| data_type.to_string());
        schema.fields().iter().map(|field| format!("{} {:?}", field.name(), kind(field.data_type()))).collect()
    }

    fn rows(batches: &[RecordBatch]) -> Result<Vec<Vec<String>>> {
        let options = FormatOptions::default().with_null("NULL");
        let mut rows = Vec::new();
        for batch in batches {
            let columns = batch.columns().iter().map(|column| ArrayFormatter::try_new(column.as_ref(), &options));
            let columns = columns.collect::<Result<Vec<_>, _>>()?;
            for row in 0..batch.num_rows() {
                rows.push(columns.iter().map(|column| column.value(row).to_string()).collect::<Vec<String>>());
            }
        }
        rows.sort();
        Ok(rows)
    }

    fn files(dir: &Path) -> Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            found.extend(if path.is_dir() { files(&path)? } else { vec![path] });
        }
        Ok(found)
    }

    async fn upload(server: &S3Server, dir: &Path, prefix: &str) -> Result<()> {
        for file in files(dir)? {
            server.upload(&file, &format!("{prefix}/{}", file.strip_prefix(dir)?.display())).await?;
        }
        Ok(())
    }

    async fn refused(client: &Client, from: &str, keys: &str, reason: &str) -> Result<()> {
        let change = client.try_apply(&spec("refused", from, keys)).await?.remove(0);
        let why = change.detail.as_deref().unwrap_or_default();
        ensure!(change.action == "failed" && why.contains(reason), "{from}: `{reason}` expected: {change:?}");
        Ok(())
    }

    /// A REST catalog with the prefix `main` and the table `n.t`. Its token is `right`.
    async fn serve_catalog(listener: TcpListener, metadata: String) -> Result<()> {
        loop {
            let mut socket = BufReader::new(listener.accept().await?.0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") && socket.read_line(&mut head).await? > 0 {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
            let mut form = vec![0; length.unwrap_or(0)];
            socket.read_exact(&mut form).await?;
            let is_client = form.ends_with(b"scope=tables&client_id=id&client_secret=secret");
            let (status, body) = match head.split(' ').nth(1).unwrap_or_default() {
                "/login" if is_client => (200, r#"{"access_token": "right"}"#.to_owned()),
                _ if !head.contains("Bearer right\r\n") => (401, String::new()),
                "/v1/config" => (200, r#"{"defaults": {}, "overrides": {"prefix": "main"}}"#.to_owned()),
                "/v1/main/namespaces/n/tables/t" => (200, format!(r#"{{"metadata": {metadata}}}"#)),
                _ => (404, String::new()),
            };
            let length = body.len();
            let response = format!("HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
            socket.write_all(response.as_bytes()).await?;
        }
    }

    #[test]
    fn delta_tables() {
        run(async {
            let _turn = turns::shared().await?;
            let lake = Lake::create("delta", "delta_lake").await?;
            let cluster = ClusterBuilder::default().executors(2).start().await?;
            let client = cluster.client()?;
            let tables = ["types", "parts", "vacant", "changed", "evolved", "mapped", "vectors", "blank", "log"];
            lake.check_tables(&client, &tables, &["parts", "changed"]).await?;
            lake.compare(&client, "direct_mapped", "mapped", "title = 'plain' OR day = DATE '2024-01-01'").await?;
            for filter in ["label IS NULL", "label IS NOT NULL", "label = ''"] {
                lake.compare(&client, "direct_blank", "blank", filter).await?;
            }
            lake.check_appends(&client).await?;
            for (table, reason) in [("future", "timeMachine"), ("broken", "corrupt"), ("absent", "no Delta Lake table")]
            {
                refused(&client, &lake.source(table), COPY, reason).await?;
            }
            cluster.stop().await
        });
    }

    #[test]
    fn iceberg_tables() {
        run(async {
            let _turn = turns::shared().await?;
            let lake = Lake::create("iceberg", "iceberg").await?;
            let cluster = ClusterBuilder::default().executors(2).start().await?;
            let client = cluster.client()?;
            let tables =
                ["types", "parts", "vacant", "changed", "first_version", "evolved", "imported", "positions", "log"];
            lake.check_tables(&client, &tables, &["parts", "changed"]).await?;
            lake.compare(&client, "direct_evolved", "evolved", "id = 1 AND again IS NULL").await?;
            // The metadata of the second is compressed with gzip.
            for (name, location) in [("pinned", "pinned.metadata.json"), ("packed", "packed")] {
                client.apply(&spec(name, &lake.source(location), COPY)).await?;
                lake.compare(&client, name, "changed", "true").await?;
            }
            lake.check_appends(&client).await?;
            for (table, reason) in [
                ("future", "format version 4"),
                ("ambiguous", "metadata file is ambiguous"),
                ("broken", "corrupt or truncated"),
                ("absent", "no Iceberg table"),
            ] {
                refused(&client, &lake.source(table), COPY, reason).await?;
            }
            cluster.stop().await
        });
    }

    #[test]
    fn an_append_of_an_unchanged_table_reads_no_data_file() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(2).start().await?;
            let client = cluster.client()?;
            for (writer, connector) in [("delta", "delta_lake"), ("iceberg", "iceberg")] {
                let lake = Lake { writer, connector, dir: tempfile::tempdir()? };
                let spec = spec(writer, &lake.source("log"), APPEND);
                for (step, action, added, count) in [("create_log", "created", 20, 2), ("append", "appended", 10, 3)] {
                    lake.write(step).await?;
                    let load = client.apply(&spec).await?.remove(0);
                    ensure!(load.action == action && load.rows == Some(added), "{writer}, {step}: {load:?}");
                    let idle = lake.apply_without_data(&client, &spec, count).await?;
                    ensure!(idle.action == "appended" && idle.rows == Some(0), "{writer}, after {step}: {idle:?}");
                    lake.compare(&client, writer, "log", "true").await?;
                }
                // An append of a changed table does read them, so their absence would have shown.
                lake.write("append").await?;
                let change = lake.apply_without_data(&client, &spec, 4).await?;
                let why = change.detail.as_deref().unwrap_or_default();
                ensure!(change.action == "failed" && why.contains(".parquet cannot be read"), "{writer}: {change:?}");
            }
            cluster.stop().await
        });
    }

    #[test]
    fn an_append_of_a_lake_table_takes_late_rows_without_an_overlap() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(1).start().await?;
            let client = cluster.client()?;
            for (writer, connector) in [("delta", "delta_lake"), ("iceberg", "iceberg")] {
                let lake = Lake { writer, connector, dir: tempfile::tempdir()? };
                // The late rows are older than all others. The second time they also repeat stored ones.
                let spec = spec(writer, &lake.source("log"), APPEND);
                for (step, added) in [("create_log", 20), ("append_late", 3), ("append", 10), ("append_late", 3)] {
                    lake.write(step).await?;
                    let load = client.apply(&spec).await?.remove(0);
                    ensure!(load.rows == Some(added), "{step}: {load:?}");
                    lake.compare(&client, writer, "log", "true").await?;
                }
            }
            cluster.stop().await
        });
    }

    #[test]
    fn an_append_of_an_iceberg_table_outlasts_expired_history_and_warns_only_of_a_rollback() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ProcessBuilder::default().executors(1).env("RUST_LOG", "info").start().await?;
            let client = cluster.client(0)?;
            let lake = Lake { writer: "iceberg", connector: "iceberg", dir: tempfile::tempdir()? };
            let spec = spec("log", &lake.source("log"), APPEND);
            // The expiry removes the snapshot of the last append, and the one that added the late rows.
            for (steps, added, warns) in [
                ("create_log", 20, false),
                ("append_late append expire", 13, false),
                ("append_late", 3, false),
                ("roll_back", 0, true),
            ] {
                for step in steps.split(' ') {
                    lake.write(step).await?;
                }
                let load = client.apply(&spec).await?.remove(0);
                ensure!(load.rows == Some(added), "{steps}: {load:?}");
                lake.compare(&client, "log", "log", "true").await?;
                let log = cluster.log("scheduler-1")?;
                ensure!(!log.contains("late rows") && log.contains("all rows are read") == warns, "{steps}: {log}");
            }
            cluster.stop().await
        });
    }

    #[test]
    fn tables_in_a_bucket_and_a_catalog() {
        run(async {
            let _turn = turns::shared().await?;
            let (delta, iceberg) =
                (Lake::create("delta", "delta_lake").await?, Lake::create("iceberg", "iceberg").await?);
            let server = S3Server::start().await?;
            for table in ["changed", "vectors", "clone"] {
                upload(&server, &delta.dir.path().join(table), table).await?;
            }
            let staged = iceberg.dir.path().join("bucket/remote");
            upload(&server, &staged, "remote").await?;
            upload(&server, &iceberg.dir.path().join("log"), "moved").await?;
            let builder = ProcessBuilder::default().env("LAKE_SECRET", S3Server::SECRET).env("CLIENT", "id:secret");
            let builder = builder.env("AWS_ENDPOINT_URL_S3", &server.endpoint()).env("AWS_ALLOW_HTTP", "false");
            let cluster = builder.env("RIGHT", "right").env("WRONG", "wrong").start().await?;
            let client = cluster.client(0)?;
            let (endpoint, region, key) = (server.endpoint(), S3Server::REGION, S3Server::KEY);
            let keys = |prefix: &str, more: &str| {
                format!(
                    "params: {{{prefix}_endpoint: '{endpoint}', {prefix}_region: {region}, {prefix}_access_key_id: {key}, \
                     {prefix}_secret_access_key: '${{secrets:LAKE_SECRET}}'{more}}}, {COPY}"
                )
            };

            let (for_delta, for_iceberg) = (keys("delta_lake_aws", ""), keys("iceberg_s3", ""));
            for table in ["changed", "vectors"] {
                client.apply(&spec(table, &format!("delta_lake:s3://lake/{table}/"), &for_delta)).await?;
                delta.compare(&client, table, table, "true").await?;
            }
            client.apply(&spec("stored", "iceberg:s3://lake/remote", &for_iceberg)).await?;
            iceberg.compare(&client, "stored", "remote", "true").await?;
            // Their metadata names local files, which exist.
            refused(&client, "delta_lake:s3://lake/clone", &for_delta, "files outside s3://lake/").await?;
            refused(&client, "iceberg:s3://lake/moved", &for_iceberg, "files outside s3://lake/").await?;

            let newest = files(&staged)?.into_iter().filter(|file| file.extension().is_some_and(|e| e == "json")).max();
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let url = format!("http://{}", listener.local_addr()?);
            let catalog = tokio::spawn(serve_catalog(listener, fs::read_to_string(newest.unwrap_or_default())?));
            let table = |name: &str| format!("iceberg:{url}/v1/namespaces/n/tables/{name}");
            let token = |variable: &str| keys("iceberg_s3", &format!(", iceberg_token: '${{env:{variable}}}'"));
            let oauth = format!(
                ", iceberg_oauth2_credential: '${{env:CLIENT}}', iceberg_oauth2_server_url: '{url}/login', \
                 iceberg_oauth2_scope: tables"
            );
            for (name, keys) in [("by_token", token("RIGHT")), ("by_oauth", keys("iceberg_s3", &oauth))] {
                client.apply(&spec(name, &table("t"), &keys)).await?;
                iceberg.compare(&client, name, "remote", "true").await?;
            }
            refused(&client, &table("t"), &token("WRONG"), "401").await?;
            refused(&client, &table("other"), &token("RIGHT"), "404").await?;
            catalog.abort();

            // A stated `http://` endpoint implies `aws_allow_http`; the one of the environment needs it.
            let unstated = |more: &str| {
                keys("delta_lake_aws", more).replace(&format!("delta_lake_aws_endpoint: '{endpoint}', "), "")
            };
            let from = "delta_lake:s3://lake/changed/";
            client.apply(&spec("plain", from, &unstated(", delta_lake_aws_allow_http: true"))).await?;
            delta.compare(&client, "plain", "changed", "true").await?;
            refused(&client, from, &unstated(""), "the Delta log cannot be read").await?;
            cluster.stop().await
        });
    }
}
