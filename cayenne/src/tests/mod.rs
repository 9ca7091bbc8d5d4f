//! Tests that use several layers and look at private state.

mod idle;
mod metastore;
mod pin;
