//! The released way to a system table without a session.
use std::sync::Arc;

use ancho_control::state::{Access, ClusterState};
use datafusion::{datasource::TableProvider, error::Result};

use crate::catalog::{loads::RunningLoads, system::table_for};

/// A `system` table as of a revision of the state.
///
/// # Errors
/// Never with well-formed states; the library's signature allows it.
pub fn table(name: &str, state: &ClusterState) -> Result<Option<Arc<dyn TableProvider>>> {
    table_for(name, state, &RunningLoads::default(), &Access::unrestricted())
}
