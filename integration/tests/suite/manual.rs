//! The examples of the README and the guides run as written, and generated pages are current (`python/manual`).
use ancho_benchmarks::python::PythonEnv;
use ancho_integration::{cluster::processes::binary, run, turns};

use crate::python::python;

#[test]
fn the_examples_run() {
    run(async {
        let requirements = include_str!("../../python/kafka_broker/requirements.txt");
        let kafka = tokio::task::spawn_blocking(move || PythonEnv::ensure_cached("kafka", requirements)).await??;
        let _turn = turns::shared().await?;
        let kafka = kafka.python.to_string_lossy();
        python(&["manual", "run", "--binary", &binary()?.to_string_lossy(), "--kafka-python", &kafka]).await
    });
}

#[test]
fn the_page_of_flags_is_current() {
    run(async { python(&["manual", "flags", "--check", "--binary", &binary()?.to_string_lossy()]).await });
}

#[test]
fn the_runner_notices_a_wrong_example() {
    run(python(&["unittest", "manual.test_manual"]));
}

#[test]
fn links_lead_somewhere() {
    run(python(&["unittest", "manual.test_links", "manual.test_statements"]));
}

mod full {
    use ancho_integration::run;

    use crate::python::python;

    #[test]
    fn the_site_builds_without_a_dead_link() {
        run(async {
            let site = tempfile::tempdir()?;
            python(&["manual", "site", &site.path().to_string_lossy()]).await
        });
    }
}
