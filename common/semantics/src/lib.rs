//! What SQL means in Ancho: functions, exact arithmetic, the dialect, and workarounds for the query libraries.
//!
//! Each module uses only those after it: [`functions`], [`exact`], [`dialect`], [`workarounds`].

pub mod asof;
pub mod assertion;
pub mod dialect;
pub mod exact;
pub mod figures;
pub mod functions;
mod regexes;
pub mod sealed;
mod udf;
pub mod workarounds;
