//! Datasets from a real MariaDB server.
mod full;
