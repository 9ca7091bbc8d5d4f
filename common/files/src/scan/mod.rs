//! What a scan of files reads, how that is divided among streams, and the rows of each file.
mod read;
mod work;

pub use self::{
    read::{directory_value, rows as file_rows},
    work::{ColumnMapping, FileOrigin, FileVersion, ScanFile, divide},
};
