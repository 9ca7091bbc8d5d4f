//! Chooses the format of a result by `Accept`. [`Format`] is public and has no room for typed JSON.
use ancho_core::{
    error::{Error, Result},
    export::{escape_formula_names, escape_formulas},
};
use arrow::{array::RecordBatch, datatypes::Schema};
use axum::response::Response;
use bytes::Bytes;
use http::{HeaderMap, StatusCode, header};
use serde::{Deserialize, Serialize};

use super::{
    error::told,
    render::{Format, Renderer, media_ranges},
    spice::SpiceRenderer,
    typed::{Position, TYPED_JSON, TypedRenderer},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Encoding {
    Json,
    TypedJson,
    Csv,
    Arrow,
    /// `text/csv; escape_formulas=true`
    EscapedCsv,
}

impl Encoding {
    /// The first of `Accept` that is offered.
    pub(super) fn accepted(headers: &HeaderMap) -> Option<Self> {
        media_ranges(headers).find_map(|range| match Format::of_media_range(range) {
            Some(Format::Json) => Some(Self::Json),
            Some(Format::Csv) if escapes_formulas(headers) => Some(Self::EscapedCsv),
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
            Self::Csv | Self::EscapedCsv => Some(Format::Csv),
            Self::Arrow => Some(Format::Arrow),
            Self::TypedJson => None,
        }
    }
}

fn escapes_formulas(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    accept.split([',', ';']).any(|part| part.replace([' ', '"'], "").eq_ignore_ascii_case("escape_formulas=true"))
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
    Escaping(Renderer),
    Typed(TypedRenderer),
    Spice(SpiceRenderer),
}

impl Encoder {
    pub(super) fn new(encoding: Encoding, schema: &Schema) -> Result<Self> {
        match encoding.format() {
            Some(format) if encoding == Encoding::EscapedCsv => {
                Renderer::new(format, &escape_formula_names(schema)).map(Self::Escaping)
            }
            Some(format) => Renderer::new(format, schema).map(Self::Plain),
            None => Ok(Self::Typed(TypedRenderer::new(schema))),
        }
    }

    pub(super) fn rows(&mut self, batch: &RecordBatch) -> Result<Bytes> {
        match self {
            Self::Plain(renderer) => renderer.rows(batch),
            Self::Escaping(renderer) => renderer.rows(&escape_formulas(batch)?),
            Self::Spice(renderer) => renderer.rows(batch),
            Self::Typed(renderer) => renderer.rows(batch),
        }
    }

    /// What follows the last row. `position` is that of a page.
    pub(super) fn end(&mut self, position: Option<Position>) -> Result<Bytes> {
        match self {
            Self::Plain(renderer) | Self::Escaping(renderer) => renderer.end(),
            Self::Spice(renderer) => renderer.end(),
            Self::Typed(renderer) => Ok(renderer.end(position)),
        }
    }
}
