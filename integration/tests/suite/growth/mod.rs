//! A cluster grows and drains under load, while its tables change their layout.
mod full;
mod workload;
