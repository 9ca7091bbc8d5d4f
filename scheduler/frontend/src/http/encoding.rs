//! Chooses the format of a result by `Accept`. [`Format`] is public and has no room for typed JSON.
use ancho_core::error::{Error, Result};
use arrow::{array::RecordBatch, datatypes::Schema};
use axum::response::Response;
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};

use super::{
    error::told,
    render::{Format, Renderer, media_ranges},
    typed::{Position, TYPED_JSON, TypedRenderer},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Encoding {
    Json,
    TypedJson,
    Csv,
    Arrow,
}

impl Encoding {
    /// The first of `Accept` that is offered.
    pub(super) fn accepted(headers: &HeaderMap) -> Option<Self> {
        media_ranges(headers).find_map(|range| match Format::of_media_range(range) {
            Some(Format::Json) => Some(Self::Json),
            Some(Format::Csv) => Some(Self::Csv),
            Some(Format::Arrow) => Some(Self::Arrow),
            None => (range == TYPED_JSON).then_some(Self::TypedJson),
        })
    }

    pub(super) fn content_type(self) -> &'static str {
        self.format().map_or(TYPED_JSON, Format::content_type)
    }

    fn format(self) -> Option<Format> {
        match self {
            Self::Json => Some(Format::Json),
            Self::Csv => Some(Format::Csv),
            Self::Arrow => Some(Format::Arrow),
            Self::TypedJson => None,
        }
    }
}

pub(super) fn not_acceptable() -> Response {
    let error = Error::invalid(format!(
        "no format of the Accept header is offered; ask for application/json, {TYPED_JSON}, text/csv or \
         application/vnd.apache.arrow.stream"
    ));
    told(StatusCode::NOT_ACCEPTABLE, error)
}

/// Renders one result part by part.
pub(super) enum Encoder {
    Plain(Renderer),
    Typed(TypedRenderer),
}

impl Encoder {
    pub(super) fn new(encoding: Encoding, schema: &Schema) -> Result<Self> {
        match encoding.format() {
            Some(format) => Renderer::new(format, schema).map(Self::Plain),
            None => Ok(Self::Typed(TypedRenderer::new(schema))),
        }
    }

    pub(super) fn rows(&mut self, batch: &RecordBatch) -> Result<Bytes> {
        match self {
            Self::Plain(renderer) => renderer.rows(batch),
            Self::Typed(renderer) => renderer.rows(batch),
        }
    }

    /// What follows the last row. `position` is that of a page.
    pub(super) fn end(&mut self, position: Option<Position>) -> Result<Bytes> {
        match self {
            Self::Plain(renderer) => renderer.end(),
            Self::Typed(renderer) => Ok(renderer.end(position)),
        }
    }
}
