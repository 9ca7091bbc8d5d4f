//! How the query engine tells the storage engine that only the number of a scan's rows matters.

/// In the configuration with which a scan is executed: its consumer only adds up the lengths of batches. A scan that counts
/// from metadata then returns one batch for each stream, whatever the batch size.
#[derive(Debug)]
pub struct OnlyCounted;
