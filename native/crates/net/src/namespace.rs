//! Runs code inside another network namespace. Namespaces are per thread, so each call uses a
//! short-lived thread. The calling thread switches only if no thread can be created.

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use shoal_protocol::ignore_missing;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::thread;

/// A small stack suffices, because these threads make only a few system calls.
const STACK_BYTES: usize = 128 * 1024;

/// Looks up the network namespace file of a container. Returns `None` if the container is not
/// running.
pub type ContainerNamespace<'a> = &'a dyn Fn(&str) -> Option<PathBuf>;

/// Opens a namespace file, such as `/proc/PID/ns/net` or a pinned sandbox.
pub fn open(path: &Path) -> io::Result<OwnedFd> {
    Ok(File::open(path)?.into())
}

/// Runs `action` on a thread inside the namespace. Sockets that it opens stay bound to that
/// namespace.
pub fn inside<T: Send>(
    namespace: &(impl AsFd + Sync),
    action: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    on_thread(|| {
        // This affects only the current thread.
        let kind = Some(LinkNameSpaceType::Network);
        move_into_link_name_space(namespace.as_fd(), kind)?;
        action()
    })
}

/// Runs `action` on a thread inside a new, empty namespace, which is destroyed afterwards unless
/// something holds it.
pub fn inside_new<T: Send>(action: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    on_thread(|| {
        // SAFETY: no pointers are passed, and only the current thread is affected.
        if unsafe { libc::unshare(libc::CLONE_NEWNET) } < 0 {
            return Err(io::Error::last_os_error());
        }
        action()
    })
}

/// Disables IPv6 for an interface, or for `all` or `default`, in the calling thread's namespace. A
/// kernel without IPv6 is not an error.
pub fn disable_ipv6(interface: &str) -> io::Result<()> {
    let path = format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6");
    ignore_missing(std::fs::write(path, "1"))
}

fn on_thread<T: Send>(run: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let mut pending = Some(run);
    let result = thread::scope(|scope| {
        let handle = thread::Builder::new()
            .name("netns-visit".into())
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, || pending.take().map(|run| run()))
            .ok()?;
        handle
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    match (result, pending) {
        (Some(result), _) => result,
        // Load balancing and DNS must keep working on a node without free process IDs.
        (None, Some(run)) => on_this_thread(run),
        (None, None) => unreachable!("a thread that took the action has returned its result"),
    }
}

/// Runs an action that changes the thread's namespace, and then returns to the original one.
fn on_this_thread<T>(run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    struct Original(OwnedFd);
    impl Drop for Original {
        fn drop(&mut self) {
            let kind = Some(LinkNameSpaceType::Network);
            if move_into_link_name_space(self.0.as_fd(), kind).is_err() {
                // The thread's later work would change the wrong namespace.
                std::process::abort();
            }
        }
    }
    let _original = Original(open(Path::new("/proc/thread-self/ns/net"))?);
    run()
}
