//! Files as people have them. A load stores the values that the files hold, or fails and names file, column and line,
//! with the table unchanged.
//!
//! Each test runs many cases on one cluster and reports all that fail. `ANCHO_GATE_ONLY` selects cases by name.
pub(crate) mod azurite;
mod case;
mod columns;
mod data;
mod drawn;
mod formats;
mod functions;
mod import;
mod ingest;
mod listing;
mod reloading;
mod runner;
mod spellings;
mod spreadsheets;
mod store;
mod text;
mod typed;

use ancho_integration::{
    cluster::{
        in_process::{Cluster, ClusterBuilder},
        processes::ProcessBuilder,
    },
    gate,
    object_store::S3Server,
    run, turns,
};

use self::{azurite::Azurite, case::Case, runner::Runner, store::Store};

async fn start() -> anyhow::Result<(Cluster, Runner)> {
    let cluster = ClusterBuilder::default().executors(2).start().await?;
    let directory = cluster.dir().join("files");
    std::fs::create_dir_all(&directory)?;
    let runner = Runner::new(cluster.client()?, Store::Local(directory));
    Ok((cluster, runner))
}

fn run_cases(cases: Vec<Case>) {
    run(async move {
        let _turn = turns::shared().await?;
        let (cluster, runner) = start().await?;
        runner.run(cases).await;
        cluster.stop().await?;
        runner.finish()
    });
}

fn all<const N: usize>(groups: [Vec<Case>; N]) -> Vec<Case> {
    groups.into_iter().flatten().collect()
}

#[test]
fn csv_values_are_stored_or_the_error_names_the_place() {
    run_cases(all([text::inference(), text::conversion(), text::quotes(), text::exports(), text::messages()]));
}

#[test]
fn parquet_and_arrow_values_are_stored_or_the_error_names_the_place() {
    run_cases(all([typed::timestamps(), typed::conversion(), typed::uuids(), typed::corrupt(), typed::frames()]));
}

#[test]
fn every_file_and_every_column_is_found() {
    run_cases(all([listing::hive(), listing::names(), columns::letter_case(), columns::merged(), columns::declared()]));
}

#[test]
fn a_csv_file_saved_by_spreadsheets_gives_the_same_rows() {
    run_cases(all([spreadsheets::variants(), spellings::cases()]));
}

#[test]
fn every_format_is_read_from_local_files() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, runner) = start().await?;
        runner.run(formats::compressed().await?).await;
        runner.run(formats::json_lines()).await;
        runner.run(formats::large_csv()).await;
        cluster.stop().await?;
        runner.finish()
    });
}

/// As processes, since the credentials come from the environment. A quick run has only a sample for Google, and leaves
/// out Azure, whose emulator is large.
#[test]
fn every_format_is_read_from_object_stores() {
    run(async {
        let _turn = turns::shared().await?;
        let (s3, google) = tokio::try_join!(S3Server::start(), S3Server::start_with(false))?;
        let mut stores = vec![(Store::S3(s3), 1), (Store::Google(google), 3)];
        if gate::is_full() {
            stores.push((Store::Azure(Azurite::start().await?), 1));
        }
        let mut builder = ProcessBuilder::default().executors(2);
        for (name, value) in stores.iter().flat_map(|(store, _)| store.environment()) {
            builder = builder.env(name, &value);
        }
        let cluster = builder.start().await?;
        let mut failures = Vec::new();
        for (store, one_in) in stores {
            let root = store.url("");
            println!("cases in {root}");
            let runner = Runner::new(cluster.client(0)?, store);
            let cases = all([formats::compressed().await?, formats::partitioned()]);
            let cases: Vec<Case> = gate::sample(cases, one_in).collect();
            runner.run(cases).await;
            failures.extend(runner.finish().err().map(|error| format!("{root}: {error}")));
        }
        cluster.stop().await?;
        anyhow::ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    });
}

#[test]
fn queries_and_reloads_see_the_files_as_they_are_now() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, runner) = start().await?;
        let directory = cluster.dir().join("files");
        functions::check(&runner, &directory).await?;
        reloading::check(&runner, &directory).await;
        cluster.stop().await?;
        runner.finish()
    });
}
