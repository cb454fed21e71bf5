//! Syncs the file system in the background during an unpack, so that the final sync has little left
//! to write.

use crate::LayerError;
use std::os::fd::OwnedFd;
use std::panic::resume_unwind;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, Builder};

/// The number of content bytes between two syncs. It is large enough for efficient writes, and
/// bounds the work left for the final sync.
const SYNC_INTERVAL_BYTES: u64 = 64 << 20;

/// Counts the bytes written since the last sync request.
pub struct Progress {
    sync_sender: SyncSender<()>,
    bytes: u64,
}

impl Progress {
    /// Records written bytes, and requests a sync if one is due.
    pub fn record_write(&mut self, bytes: u64) {
        self.bytes += bytes;
        // If a sync request is already queued, the next write tries again.
        if self.bytes >= SYNC_INTERVAL_BYTES && self.sync_sender.try_send(()).is_ok() {
            self.bytes = 0;
        }
    }
}

/// Runs `work` while another thread syncs the file system of `root` whenever enough data has been
/// written.
///
/// The kernel reports a failed write only to the first sync after it (syncfs(2)), so a sync error
/// in that thread fails the whole call.
pub fn with_background_sync<T>(
    root: OwnedFd,
    work: impl FnOnce(&mut Progress) -> Result<T, LayerError>,
) -> Result<T, LayerError> {
    let (sync_sender, sync_requests) = sync_channel(1);
    thread::scope(|scope| {
        let syncing = Builder::new()
            .name("layer-sync".into())
            .spawn_scoped(scope, move || {
                sync_requests
                    .iter()
                    .try_for_each(|()| rustix::fs::syncfs(&root))
            })
            .map_err(|error| LayerError::Write("starting a thread".into(), error))?;
        let mut progress = Progress {
            sync_sender,
            bytes: 0,
        };
        let result = work(&mut progress);
        drop(progress);
        let synced = syncing.join().unwrap_or_else(|panic| resume_unwind(panic));
        let value = result?;
        synced.map_err(|error| LayerError::Write("writing to the disk".into(), error.into()))?;
        Ok(value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys;
    use std::os::fd::AsFd;

    #[test]
    fn a_sync_is_requested_per_interval_without_blocking() {
        let (sync_sender, sync_requests) = sync_channel(1);
        let mut progress = Progress {
            sync_sender,
            bytes: 0,
        };
        progress.record_write(SYNC_INTERVAL_BYTES - 1);
        assert!(sync_requests.try_recv().is_err());
        progress.record_write(1);
        progress.record_write(SYNC_INTERVAL_BYTES);
        progress.record_write(SYNC_INTERVAL_BYTES);
        assert!(sync_requests.try_recv().is_ok());
        assert!(
            sync_requests.try_recv().is_err(),
            "only one request is queued"
        );
        progress.record_write(1);
        assert!(
            sync_requests.try_recv().is_ok(),
            "a deferred sync is requested later"
        );
    }

    #[test]
    fn a_sync_error_fails_the_work() {
        // syncfs fails with EBADF for an O_PATH descriptor.
        let root = std::fs::File::from(
            sys::open_in_root(
                sys::open_directory(std::path::Path::new("/"))
                    .unwrap()
                    .as_fd(),
                b".",
                libc::O_PATH,
            )
            .unwrap(),
        );
        let failed = with_background_sync(root.into(), |progress| {
            progress.record_write(SYNC_INTERVAL_BYTES);
            Ok(())
        });
        assert!(matches!(failed, Err(LayerError::Write(_, _))), "{failed:?}");
    }
}
