//! The result of a query, as the service hands it to a front end.
use arrow::datatypes::SchemaRef;
use datafusion::execution::SendableRecordBatchStream;

/// A running query. Dropping it cancels the query on every node.
pub struct QueryStream {
    /// Columns as the logical plan announces them, equal to what a prepare said for the same statement
    /// and parameters. It governs; the stream's own schema may differ in nullability and metadata.
    pub schema: SchemaRef,
    /// The rows.
    pub stream: SendableRecordBatchStream,
}
