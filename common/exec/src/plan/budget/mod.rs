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
};

pub use self::pool::SharedPool;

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

/// The context for the part of a query that runs outside any task, given one with the node's runtime.
///
/// # Errors
/// Never with the settings used here; the library's signature allows it.
pub fn context_of(account: &Arc<Account>, context: Arc<TaskContext>) -> Result<Arc<TaskContext>> {
    let runtime = runtime_of(account, &context.runtime_env())?;
    let context = Arc::try_unwrap(context).unwrap_or_else(|shared| {
        TaskContext::new(
            shared.task_id(),
            shared.session_id(),
            shared.session_config().clone(),
            shared.scalar_functions().clone(),
            shared.higher_order_functions().clone(),
            shared.aggregate_functions().clone(),
            shared.window_functions().clone(),
            shared.runtime_env(),
        )
    });
    // Its paced streams learn from the account when they are to give their memory back.
    let config = context.session_config().clone().with_extension(Arc::clone(account));
    Ok(Arc::new(context.with_session_config(config).with_runtime(runtime)))
}

#[cfg(test)]
mod tests {
    use ancho_core::compute::{account::Accounts, workload::Workload};
    use datafusion::{
        execution::{memory_pool::MemoryConsumer, runtime_env::RuntimeEnvBuilder},
        prelude::{SessionConfig, SessionContext},
    };

    use super::*;

    #[test]
    fn all_parts_of_a_query_share_one_pool() {
        let root = Arc::new(SharedPool::new(1 << 20));
        let node = RuntimeEnvBuilder::new().with_memory_pool(root).build_arc().unwrap();
        let session = SessionContext::new_with_config_rt(SessionConfig::new(), Arc::clone(&node));
        let account = Accounts::default().open("query", Workload::default());
        let head = context_of(&account, session.task_ctx()).unwrap();
        assert!(head.scalar_functions().contains_key("abs"));
        let task = runtime_of(&account, &node).unwrap();
        let held = [head.memory_pool(), &task.memory_pool].map(|pool| MemoryConsumer::new("test").register(pool));
        held[0].grow(10);
        held[1].grow(20);
        drop(held);
        assert_eq!((account.usage().peak_memory, node.memory_pool.reserved()), (30, 0));
    }
}
