//! Datasets of real MySQL and MongoDB servers from conda-forge.
mod full;
