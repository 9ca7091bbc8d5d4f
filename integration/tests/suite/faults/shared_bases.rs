//! A data file that an update has left in two pieces goes into the journal whole.
use std::fs;

use ancho_integration::{client::single_integer, run, turns};
use anyhow::ensure;

use super::{
    cluster_of,
    evicted::{Files, SMALL_CACHE, store_in, wait_evicted_bytes},
    spoil_files,
};

#[test]
fn a_file_in_pieces_comes_back_from_the_journal() {
    run(lose_pieces(Files::Local));
}

async fn lose_pieces(files: Files) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let (mut cluster, store) = (cluster_of(1).start().await?, tempfile::tempdir()?);
    let client = cluster.client(0)?;
    store_in(&client, store.path()).await?;
    // Each file has over 1 MiB, and so is uploaded from its path.
    let columns: Vec<String> = (0..16).map(|n| format!("c{n} BIGINT")).collect();
    let values: Vec<String> =
        (0..16).map(|n| format!("(value * 2654435761 + {n}) * (value + {n}) % 1099511627689")).collect();
    let (columns, values) = (columns.join(", "), values.join(", "));
    let options = "WITH (durability = 'object_store') PARTITION BY (bucket(2, k))";
    client.update(&format!("CREATE TABLE t (k BIGINT PRIMARY KEY, {columns}) {options}")).await?;
    client.update(&format!("INSERT INTO t SELECT value, {values} FROM range(0, 40000)")).await?;
    let others = single_integer(&client.query("SELECT sum(c15) FROM t").await?)?;
    ensure!(client.update("UPDATE t SET c0 = 2").await? == 40_000);

    let mut suffixes = 0;
    for partition in fs::read_dir(cluster.executor_dir(0).join("partitions"))? {
        for file in fs::read_dir(partition?.path().join("files"))? {
            suffixes += usize::from(file?.path().extension().is_some_and(|end| end == "suffix"));
        }
    }
    ensure!(suffixes >= 2, "{suffixes} files share a base");
    if files == Files::Evicted {
        // Only now, since an update shares no base with an evicted file.
        cluster.kill_executor(0)?;
        cluster.add_executor_flags(0, SMALL_CACHE);
        cluster.start_executor(0)?;
        cluster.wait_executors_ready().await?;
        wait_evicted_bytes(&client, "t", 1 << 20).await?;
    } else {
        spoil_files(&cluster, 0)?;
    }
    ensure!(single_integer(&client.query("SELECT sum(c0 + c15) FROM t").await?)? == others + 80_000);
    cluster.stop().await
}

mod full {
    use super::*;

    #[test]
    fn a_file_in_pieces_is_evicted_and_read_from_the_journal() {
        run(lose_pieces(Files::Evicted));
    }
}
