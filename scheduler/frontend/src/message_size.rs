//! How large a message a client takes.

/// What gRPC clients take per message unless told otherwise.
pub const DEFAULT_MESSAGE_BYTES: usize = 4 * 1024 * 1024;

/// Call header by which a client that takes larger messages says so, in bytes.
pub const MESSAGE_BYTES_HEADER: &str = "x-ancho-max-message-bytes";
