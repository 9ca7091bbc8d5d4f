//! What schedulers and executors share, under one name: `ancho-core`, and `ancho-exec` above it.
pub use ancho_core::*;
pub use ancho_exec::{assertion, figures, files, functions, operators, plan, workarounds};

/// Arithmetic that is exact or fails.
pub mod exact {
    pub use ancho_exec::{
        exact::*,
        functions::{aggregates, analyzer_rules, configure, functions},
    };
}
