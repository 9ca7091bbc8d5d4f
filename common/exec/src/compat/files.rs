//! The readers of `ancho-files`, at their released path.
pub use ancho_files::{
    Column, Inspect, Inspection, ReadTask, Split, Values, csv, inspect, jsonl, parquet, read, vortex,
};
