//! The HTTP API of a cluster of three schedulers against its OpenAPI document; see `python/http_api`.
mod full {
    use std::{fs, path::Path, time::Duration};

    use ancho_benchmarks::python::PythonEnv;
    use ancho_integration::{run, turns};
    use anyhow::ensure;
    use tokio::{process::Command, time::timeout};

    use crate::security::server::{ADMIN_PASSWORD, LIMIT, Server};

    const REQUIREMENTS: &str = include_str!("../../../python/http_api/requirements.txt");

    #[test]
    fn every_operation_answers_as_documented() {
        run(async {
            let _turn = turns::shared().await?;
            let env = tokio::task::spawn_blocking(|| PythonEnv::ensure_cached("http-api", REQUIREMENTS)).await??;
            let mut server = Server::start(3, 2, Duration::from_secs(3600)).await?;
            let (admin, files) = (server.admin()?, server.files.display().to_string());
            admin.update("CREATE TABLE lost PARTITION BY (bucket(4, value)) AS SELECT value FROM range(100)").await?;
            server.executors.remove(1).shutdown().await;
            server.wait_for_executors().await?;
            fs::write(server.files.join("items.csv"), "id\n1\n2\n")?;
            let dataset =
                format!("{{ name: items, from: 'file://{files}/items.csv', acceleration: {{ enabled: true }} }}");
            let sent =
                "{name: sent, from: 'cdc:sent', columns: [{name: id, type: INT}], acceleration: {primary_key: id}}";
            admin.apply(&format!("datasets: [{dataset}, {sent}]")).await?;

            let mut command = Command::new(env.python);
            command.args(["-B", "-m", "http_api", files.as_str()]).args((0..3).map(|at| server.http_url(at)));
            command.env("ANCHO_PASSWORD", ADMIN_PASSWORD).kill_on_drop(true);
            command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("python"));
            let output = timeout(3 * LIMIT, command.output()).await??;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            server.stop().await;
            Ok(())
        });
    }
}
