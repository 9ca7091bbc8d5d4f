//! Who asks for a statement: whether they still wait for it, and by which id they know it.
use std::{
    fmt::Debug,
    pin::pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    fingerprint::Fingerprint,
    ids::new_statement_id,
};
use arrow::array::RecordBatch;
use futures::{FutureExt, future::BoxFuture};
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::metadata::MetadataMap;

use crate::{request::RequestContext, returned::ReturnedRows};

/// Header by which a client names its request. A statement with an id that was applied before is not applied again, and
/// another one with that id is refused.
pub const REQUEST_ID_HEADER: &str = "x-ancho-request-id";
/// Longest id.
const MAX_REQUEST_ID: usize = 128;
/// How long an update keeps its slot while it waits for the object store.
const KEEP_SLOT: Duration = Duration::from_secs(1);

/// The place of a running update in admission control.
pub trait AdmissionSlot: Debug + Send + Sync {
    /// Lets another statement have the slot.
    ///
    /// # Errors
    /// `Exhausted` if too many updates have done so.
    fn release(&self) -> Result<()>;

    /// Takes a slot again without waiting: others may be waiting for the update.
    fn retake(&self);

    /// As [`release`](Self::release), while the update waits for other updates. If too many do, it keeps the slot.
    fn step_aside(&self);
}

/// An update holds no slot until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Aside(Arc<dyn AdmissionSlot>);

impl Aside {
    /// Frees a slot.
    pub fn of(slot: &Arc<dyn AdmissionSlot>) -> Self {
        slot.step_aside();
        Self(Arc::clone(slot))
    }
}

impl Drop for Aside {
    fn drop(&mut self) {
        self.0.retake();
    }
}

/// The one who waits for an update. Clones are the same.
///
/// An update runs in a task of its own, so that nobody leaves it half done by going away. What it does before its commit
/// is given up all the same: nobody wants it any more.
#[derive(Debug, Clone)]
pub struct Caller {
    gone: CancellationToken,
    /// Set if it was a [`Stopper`] that cancelled `gone`.
    stop_reason: Option<Arc<OnceLock<Error>>>,
    request: RequestId,
    /// The request's ID followed by a space and its owner, if a user chose it. IDs have no spaces.
    scoped: Option<Arc<str>>,
    context: RequestContext,
    returned: Option<Arc<ReturnedRows>>,
    slot: Option<Arc<dyn AdmissionSlot>>,
}

/// Makes an update end as if its caller had gone: without effect, unless it is committing already.
#[derive(Debug)]
pub struct Stopper {
    gone: CancellationToken,
    reason: Arc<OnceLock<Error>>,
}

impl Stopper {
    /// The update fails with `reason`, if it fails for this.
    pub fn stop(self, reason: Error) {
        let _ = self.reason.set(reason);
        self.gone.cancel();
    }
}

/// The id of a client's request.
#[derive(Debug, Clone)]
pub struct RequestId {
    id: Arc<str>,
    chosen: bool,
    /// What is asked for, where the id was chosen.
    statement: Option<Fingerprint>,
}

impl Default for RequestId {
    fn default() -> Self {
        Self { id: new_statement_id(), chosen: false, statement: None }
    }
}

impl RequestId {
    /// Whether the client chose it, and so may send it again.
    pub(crate) fn is_chosen(&self) -> bool {
        self.chosen
    }

    /// The id that a client chose, or a new one.
    ///
    /// # Errors
    /// `Invalid` for an id that is empty, long, or not made of visible ASCII characters.
    pub fn chosen(id: Option<&[u8]>) -> Result<Self> {
        let Some(id) = id else { return Ok(Self::default()) };
        let visible = std::str::from_utf8(id).ok().filter(|id| id.bytes().all(|b| b.is_ascii_graphic()));
        match visible.filter(|id| !id.is_empty() && id.len() <= MAX_REQUEST_ID) {
            Some(id) => Ok(Self { id: id.into(), chosen: true, statement: None }),
            None => Err(Error::invalid(format!(
                "{REQUEST_ID_HEADER} must be 1 to {MAX_REQUEST_ID} visible ASCII characters"
            ))),
        }
    }

    /// The same id with what is asked for by it.
    ///
    /// # Errors
    /// As [`Fingerprint::of`].
    pub fn asking(self, text: &str, parameters: Option<&RecordBatch>) -> Result<Self> {
        let statement = self.chosen.then(|| Fingerprint::of(text, parameters)).transpose()?;
        Ok(Self { statement, ..self })
    }

