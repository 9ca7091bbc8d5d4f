//! A collection at one time, with the columns that its documents have and those that the dataset declares.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{
        Remote,
        mapping::{declared_types, sets_null},
    },
};
use ancho_macros::async_trait;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use mongodb::bson::{self, Bson, doc};

use super::{
    filter::{is_plain, translate},
    scan::{Documents, Split},
    server::{Source, collections, last_write, refusal, timestamp},
    values::{self, ID, Ids},
};
use crate::{
    documents::{EXTRA, Inference, Value},
    table::{ScanRequest, SourceTable},
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The first documents decide the columns, which thus stay the same while the collection grows.
    Scan,
    /// All documents decide. So the copy cannot fail on a value, and a later field is NULL in all its rows.
    Copy,
}

#[derive(Debug)]
pub(super) struct MongoTable {
    pub(super) schema: SchemaRef,
    pub(super) uuid: Option<String>,
    /// Of all documents.
    pub(super) split: Split,
    pub(super) rows: Option<u64>,
}

impl MongoTable {
    pub(super) async fn open(remote: &Remote, purpose: Purpose) -> Result<Self> {
        let source = Source::open(remote).await?;
        let listed = collections(&source.database, doc! { "name": source.collection.as_str() }).await?.pop();
        let missing = || {
            Error::not_found(format!(
                "MongoDB: the collection {}.{} does not exist",
                source.database.name(),
                source.collection
            ))
        };
        let listed = listed.ok_or_else(missing)?;
        let (is_copy, is_sorted, time) =
            (purpose == Purpose::Copy, listed.uuid.is_some(), last_write(&source.database).await?);
        if is_copy && !is_sorted {
            return Err(Error::unsupported(format!(
                "{} is a {}, which has no change stream",
                remote.from, listed.kind
            )));
        }
        let time = if is_copy { Some(time.map_err(refusal)?) } else { time.ok().filter(|_| is_sorted) };
        let mut split = Split { is_sorted, at: time.map(timestamp), ..Split::default() };

        let (limit, depth) = (if is_copy { 0 } else { source.options.sample }, source.options.unnest_depth);
        let mut documents = Documents::new(source, Split { limit: limit.into(), ..split.clone() });
        let (mut inference, mut ids, mut rows) = (Inference::default(), None, 0_u64);
        while let Some(document) = documents.next().await? {
            let own = Ids::of(&document);
            ids = Some(if ids.is_none_or(|ids| ids == own) { own } else { Ids::MIXED });
            let mut document = values::document(document, None, depth);
            // A stream adds such a column once it knows the type.
            document.retain(|(_, value)| !is_copy || *value != Value::Null);
            inference.add(&document);
            rows += 1;
            if rows.is_multiple_of(256) {
                tokio::task::yield_now().await;
            }
        }
        split.ids = is_copy.then_some(ids.unwrap_or(Ids::OBJECT_ID));

        let mut fields: Vec<Field> =
            inference.schema(&[ID]).fields().iter().map(|field| field.as_ref().clone()).collect();
        let key_type = split.ids.map(|ids| if ids == Ids::MIXED { DataType::Utf8 } else { inference.key_type(ID) });
        let key = key_type.map(|data_type| (ID.to_owned(), data_type));
        for (name, data_type) in key.into_iter().chain(declared_types(remote)) {
            match fields.iter().position(|field| *field.name() == name) {
                Some(at) => fields[at].set_data_type(data_type),
                None => fields.insert(fields.len() - 1, Field::new(name, data_type, true)),
            }
        }
        if !is_copy {
            split.columns = fields.iter().map(|field| field.name().clone()).collect();
        }
        if sets_null(remote) {
            split.types = fields.iter().map(|field| field.data_type().to_string()).collect();
        }
        let rows = (is_copy || rows < u64::from(limit)).then_some(rows);
        Ok(Self { schema: Arc::new(Schema::new(fields)), uuid: listed.uuid, split, rows })
    }
}

#[async_trait]
impl SourceTable for MongoTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn primary_key(&self) -> Vec<String> {
        vec![ID.to_owned()]
    }

    fn estimated_rows(&self) -> Option<u64> {
        self.rows
    }

    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        match translate(filter, &self.schema, 0) {
            Some(_) if self.split.ids.is_none() => TableProviderFilterPushDown::Inexact,
            _ => TableProviderFilterPushDown::Unsupported,
        }
    }

    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        let (mut split, read) = (self.split.clone(), self.schema.project(request.projection)?);
        split.filters = request.filters.iter().filter_map(|filter| translate(filter, &self.schema, 0)).collect();
        split.limit =
            request.limit.filter(|_| request.filters.is_empty()).and_then(|limit| limit.try_into().ok()).unwrap_or(0);
        if read.index_of(EXTRA).is_err() {
            split.types.clear();
        }
        let names = read.fields().iter().map(|field| field.name().as_str()).chain([ID]);
        if names.clone().all(is_plain) {
            split.projection = names.map(|name| (name.to_owned(), Bson::Int32(1))).collect();
        }
        Ok(vec![bson::serialize_to_vec(&split).map_err(|error| Error::internal(error.to_string()))?.into()])
    }
}
