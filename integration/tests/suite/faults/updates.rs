//! Updates of some columns, among other writes and compaction, give a model's rows wherever their files are copied to.
mod full;

use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::Context;

use super::wide::{Change, Wide, as_of, version};

#[test]
fn replicas_and_former_versions_follow_derived_files() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        let mut wide = Wide::create(&client, "replicas = 2").await?;
        wide.change(&client, &[Change::Values]).await?;
        // The aggregate now has states, which the next writes must not leave stale.
        wide.check_all(&client).await?;
        let (former, at) = (wide.clone(), version(&client).await?);
        wide.change(&client, &[Change::UpdateByKey, Change::DeleteByKey, Change::Merge]).await?;
        wide.check_all(&client).await?;
        former.check(&client, &as_of(at)).await.context("time travel")?;
        cluster.stop().await
    });
}
