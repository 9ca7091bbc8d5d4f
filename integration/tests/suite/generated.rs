//! Generated statements, checked against DuckDB and against Ancho itself (`python/generator`).
use ancho_integration::{
    cluster::{
        in_process::ClusterBuilder,
        processes::{ADMIN_PASSWORD, ProcessBuilder, binary},
    },
    gate, run, turns,
};
use anyhow::ensure;

use crate::python::python;

fn generate(cluster: ClusterBuilder, first_seed: &'static str) {
    run(async move {
        let _turn = turns::shared().await?;
        let cluster = cluster.start().await?;
        let (url, statements) = (cluster.flight_url(), gate::pick("90", "1000"));
        python(&["generator", "--url", url.as_str(), "--seed", first_seed, "--statements", statements]).await?;
        cluster.stop().await
    });
}

#[test]
fn no_difference_on_two_executors_with_two_streams() {
    generate(ClusterBuilder::default().executors(2).streams(2), "1");
}

#[test]
fn no_difference_on_three_executors_with_one_stream() {
    generate(ClusterBuilder::default().executors(3).streams(1), gate::pick("3", "21"));
}

#[test]
fn no_difference_in_joins_of_many_tables() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).streams(2).start().await?;
        let (url, statements) = (cluster.flight_url(), gate::pick("20", "500"));
        python(&["generator", "--url", url.as_str(), "--joins", "--statements", statements]).await?;
        cluster.stop().await
    });
}

#[test]
fn no_difference_with_own_operators_on_and_off() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).streams(2).start().await?;
        let (url, statements) = (cluster.flight_url(), gate::pick("17", "500"));
        python(&["generator", "--url", url.as_str(), "--operators", "--statements", statements]).await?;
        cluster.stop().await
    });
}

/// Also checks that at least so many runs reused a generic plan.
fn with_and_without_the_plan_cache(statements: &'static str, reused: f64) {
    run(async move {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().secure().executors(2).streams(2).start().await?;
        let (url, ca) = (cluster.flight_url(0), cluster.ca_path().display().to_string());
        let login = ["--url", url.as_str(), "--ca", ca.as_str(), "--password", ADMIN_PASSWORD];
        python(&[&["generator.reuse", "--statements", statements][..], &login[..]].concat()).await?;
        let hits = cluster.metric("ancho_scheduler_generic_plan_hits_total").await?;
        ensure!(hits >= reused, "only {hits} runs reused a generic plan");
        cluster.stop().await
    });
}

#[test]
fn no_difference_under_other_literals_without_the_plan_cache() {
    with_and_without_the_plan_cache("3", 1.0);
}

/// Runs a module on a cluster of two executors, with arguments that are separated by spaces.
fn run_module(module: &'static str, arguments: &'static str) {
    run(async move {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).streams(2).start().await?;
        let (flight, postgres) = (cluster.flight_url(), cluster.postgres_url());
        let mut command = vec![module, "--url", flight.as_str()];
        command.extend(arguments.split(' ').map(|word| if word == "POSTGRES" { postgres.as_str() } else { word }));
        python(&command).await?;
        cluster.stop().await
    });
}

#[test]
fn no_difference_in_roll_ups() {
    run_module("generator.roll_ups", "--queries 20");
}

#[test]
fn no_difference_with_json_by_column() {
    run_module("generator.json_paths", "--postgres-url POSTGRES --queries 1");
}

#[test]
fn no_difference_in_incremental_views() {
    run_module("generator.views", "--views 5 --steps 3");
}

#[test]
fn the_generator_finds_and_shrinks_planted_faults() {
    run(python(&["unittest", "generator.test_generator"]));
}

mod full {
    use super::*;

    fn across_layouts(arguments: &'static [&'static str]) {
        run(async move {
            let _turn = turns::shared().await?;
            let cluster = ProcessBuilder::default().executors(3).scheduler_flags("--spread-rows 8").start().await?;
            let url = cluster.flight_url(0);
            python(&[&["generator", "--url", url.as_str(), "--relayouts"][..], arguments].concat()).await?;
            cluster.stop().await
        });
    }

    #[test]
    fn no_difference_across_changes_of_layout() {
        across_layouts(&["--statements", "150"]);
    }

    #[test]
    fn no_difference_in_joins_across_changes_of_layout() {
        across_layouts(&["--joins", "--statements", "75"]);
    }

    #[test]
    fn no_difference_in_a_long_series_without_the_plan_cache() {
        with_and_without_the_plan_cache("120", 10.0);
    }

    #[test]
    fn no_difference_in_many_roll_ups() {
        run_module("generator.roll_ups", "--seeds 6");
    }

    #[test]
    fn no_difference_in_many_documents() {
        run_module("generator.json_paths", "--postgres-url POSTGRES --seeds 4");
    }

    #[test]
    fn no_difference_in_views_of_large_tables() {
        run_module("generator.views", "--seed 5 --rows 4000 --steps 4");
    }

    #[test]
    fn no_difference_in_views_of_rewritten_tables() {
        run_module("generator.views", "--seed 20 --seeds 2 --views 5 --rewrites");
    }

    #[test]
    fn no_difference_in_views_beside_moves_and_kills() {
        run(async {
            let _turn = turns::shared().await?;
            let binary = binary()?.display().to_string();
            python(&["generator.views", "--binary", binary.as_str(), "--seed", "2", "--seeds", "2"]).await
        });
    }

    #[test]
    fn generated_statements_reach_every_fast_path() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(2).streams(2).start().await?;
            python(&["generator.coverage", cluster.flight_url().as_str(), "10"]).await?;
            cluster.stop().await
        });
    }
}
