//! Closes deleted files on a thread of its own.
//!
//! Deleting a file that is open only removes its name. The last close frees its pages, and waits for those that the kernel is
//! writing to the disk, which can take seconds.
use std::{
    fs::File,
    path::Path,
    sync::mpsc::{self, SyncSender},
    thread,
};

/// Each file that waits keeps a descriptor. Further ones are closed by the thread that drops them.
const MAX_WAITING: usize = 64;

/// Its thread ends with the last clone.
#[derive(Clone)]
pub(super) struct Closer(SyncSender<Box<dyn Send>>);

impl Closer {
    pub(super) fn start() -> Self {
        let (queue, waiting) = mpsc::sync_channel::<Box<dyn Send>>(MAX_WAITING);
        // Without the thread the queue refuses everything.
        let _ = thread::Builder::new().name("ancho-closer".into()).spawn(move || waiting.into_iter().for_each(drop));
        Self(queue)
    }

    /// For a file that is about to be deleted. Drop the result after that.
    pub(super) fn keep_open(&self, path: &Path) -> KeptOpen {
        KeptOpen { file: File::open(path).ok(), closer: self.clone() }
    }

    fn close(&self, file: Box<dyn Send>) {
        drop(self.0.try_send(file));
    }

    /// Returns once the files that wait now have freed their space.
    pub(super) fn wait(&self) {
        let (marker, dropped) = mpsc::channel::<()>();
        drop(self.0.send(Box::new(marker)));
        let _ = dropped.recv();
    }
}

/// A descriptor that goes to the closer when it is dropped.
pub(super) struct KeptOpen {
    file: Option<File>,
    closer: Closer,
}

impl Drop for KeptOpen {
    fn drop(&mut self) {
        if let Some(file) = self.file.take() {
            self.closer.close(Box::new(file));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread::ThreadId;

    use super::*;

    /// Tells which thread drops it.
    struct Witness(mpsc::Sender<ThreadId>);

    impl Drop for Witness {
        fn drop(&mut self) {
            self.0.send(thread::current().id()).unwrap();
        }
    }

    #[test]
    fn another_thread_closes_and_can_be_waited_for() {
        let (closer, (sender, threads)) = (Closer::start(), mpsc::channel());
        closer.close(Box::new(Witness(sender)));
        closer.wait();
        assert_ne!(threads.try_recv().unwrap(), thread::current().id());
    }
}
