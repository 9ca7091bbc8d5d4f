//! Transactions: statements that read one state of all tables, see their own changes, and are committed together.
//!
//! ```text
//! BEGIN      a snapshot: the replicated state, kept in this scheduler's memory
//! statement  planned on the snapshot, with the owners of now; scans show what the transaction has staged
//! write      staged on the owners like any write, on top of what the transaction has staged there; not committed
//! COMMIT     staged parts that other writes came before are checked; then one entry of the log for all tables
//! ```
//!
//! That is snapshot isolation: of two transactions that change one row the first to be committed wins, and the other one
//! gets a conflict, with nothing of it applied. A serializable one also [validates its reads](super::serializable).
//!
//! A transaction lives in the scheduler that began it: if that dies, or nobody
//! goes on with the transaction for a while, nothing of it is applied. After a failed statement it can only be
//! rolled back, wholly or to a savepoint.
//!
//! * [`own`] – what a transaction has staged
//! * [`open`] – the transactions of a scheduler
//! * [`retries`] – a slow transaction that has lost reserves its tables when it comes again
//! * [`stream`] – the transactions that apply change streams
mod ctids;
mod open;
mod own;
mod retries;
mod stream;

use ancho_core::error::{Condition, Error, ErrorKind};

use crate::retry::surface;

pub(crate) use ctids::{Ctid, Revision};
pub(crate) use open::LostRun;
pub use open::{Transaction, Transactions};
pub(super) use own::{OwnWrite, OwnWrites};
pub(crate) use stream::{ChangeWrite, StreamTransaction};

/// The refusal of a statement that cannot be a part of a transaction.
pub(crate) fn not_undoable(what: &str) -> Error {
    let text = format!(
        "{what} cannot be rolled back; run it outside a transaction (with a driver, call rollback() and turn autocommit on)"
    );
    Error::unsupported(text).with(Condition::ActiveTransaction)
}

/// An error that ends a transaction: what passes by itself helps a later one, not this.
pub(crate) fn given_up(error: Error) -> Error {
    match error.kind {
        ErrorKind::Unavailable | ErrorKind::StaleRoute => Error::conflict(format!(
            "{}; the transaction was given up and changed nothing, run it again",
            error.message
        )),
        // Nor may the statement run again when other queries have given memory back.
        _ => surface(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_memory_that_ends_a_transaction_causes_no_rerun() {
        let lack = Error::exhausted("no memory");
        assert_eq!(given_up(lack.clone().with(Condition::MemoryContention)), lack);
    }
}
