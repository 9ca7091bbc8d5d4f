//! One Flight call: who makes it, in which session, and what its headers ask for.
use std::{collections::VecDeque, sync::Arc, time::Duration};

use ancho_core::error::{Error, Result};
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use parking_lot::Mutex;
use tonic::{
    Extensions, Response, Status,
    metadata::{MetadataMap, MetadataValue},
};

use super::{
    bindings::{Bindings, statement_id},
    columns::with_decimal_digits,
    deadline::deadline,
    driver::Driver,
    encode::{TARGET_MESSAGE_BYTES, message_limit},
};
use crate::{
    caller::{REQUEST_ID_HEADER, RequestId},
    handle::StatementHandle,
    jobs::Jobs,
    request::{Protocol, RequestContext},
    service::Service,
    session::{Lease, Sessions},
    statements::Statements,
    status::to_status,
};

/// What all calls share.
#[derive(Default)]
pub(super) struct Shared {
    pub sessions: Sessions,
    pub jobs: Jobs,
    /// After so long without a statement a transaction is rolled back; zero if that is not known.
    pub transaction_idle: Duration,
    pub bindings: Bindings,
    /// The IDs and owners of the tickets that were cancelled last.
    pub cancelled: Mutex<VecDeque<(String, String)>>,
}

pub(super) struct Call {
    pub statements: Statements,
    pub shared: Arc<Shared>,
    pub lease: Lease,
    /// The request ID, if the client chose one.
    chosen: Option<RequestId>,
    /// The largest message that the client takes.
    pub limit: usize,
    pub driver: Driver,
}

impl Call {
    pub(super) fn new(
        service: &Arc<dyn Service>,
        shared: &Arc<Shared>,
        metadata: &MetadataMap,
        extensions: &Extensions,
    ) -> Result<Self> {
        let (context, lease) =
            RequestContext::of_request(Protocol::Flight, metadata.as_ref(), extensions, &shared.sessions)?;
        let context = RequestContext { deadline: deadline(metadata), ..context };
        let driver = Driver::of(metadata);
        let mut statements = Statements::over(Arc::clone(service), TARGET_MESSAGE_BYTES, context);
        statements.autocommit_refusal = driver.autocommit_refusal();
        let call = Self {
            statements,
            shared: Arc::clone(shared),
            lease,
            chosen: metadata.contains_key(REQUEST_ID_HEADER).then(|| RequestId::of_call(metadata)).transpose()?,
            limit: message_limit(metadata)?,
            driver,
        };
        call.note_obstacle(false);
        Ok(call)
    }

    /// The ID for the call's write. A new one costs a system call, which reads are spared.
    pub(super) fn request(&self) -> RequestId {
        self.chosen.clone().unwrap_or_default()
    }

    pub(super) fn owner(&self) -> &str {
        self.statements.context().principal.owner()
    }

    /// The schema of a result as this client gets it, in every message: some clients compare them.
    pub(super) fn shown(&self, schema: SchemaRef) -> SchemaRef {
        if self.driver.is_java() { with_decimal_digits(&schema) } else { schema }
    }

    /// A handle that only this user can run.
    pub(super) fn encode(&self, handle: &StatementHandle) -> Result<Bytes> {
        handle.encode_for(self.owner(), self.limit)
    }

    /// The statement of a prepared handle with the parameters that were bound to it last, and the same encoded.
    pub(super) fn prepared(&self, bytes: &Bytes) -> Result<(StatementHandle, Bytes)> {
        let (mut handle, encoded) = self.bound(bytes)?;
        let encoded = if self.join_transaction(&mut handle) { self.encode(&handle)? } else { encoded };
        Ok((handle, encoded))
    }

    fn bound(&self, bytes: &Bytes) -> Result<(StatementHandle, Bytes)> {
        let handle = StatementHandle::decode_for(self.owner(), bytes)?;
        if handle.parameters.is_some() {
            // This client keeps the new handle itself.
            self.forget_binding(bytes);
            return Ok((handle, bytes.clone()));
        }
        match statement_id(bytes).and_then(|id| self.shared.bindings.get(self.lease.session().id(), id)).transpose()? {
            Some(bound) => Ok((StatementHandle::decode_for(self.owner(), &bound)?, bound)),
            None => Ok((handle, bytes.clone())),
        }
    }

    pub(super) fn forget_binding(&self, handle: &[u8]) {
        if let Some(id) = statement_id(handle) {
            self.shared.bindings.forget(self.lease.session().id(), id);
        }
    }

    /// A response with the call's notices, and the session cookie if the client's is out of date.
    pub(super) fn respond<T>(&self, message: T) -> Response<T> {
        let mut response = with_cookie(message, self.lease.set_cookie_or_probe(false));
        self.statements.context().notices.write_to(response.metadata_mut().as_mut());
        response
    }

    /// The status of a failed call, with the cookie too: a failed commit undoes settings.
    pub(super) fn fail(&self, error: Error) -> Status {
        let mut status = to_status(error);
        add_cookie(status.metadata_mut(), self.lease.set_cookie_or_probe(false));
        status
    }
}

pub(super) fn with_cookie<T>(message: T, cookie: Option<String>) -> Response<T> {
    let mut response = Response::new(message);
    add_cookie(response.metadata_mut(), cookie);
    response
}

fn add_cookie(metadata: &mut MetadataMap, cookie: Option<String>) {
    if let Some(cookie) = cookie.and_then(|cookie| MetadataValue::try_from(cookie).ok()) {
        metadata.insert("set-cookie", cookie);
    }
}
