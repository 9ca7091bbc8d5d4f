//! A dataset whose snapshot is pinned shows that one, while it goes on being refreshed and published. The snapshot's rows are a
//! second table, a mirror of the dataset's own location, which queries read in its place.
use ancho_control::{
    raft::submit::propose,
    state::{Command, TableName, locations::location_of, lookup::existing},
};
use ancho_core::{
    durability::REPLICAS,
    error::{Error, Result},
    snapshot::{
        Head,
        policy::{ON_FAILURE, OnFailure},
    },
    spec::{AccelerationSpec, DatasetSpec},
};
use futures::FutureExt;
use uuid::Uuid;

use super::mirror::mirrored;
use crate::{context::StatementContext, snapshot::filed};

/// Pins a snapshot of a table, or with `None` unpins it; answers the head once queries read what it says.
///
/// # Errors
/// As [`Publisher::pin`](crate::snapshot::Publisher::pin); those of loading the copy, after which the pin holds for other clusters only.
pub(crate) async fn choose(engine: &StatementContext, name: &TableName, pin: Option<Uuid>) -> Result<Head> {
    // A write of the head that was sent may still arrive.
    let (caller, left) = (engine.caller(), "the pin may have changed all the same; run the statement again");
    let Some(id) = pin else {
        let head = caller.await_store_leaving(left, engine.publisher().unpin(name).boxed()).await?;
        propose(engine.node(), Command::DropTable { name: name.pinned(), if_exists: true }).await?;
        return Ok(head);
    };
    caller.await_store(authorize(engine, name, id).boxed()).await?;
    let head = caller.await_store_leaving(left, engine.publisher().pin(name, id).boxed()).await?;
    let state = engine.node().linearizable().await?;
    let table = existing(&state, name)?;
    // Statements that write to other tables must see what they have written.
    let Some(dataset) = &table.dataset else { return Ok(head) };
    let acceleration = AccelerationSpec {
        params: [(REPLICAS.to_owned(), table.replicas().to_string())].into(),
        snapshots: [(ON_FAILURE.to_owned(), OnFailure::Retry.as_str().to_owned())].into(),
        ..AccelerationSpec::published()
    };
    let source = location_of(&state, &table)?.as_source();
    let copy =
        DatasetSpec { name: name.pinned().to_string(), source, time_column: None, acceleration, ..dataset.spec()? };
    let told = |e: Error| {
        e.context(&format!("snapshot {id} is pinned, but dataset {name} shows here what it showed; pin it again"))
    };
    match caller.await_store_leaving("its load was aborted", mirrored(engine, &copy)).await {
        Ok(_) => Ok(head),
        Err(error) => Err(told(engine.publisher().suspect(name, error).await)),
    }
}

/// A pin shows the snapshot's rows, which may be those of a former table of this name.
async fn authorize(engine: &StatementContext, name: &TableName, id: Uuid) -> Result<()> {
    let state = engine.node().linearizable().await?;
    let access = engine.access(&state)?;
    if access.bypasses_policies() {
        return Ok(());
    }
    let table = existing(&state, name)?;
    let head = engine.publisher().listed(&state, &table).await?;
    let entry = head.as_ref().and_then(|head| head.entry(id));
    entry.map_or(Ok(()), |entry| filed::check_entry((&state, &access), name, head.as_ref(), entry))
}
