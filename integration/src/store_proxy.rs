//! A proxy in front of an S3 server that makes it fail in chosen ways.
pub use ancho_benchmarks::s3::proxy::{Fault, StoreProxy};
