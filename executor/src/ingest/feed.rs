//! The task that writes one partition's part of one write, and the bounded channel that leads to it.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use ancho_exec::plan::changes::UpdateForm;
use arrow::array::RecordBatch;
use cayenne::{Partition, TransactionPart};
use tokio::{
    sync::{Semaphore, mpsc},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

use super::{
    encoders::Encoders,
    open_write::{OpenWrite, WriteForm},
    part_writer::{PartWriter, Staged},
};

/// Batches that may wait for a writer. Senders wait when it is full. There is a channel per partition, so it is short.
const WAITING_BATCHES: usize = 1;

enum Message {
    Rows { sender: String, batch: RecordBatch, bytes: usize },
    Deletes(RecordBatch),
    Updates(UpdateForm, RecordBatch),
    Pause,
    Finish(Option<TransactionPart>),
}

/// A running writer. Without a finish it stops and removes what it wrote.
#[derive(Debug)]
pub(super) struct Feed {
    sender: mpsc::Sender<Message>,
    cancel: CancellationToken,
    task: JoinHandle<Result<Staged>>,
}

/// Where rows go.
#[derive(Debug, Clone)]
pub(super) struct FeedSender {
    sender: mpsc::Sender<Message>,
    cancel: CancellationToken,
}

impl Feed {
    pub(super) fn start(
        write: &Arc<OpenWrite>,
        partition: Partition,
        form: WriteForm,
        encoders: &Arc<Encoders>,
        turns: Arc<Semaphore>,
    ) -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_BATCHES);
        let cancel = write.cancel.clone();
        let (write, encoders) = (Arc::clone(write), Arc::clone(encoders));
        let task = tokio::spawn(async move {
            let mut receiver = receiver;
            let outcome = run(&write, &partition, &form, &encoders, turns, &mut receiver).await;
            if let Err(error) = &outcome {
                // Before the channel closes: senders look for the reason when it does.
                write.poison(error.clone());
            }
            outcome
        });
        Self { sender, cancel, task }
    }

    pub(super) fn sender(&self) -> FeedSender {
        FeedSender { sender: self.sender.clone(), cancel: self.cancel.clone() }
    }

    /// Makes the rows durable, perhaps as a part of a transaction.
    pub(super) async fn finish(self, within: Option<TransactionPart>) -> Result<Staged> {
        // A closed channel means that the task has ended; its result says why.
        let _ = self.sender.send(Message::Finish(within)).await;
        self.task.await.map_err(|e| Error::internal(format!("writing a partition stopped: {e}")))?
    }

    /// Waits for the end of a cancelled writer.
    pub(super) async fn stopped(self) {
        drop(self.sender);
        // Whatever it answers, it has let go of its files.
        let _ = self.task.await;
    }
}

impl FeedSender {
    /// Hands names of rows to delete on; waits while the writer is behind. `false` when the writer has ended.
    pub(super) async fn delete(&self, names: RecordBatch) -> bool {
        self.hand_on(Message::Deletes(names)).await
    }

    /// The same for new values of stored rows.
    pub(super) async fn update(&self, form: UpdateForm, batch: RecordBatch) -> bool {
        self.hand_on(Message::Updates(form, batch)).await
    }

    /// Hands a sender's rows of about `bytes` on; waits while the writer is behind. `false` when the writer has ended.
    pub(super) async fn send(&self, sender: &str, batch: RecordBatch, bytes: usize) -> bool {
        self.hand_on(Message::Rows { sender: sender.to_owned(), batch, bytes }).await
    }

    /// Ends the open file, since a sender has gone on to other partitions. `false` when the writer has ended.
    pub(super) async fn pause(&self) -> bool {
        self.hand_on(Message::Pause).await
    }

    async fn hand_on(&self, message: Message) -> bool {
        tokio::select! {
            biased;
            () = self.cancel.cancelled() => false,
            sent = self.sender.send(message) => sent.is_ok(),
        }
    }
}

async fn run(
    write: &OpenWrite,
    partition: &Partition,
    form: &WriteForm,
    encoders: &Arc<Encoders>,
    turns: Arc<Semaphore>,
    receiver: &mut mpsc::Receiver<Message>,
) -> Result<Staged> {
    let given_up = || Err(Error::conflict(format!("write {} was given up", write.id)));
    let mut part = PartWriter::begin(partition, form, encoders, turns)?;
    loop {
        let message = tokio::select! {
            biased;
            () = write.cancel.cancelled() => None,
            message = receiver.recv() => message,
            // Nothing to do here, and another part waits for a file.
            () = encoders.wanted(), if part.has_file() => {
                part.end_file().await?;
                continue;
            }
        };
        match message {
            Some(Message::Rows { sender, batch, bytes }) => tokio::select! {
                biased;
                () = write.cancel.cancelled() => return given_up(),
                taken = part.take_in(&sender, batch, bytes) => taken?,
            },
            Some(Message::Updates(update, batch)) => tokio::select! {
                biased;
                () = write.cancel.cancelled() => return given_up(),
                taken = Box::pin(part.update(update, batch)) => taken?,
            },
            Some(Message::Pause) => tokio::select! {
                biased;
                () = write.cancel.cancelled() => return given_up(),
                paused = Box::pin(part.pause()) => paused?,
            },
            Some(Message::Deletes(names)) => part.delete(&names)?,
            Some(Message::Finish(within)) => loop {
                // An update of many files takes long.
                let has_written = tokio::select! {
                    biased;
                    written = Box::pin(part.write_update(true)) => written?,
                    () = write.cancel.cancelled() => return given_up(),
                };
                if !has_written {
                    return part.finish(within).await;
                }
                write.touch();
            },
            None => return given_up(),
        }
    }
}