    /// From the metadata of a gRPC call.
    ///
    /// # Errors
    /// As [`chosen`](Self::chosen).
    pub fn of_call(metadata: &MetadataMap) -> Result<Self> {
        Self::chosen(metadata.get(REQUEST_ID_HEADER).map(tonic::metadata::MetadataValue::as_bytes))
    }
}

impl Default for Caller {
    /// One who never goes.
    fn default() -> Self {
        Self::of(RequestId::default())
    }
}

impl Caller {
    fn of(request: RequestId) -> Self {
        Self {
            gone: CancellationToken::new(),
            stop_reason: None,
            request,
            scoped: None,
            returned: None,
            slot: None,
            context: RequestContext::default(),
        }
    }

    /// A caller who is there until the guard is dropped.
    #[must_use]
    pub fn while_held(request: RequestId) -> (Self, DropGuard) {
        Self::until(request, None)
    }

    /// The same, but also gone once `cancel` is cancelled.
    pub(crate) fn until(request: RequestId, cancel: Option<&CancellationToken>) -> (Self, DropGuard) {
        let mut caller = Self::of(request);
        if let Some(cancel) = cancel {
            caller.gone = cancel.child_token();
        }
        let guard = caller.gone.clone().drop_guard();
        (caller, guard)
    }

    /// The same caller in this context.
    #[must_use]
    pub fn with_context(self, context: RequestContext) -> Self {
        Self { context, ..self }.scoped_to_owner()
    }

    fn scoped_to_owner(self) -> Self {
        let owner = self.context.principal.owner();
        let scoped = (self.request.chosen && !owner.is_empty()).then(|| format!("{} {owner}", self.request.id).into());
        Self { scoped, ..self }
    }

    /// The same caller, who waits for the rows of `RETURNING` if there is a place for them.
    #[must_use]
    pub fn returning(self, returned: Option<Arc<ReturnedRows>>) -> Self {
        Self { returned, ..self }
    }

    /// Where the rows of `RETURNING` go, if the statement has the clause and the caller wants them.
    #[must_use]
    pub fn returned(&self) -> Option<&ReturnedRows> {
        self.returned.as_deref()
    }

    /// The same caller, and a way to stop its update.
    #[must_use]
    pub fn stoppable(self) -> (Self, Stopper) {
        let stopper = Stopper { gone: self.gone.child_token(), reason: Arc::default() };
        (Self { gone: stopper.gone.clone(), stop_reason: Some(Arc::clone(&stopper.reason)), ..self }, stopper)
    }

    /// The same caller, whose update runs in this slot.
    #[must_use]
    pub fn in_slot(self, slot: Arc<dyn AdmissionSlot>) -> Self {
        Self { slot: Some(slot), ..self }
    }

    /// A token that is cancelled once the caller has gone.
    #[must_use]
    pub fn gone_token(&self) -> CancellationToken {
        self.gone.child_token()
    }

    /// The context of the request.
    #[must_use]
    pub fn context(&self) -> &RequestContext {
        &self.context
    }

    /// The key under which the request is remembered. Two users who choose the same ID get different keys.
    #[must_use]
    pub fn request(&self) -> &str {
        self.scoped.as_deref().unwrap_or(&self.request.id)
    }

    /// The id is their own choice: the request may have been made before.
    #[must_use]
    pub fn may_repeat(&self) -> bool {
        self.request.chosen
    }

    /// What they ask for, if the id is their own choice.
    #[must_use]
    pub fn statement(&self) -> Option<Fingerprint> {
        self.request.statement
    }

    /// The same caller with a request of which they do not know the id.
    #[must_use]
    pub fn unnamed(&self) -> Self {
        Self { request: RequestId::default(), scoped: None, ..self.clone() }
    }

    /// The same caller with a part of a request that is applied in several. Part 0 goes by the id itself, so that
    /// another statement with that id is told from this one, however many parts it has.
    #[must_use]
    pub fn with_part(&self, number: usize) -> Self {
        if number == 0 {
            return self.clone();
        }
        let request = RequestId { id: format!("{}/{number}", self.request.id).into(), ..self.request.clone() };
        Self { request, ..self.clone() }.scoped_to_owner()
    }

    /// The outcome of `work`, which is dropped as soon as the caller has gone.
    ///
    /// # Errors
    /// `Cancelled` if the caller has gone, `Deadline` if its time is over, else those of `work`.
    pub async fn unless_gone<T, E: From<Error>>(&self, work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        self.gone
            .run_until_cancelled(self.context.before_deadline(work))
            .await
            .unwrap_or_else(|| Err(leaving(&self.reason(), "nothing was changed").into()))
    }

