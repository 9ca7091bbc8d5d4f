//! A query's part of a node's memory and spill space.
//!
//! A node has one [`SharedPool`], which writes use directly. Each query runs with a child of it, and with spill files that
//! count against its quota.
mod arbitration;
mod pool;
mod spill;

use std::sync::Arc;

use ancho_core::compute::account::Account;
use datafusion::{
    error::Result,
    execution::{TaskContext, runtime_env::RuntimeEnv},
    prelude::SessionConfig,
};

pub use self::pool::SharedPool;
use crate::operators::without_functions;

/// The node's runtime, with the pool and the spill files of one query. A pool of another type is not divided.
///
/// # Errors
/// Never with the settings used here; the library's signature allows it.
pub(super) fn runtime_of(account: &Arc<Account>, node: &RuntimeEnv) -> Result<Arc<RuntimeEnv>> {
    let mut runtime = RuntimeEnv::clone(node);
    if let Some(root) = node.memory_pool.downcast_ref::<SharedPool>() {
        runtime.memory_pool = account.memory(|| root.of_query(account));
    }
    if node.disk_manager.tmp_files_enabled() {
        runtime.disk_manager = spill::files_of(account, &node.disk_manager)?;
    }
    Ok(Arc::new(runtime))
}

/// The context for the part of a query that runs outside any task.
///
/// # Errors
/// Never with the settings used here; the library's signature allows it.
pub fn context_of(account: &Arc<Account>, node: &RuntimeEnv, config: SessionConfig) -> Result<Arc<TaskContext>> {
    let runtime = runtime_of(account, node)?;
    // Its paced streams learn from the account when they are to give their memory back.
    let config = config.with_extension(Arc::clone(account));
    Ok(without_functions(None, account.id().to_owned(), config, runtime))
}

#[cfg(test)]
mod tests {
    use ancho_core::compute::{account::Accounts, workload::Workload};
    use datafusion::execution::{memory_pool::MemoryConsumer, runtime_env::RuntimeEnvBuilder};

    use super::*;

    #[test]
    fn all_parts_of_a_query_share_one_pool() {
        let root = Arc::new(SharedPool::new(1 << 20));
        let node = RuntimeEnvBuilder::new().with_memory_pool(root).build_arc().unwrap();
        let account = Accounts::default().open("query", Workload::default());
        let head = context_of(&account, &node, SessionConfig::new()).unwrap();
        let task = runtime_of(&account, &node).unwrap();
        let held = [head.memory_pool(), &task.memory_pool].map(|pool| MemoryConsumer::new("test").register(pool));
        held[0].grow(10);
        held[1].grow(20);
        drop(held);
        assert_eq!((account.usage().peak_memory, node.memory_pool.reserved()), (30, 0));
    }
}
