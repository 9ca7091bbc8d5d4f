//! The web console in Chromium; see `python/console`.
//!
//! With `ANCHO_SCREENSHOTS=DIR` (an absolute path), it saves a light and a dark picture of each page.
mod full {
    use std::{env, fs, path::Path, time::Duration};

    use ancho_benchmarks::python::PythonEnv;
    use ancho_integration::{
        cluster::processes::{ADMIN_PASSWORD, ProcessBuilder},
        run, turns,
    };
    use anyhow::ensure;
    use tokio::{process::Command, time::timeout};

    const REQUIREMENTS: &str = include_str!("../../../python/console/requirements.txt");

    #[test]
    fn every_page_works_against_a_secure_cluster() {
        run(async {
            let _turn = turns::shared().await?;
            let python = tokio::task::spawn_blocking(|| PythonEnv::ensure_cached("console", REQUIREMENTS)).await??;
            let cluster = ProcessBuilder::default().schedulers(3).executors(2).secure().start().await?;
            let without_auth = ProcessBuilder::default().schedulers(1).executors(1).start().await?;
            let folder = tempfile::tempdir()?;
            let prices = folder.path().join("prices.csv");
            fs::write(&prices, "id,price\n1,10\n")?;
            let from = format!("file://{}", prices.display());
            let spec = format!("datasets: [{{ name: prices, from: '{from}', acceleration: {{ enabled: true }} }}]");
            cluster.client(0)?.apply(&spec).await?;

            let mut command = Command::new(python.python);
            command.args(["-B", "-m", "console"]).args((0..3).map(|scheduler| cluster.http_url(scheduler)));
            command.arg("--ca").arg(cluster.ca_path()).arg("--folder").arg(folder.path());
            command.arg("--without-auth").arg(without_auth.http_url(0));
            if let Some(screenshots) = env::var_os("ANCHO_SCREENSHOTS") {
                command.arg("--screenshots").arg(screenshots);
            }
            command.env("ANCHO_PASSWORD", ADMIN_PASSWORD).kill_on_drop(true);
            command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("python"));
            let output = timeout(Duration::from_secs(900), command.output()).await??;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
            without_auth.stop().await?;
            cluster.stop().await
        });
    }
}
