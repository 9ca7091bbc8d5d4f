//! Hosts in network namespaces. The benchmarks use them too.
pub use ancho_benchmarks::namespaces::Namespaces;
