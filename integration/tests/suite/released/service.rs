//! A program that assembles a service from the released parts, and serves it with the released front ends.
use std::{sync::Arc, time::Duration};

use ancho_common::{
    compute::Compute,
    error::ErrorKind,
    plan::{
        channels::Channels,
        running::RunningQueries,
        session::{WorkerParts, worker},
    },
};
use ancho_integration::{Client, client::single_integer, run};
use ancho_scheduler::{
    Scheduler, SchedulerOptions,
    frontend::{FrontendOptions, Frontends, SharedService, statements::Statements},
    planner::session::Sessions,
    query::{
        assigner::RaftAssigner,
        computed::Computed,
        engine::{Patience, QueryEngine},
    },
};

async fn serve_and_use() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let scheduler = Scheduler::start(SchedulerOptions::new(directory.path())).await?;
    let (node, channels) = (scheduler.node().clone(), Channels::default());
    let parts = WorkerParts {
        host: None,
        assigner: Arc::new(RaftAssigner::new(node.clone())),
        channels: channels.clone(),
        runtime: Arc::default(),
        running: RunningQueries::default(),
    };
    let (here, url) = (worker(parts.clone()), reqwest::Url::parse(scheduler.internal_url())?);
    let sessions = Sessions::try_new(&parts, || here.to_local_worker_context(url.clone()), None)?;
    let minute = Duration::from_secs(60);
    let patience = Patience { partition_wait: minute, load_renewal: minute, transaction_idle: minute };
    let engine = QueryEngine::new(node, sessions, channels, patience, Arc::default(), 10);
    let service: SharedService = Arc::new(Computed::new(Arc::new(engine), Compute::start()?));
    assert!(Arc::ptr_eq(Statements::new(Arc::clone(&service), 1024).service(), &service));

    let options = FrontendOptions { flight: ([127, 0, 0, 1], 0).into(), http: None, metrics: None };
    let frontends = Frontends::start(Arc::clone(&service), options).await?;
    let client = Client::new(&format!("grpc://{}", frontends.flight_addr))?;
    client.update("CREATE VIEW v AS SELECT 42 AS n").await?;
    assert!(service.catalog()?.tables.iter().any(|table| table.name == "v"));
    assert_eq!(client.action("ancho.nothing", "").await.unwrap_err().kind(), ErrorKind::NotFound);

    let committed = client.begin().await?;
    assert_eq!(single_integer(&committed.query("SELECT n FROM v").await?)?, 42);
    committed.commit().await?;
    assert_eq!(committed.update("DROP VIEW v").await.unwrap_err().kind(), ErrorKind::Conflict);

    let failed = client.begin().await?;
    assert_eq!(failed.update("DROP VIEW missing").await.unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(failed.update("DROP VIEW v").await.unwrap_err().kind(), ErrorKind::NotFound);
    failed.roll_back().await?;
    client.update("DROP VIEW v").await?;
    drop(frontends);
    scheduler.shutdown().await;
    Ok(())
}

#[test]
fn the_released_layers_serve_statements_and_transactions() {
    run(serve_and_use());
}
