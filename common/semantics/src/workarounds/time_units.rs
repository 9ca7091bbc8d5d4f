//! Times of day in different units, such as a Parquet column's and a literal's. DataFusion finds no common type for them.
//! No report is known.
use arrow::datatypes::{DataType, TimeUnit};

const FINEST: DataType = DataType::Time64(TimeUnit::Nanosecond);

pub(crate) fn is_time(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Time32(_) | DataType::Time64(_))
}

/// The type to cast an operand to, given those that it meets.
pub(crate) fn target(own: &DataType, all: &[DataType]) -> Option<DataType> {
    (is_time(own) && *own != FINEST && all.iter().any(|other| is_time(other) && other != own)).then_some(FINEST)
}

/// The types with one unit for all times.
pub(super) fn unified(types: &[DataType]) -> Vec<DataType> {
    types.iter().map(|own| target(own, types).unwrap_or_else(|| own.clone())).collect()
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, still_wrong};

    #[tokio::test]
    async fn canary_times_of_different_units_cannot_be_compared() {
        let sql = "SELECT arrow_cast('01:00:00', 'Time64(Microsecond)') < TIME '02:00:00'";
        still_wrong(&[sql], &["true"], Fails("Cannot infer common argument type")).await;
    }
}
