//! Tests that use several layers and look at private state.

mod metastore;
mod pin;
