//! Files as people have them. A load stores the values that the files hold, or fails and names file, column and line,
//! with the table unchanged.
//!
//! Each test runs many cases on one cluster and reports all that fail. `ANCHO_GATE_ONLY` selects cases by name.
mod case;
mod columns;
mod data;
mod formats;
mod functions;
mod ingest;
mod listing;
mod reloading;
mod runner;
mod spreadsheets;
mod text;
mod typed;

use ancho_integration::{
    cluster::{
        in_process::{Cluster, ClusterBuilder},
        processes::ProcessBuilder,
    },
    object_store::S3Server,
    run, turns,
};

use self::{
    case::Case,
    runner::{Runner, Store},
};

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
    run_cases(spreadsheets::variants());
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

/// As processes, since the credentials come from the environment.
#[test]
fn every_format_is_read_from_s3() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let mut builder = ProcessBuilder::default().executors(2);
        for (name, value) in server.environment() {
            builder = builder.env(name, &value);
        }
        let cluster = builder.start().await?;
        let runner = Runner::new(cluster.client(0)?, Store::S3(server));
        runner.run(formats::compressed().await?).await;
        cluster.stop().await?;
        runner.finish()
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
