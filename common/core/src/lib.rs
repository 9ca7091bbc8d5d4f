//! What every part of Ancho shares: IDs, errors, partitioning, table options, the cluster spec and the snapshot format.
//!
//! This crate has no plan nodes and knows nothing of Raft, Flight SQL or the storage engine.
//! Each layer uses only those after it: `spec`, `store`, `table`, `values`, `runtime`. Other crates name a module without
//! its layer.
mod runtime;
pub mod spec;
mod store;
mod table;
mod values;

pub use self::{
    runtime::{
        clock, compute, duration, error, fingerprint, identity, ids, machine, node_calls, origins, otlp, private,
        recorder, redact, release, rpc, tls, trace,
    },
    store::{cold_tier, object_stores, recovery, scrub, snapshot},
    table::{
        alter, lookup, partition, source,
        table_options::{self, durability},
    },
    values::{
        calendar, convert, csv, dialect, expressions, ipc, limits, row_ids, schema, sql_text, storable, text_types,
        walk,
    },
};
pub use self::{
    runtime::{compute_group, disk, duty, heap, notice, probe, spool, tree, usage},
    store::holds,
    values::{export, ignored, literals, parameters, postgres, row_hash},
};
