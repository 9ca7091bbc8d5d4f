//! What every part of Ancho shares: IDs, errors, partitioning, table options, the cluster spec and the snapshot format.
//!
//! This crate has no plan nodes and knows nothing of Raft, Flight SQL or the storage engine.
pub mod alter;
pub mod calendar;
pub mod clock;
pub mod cold_tier;
pub mod compute;
pub mod convert;
pub mod csv;
pub mod dialect;
#[doc(hidden)]
pub mod disk;
pub mod duration;
pub mod error;
pub mod expressions;
mod fields;
pub mod fingerprint;
#[doc(hidden)]
pub mod holds;
pub mod identity;
pub mod ids;
#[doc(hidden)]
pub mod ignored;
pub mod ipc;
pub mod limits;
#[doc(hidden)]
pub mod literals;
pub mod lookup;
pub mod machine;
pub mod node_calls;
#[doc(hidden)]
pub mod notice;
pub mod object_stores;
pub mod otlp;
pub mod partition;
pub mod recorder;
pub mod recovery;
pub mod redact;
pub mod release;
pub mod row_ids;
pub mod rpc;
pub mod schema;
pub mod scrub;
pub mod snapshot;
pub mod source;
pub mod spec;
pub mod sql_text;
pub mod storable;
pub mod table_options;
pub mod text_types;
pub mod tls;
pub mod trace;
pub mod walk;

pub use ancho_types::digits;
pub use ancho_types::key_filter;
pub use ancho_types::measure;
pub use ancho_types::sketch;

pub use self::table_options::durability;
