//! The connection of a request: an extension of every Flight and HTTP request.
