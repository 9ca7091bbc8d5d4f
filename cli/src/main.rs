//! The binary `ancho`. Everything it does is in the library of this crate.
use std::process::ExitCode;

// Batches are allocated by one thread and freed by another, and plans are many small allocations: the system's
// allocator is slow at both (docs/decisions/0024-memory.md).
#[global_allocator]
static ALLOCATOR: ancho_cli::Allocator = ancho_cli::Allocator;

fn main() -> ExitCode {
    ancho_cli::main()
}
