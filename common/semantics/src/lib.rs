//! What SQL means in Ancho: functions, exact arithmetic, the dialect, and workarounds for the query libraries.
//!
//! Each module uses only those after it: [`functions`], [`exact`], [`dialect`], [`workarounds`].
// Its public paths are those in `ancho-common`.
#![doc(hidden)]

#[doc(hidden)]
pub mod asof;
pub mod assertion;
mod compat;
#[doc(hidden)]
pub mod dialect;
pub mod exact;
pub mod figures;
pub mod functions;
mod regexes;
#[doc(hidden)]
pub mod sealed;
mod udf;
pub mod workarounds;
