//! A write that ends before its commit leaves nothing behind.

use super::Writer;
use ancho_common::{ids::WriteId, plan::write::WriteTarget};

/// Discards what was staged if the write ends before its commit, also when the caller is gone.
pub(super) struct Staged {
    writer: Writer,
    write_id: WriteId,
    urls: Vec<String>,
    settled: bool,
}

impl Staged {
    pub(super) fn new(writer: &Writer, target: &WriteTarget) -> Self {
        let mut urls: Vec<String> = target.routes.iter().map(|r| r.url.clone()).collect();
        urls.sort();
        urls.dedup();
        Self { writer: writer.clone(), write_id: target.write_id, urls, settled: false }
    }

    pub(super) fn touch(&mut self, urls: impl Iterator<Item = String>) {
        for url in urls {
            if !self.urls.contains(&url) {
                self.urls.push(url);
            }
        }
    }

    pub(super) fn settle(&mut self) {
        self.settled = true;
    }

    pub(super) fn reopen(&mut self) {
        self.settled = false;
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if self.settled {
            return;
        }
        let (writer, write_id, urls) = (self.writer.clone(), self.write_id, std::mem::take(&mut self.urls));
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                for url in urls {
                    writer.discard(write_id, &url).await;
                }
            });
        }
    }
}
