//! What a process needs: errors, IDs, threads, TLS, RPC and telemetry.
pub mod clock;
pub mod compute;
#[doc(hidden)]
pub mod compute_group;
#[doc(hidden)]
pub mod disk;
pub mod duration;
#[doc(hidden)]
pub mod duty;
pub mod error;
pub mod fingerprint;
#[doc(hidden)]
pub mod heap;
pub mod identity;
pub mod ids;
pub mod machine;
pub mod node_calls;
#[doc(hidden)]
pub mod notice;
pub mod otlp;
#[doc(hidden)]
pub mod probe;
pub mod recorder;
pub mod redact;
pub mod release;
pub mod rpc;
#[doc(hidden)]
pub mod spool;
pub mod tls;
pub mod trace;
#[doc(hidden)]
pub mod tree;
#[doc(hidden)]
pub mod usage;