    /// As [`unless_gone`](Self::unless_gone), where something may have changed: `left` tells the caller what. Work that
    /// need not wait is done even if the caller has gone.
    ///
    /// # Errors
    /// As [`unless_gone`](Self::unless_gone).
    pub async fn unless_gone_leaving<T>(&self, left: &str, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            outcome = work => outcome,
            reason = self.stopped().boxed() => Err(leaving(&reason, left)),
        }
    }

    async fn stopped(&self) -> Error {
        let gone = async {
            self.gone.cancelled().await;
            Ok::<_, Error>(self.reason())
        };
        self.context.before_deadline(gone).await.unwrap_or_else(|late| late)
    }

    fn reason(&self) -> Error {
        let given = self.stop_reason.as_ref().and_then(|reason| reason.get()).cloned();
        given.unwrap_or_else(|| Error::new(ErrorKind::Cancelled, "the client went away or its time ran out"))
    }

    /// Frees the update's slot while it waits for other updates.
    #[must_use]
    pub fn step_aside(&self) -> Option<Aside> {
        self.slot.as_ref().map(Aside::of)
    }

    /// As [`unless_gone`](Self::unless_gone), for work that waits for the object store: if that takes long, the update
    /// holds no slot meanwhile.
    ///
    /// # Errors
    /// Also those of [`AdmissionSlot::release`].
    pub fn await_store<T>(&self, work: impl Future<Output = Result<T>>) -> impl Future<Output = Result<T>> {
        self.without_slot(self.unless_gone(work))
    }

    /// As [`await_store`](Self::await_store), with [`unless_gone_leaving`](Self::unless_gone_leaving).
    ///
    /// # Errors
    /// As [`await_store`](Self::await_store).
    pub async fn await_store_leaving<T>(&self, left: &str, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        self.without_slot(self.unless_gone_leaving(left, work)).await
    }

    async fn without_slot<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = pin!(work);
        let Some(slot) = &self.slot else { return work.await };
        if let Ok(outcome) = timeout(KEEP_SLOT, &mut work).await {
            return outcome;
        }
        slot.release()?;
        let outcome = work.await;
        slot.retake();
        outcome
    }
}

fn leaving(reason: &Error, left: &str) -> Error {
    Error::new(reason.kind, format!("{}; {left}", reason.message))
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use ancho_core::identity::{Credential, Identity};

    use super::*;
    use crate::request::Principal;

    #[test]
    fn a_chosen_id_belongs_to_its_user() {
        let user = Identity { name: "ann".into(), role: None, id: "u1".into(), credential: Credential::External };
        let context = RequestContext { principal: Principal::User(Arc::new(user)), ..RequestContext::default() };
        let (caller, _here) = Caller::while_held(RequestId::chosen(Some(b"order-7")).unwrap());
        let caller = caller.with_context(context);
        assert_eq!((caller.request(), caller.with_part(2).request()), ("order-7 u1", "order-7/2 u1"));
        assert!(!caller.unnamed().request().contains(' '));
    }

    #[tokio::test]
    async fn a_stopped_wait_says_what_it_leaves() {
        let (caller, stopper) = Caller::default().stoppable();
        stopper.stop(Error::new(ErrorKind::Deadline, "too late"));
        let before = caller.unless_gone(pending::<Result<()>>()).await.unwrap_err();
        assert_eq!((before.kind, before.message.as_str()), (ErrorKind::Deadline, "too late; nothing was changed"));
        let after = caller.await_store_leaving("it goes on", pending::<Result<()>>().boxed()).await.unwrap_err();
        assert_eq!((after.kind, after.message.as_str()), (ErrorKind::Deadline, "too late; it goes on"));
        assert_eq!(caller.unless_gone_leaving("it goes on", ready(Ok(7)).boxed()).await.unwrap(), 7);
    }

    #[test]
    fn ids_are_short_and_visible() {
        let long = vec![b'x'; MAX_REQUEST_ID + 1];
        for wrong in [&b""[..], b"a b", "ä".as_bytes(), &long] {
            assert_eq!(RequestId::chosen(Some(wrong)).unwrap_err().kind, ErrorKind::Invalid);
        }
        let (caller, _here) = Caller::while_held(RequestId::chosen(Some(b"order-7")).unwrap());
        assert!(caller.may_repeat() && caller.with_part(2).may_repeat());
        assert_eq!((caller.request(), caller.with_part(2).request()), ("order-7", "order-7/2"));
        assert_eq!(caller.with_part(0).request(), "order-7");
        let (a, b) = (Caller::default(), Caller::default());
        assert!(!a.may_repeat() && a.request() != b.request());
    }
}
