//! What schedulers and executors share, under one name: `ancho-exec` and the crates below it.
pub use ancho_core::{
    alter, calendar, clock, cold_tier, compute, convert, csv, dialect, digits, durability, duration, error,
    expressions, fingerprint, identity, ids, ipc, key_filter, limits, lookup, machine, measure, node_calls,
    object_stores, otlp, partition, recorder, recovery, redact, release, row_ids, rpc, schema, scrub, sketch, snapshot,
    source, spec, sql_text, storable, table_options, text_types, tls, trace, walk,
};
#[doc(hidden)]
pub use ancho_core::{
    compute_group, disk, duty, export, heap, holds, ignored, json_paths, literals, notice, parameters, postgres, probe,
    row_hash, spool, tree, usage,
};
pub use ancho_exec::{assertion, figures, files, functions, operators, plan, workarounds};

/// Arithmetic that is exact or fails.
pub mod exact {
    pub use ancho_exec::{
        exact::{
            case, decimal_kernels, floats, interval_length, literals, named_cast, not_in, only_value, operators, rule,
            sum, unify_numbers, year_bounds,
        },
        functions::{aggregates, analyzer_rules, configure, functions},
    };
}
