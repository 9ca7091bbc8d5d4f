//! Compiles mimalloc with a setting for which `libmimalloc-sys` has no feature (docs/decisions/0024-memory.md).
//!
//! The linker meets this archive before that crate's own, and so takes nothing from the latter.
use std::{env, path::PathBuf};

fn main() -> Result<(), env::VarError> {
    println!("cargo::rerun-if-changed=build.rs");
    let include = PathBuf::from(env::var("DEP_MIMALLOC_INCLUDE_DIR")?);
    cc::Build::new()
        .file(include.join("../src/static.c"))
        .include(&include)
        .opt_level(3)
        .warnings(false)
        .flag_if_supported("-ftls-model=initial-exec")
        .define("NDEBUG", None)
        .define("MI_ENABLE_LARGE_PAGES", "0")
        .compile("ancho_mimalloc");
    Ok(())
}
