//! Datasets that follow the change stream of a database or a topic.
//!
//! * `apply(engine: &QueryEngine, spec: &DatasetSpec, refresh: bool) -> Result<Value>`, async
//! * `run(engine: Arc<QueryEngine>, compute: Compute)`, async
//! * `lag(engine: &QueryEngine, table: TableId) -> Option<Duration>`
mod copy;
mod supervisor;

pub(crate) use self::{copy::apply, supervisor::run};
