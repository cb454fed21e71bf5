//! The source's side of a copy. It decides which passes run, and when the containers are paused.

use crate::blocks::Hasher;
use crate::clones::Clones;
use crate::description;
use crate::error::invalid_data;
use crate::frames::{Frame, FrameReader};
use crate::limits::{
    CLONE_AFTER, CLONE_BYTES_MIN, LIVE_PASSES_MAX, RECENT, SHORT_PASS, SPOOL_BYTES,
};
use crate::outbox::with_outbox;
use crate::pass::Pass;
use crate::progress::Progress;
use crate::root::Root;
use crate::tree::Tree;
use crate::writeback::Writeback;
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mode {
    /// Passes while the containers run. They leave little for a later copy to do.
    Live,
    /// One exact pass over a volume that nothing writes to.
    Sealed,
    /// Live passes, and then an exact pass while the containers are paused.
    Standby,
}

/// Pauses the containers of the volume.
pub trait Freezer {
    fn freeze(&mut self) -> io::Result<()>;
    /// Fails unless the containers have stayed paused.
    fn release(&mut self) -> io::Result<()>;
}

/// The limits that tests change.
#[derive(Clone, Copy)]
pub struct Settings {
    pub recent: Duration,
    pub clone_after: Duration,
    pub clone_bytes_min: u64,
    pub spool_bytes: usize,
}

impl Settings {
    pub const DEFAULT: Self = Self {
        recent: RECENT,
        clone_after: CLONE_AFTER,
        clone_bytes_min: CLONE_BYTES_MIN,
        spool_bytes: SPOOL_BYTES,
    };
}

/// Serves one copy of `directory`. A failure is also sent to the target.
pub fn send(
    directory: &Path,
    mode: Mode,
    settings: Settings,
    freezer: &mut dyn Freezer,
    input: impl Read,
    output: impl Write + Send,
) -> io::Result<()> {
    let progress = Progress::default();
    with_outbox(
        output,
        || progress.counts(),
        |outbox| {
            let mut input = FrameReader::new(input);
            let mut run = || {
                let root = Root::open(directory)?;
                let (seed, copy) = description::read(&mut input)?;
                let pass = Pass {
                    root: &root,
                    outbox,
                    hasher: Hasher {
                        seed,
                        progress: &progress,
                    },
                    writeback: Writeback::of(&root)?,
                    recent: settings.recent,
                    is_live: mode != Mode::Sealed,
                };
                run_passes(pass, copy, mode, settings, freezer, &mut input)?;
                outbox.send(Frame::End {
                    keeps_index: mode != Mode::Sealed,
                })?;
                wait_until_ready(&mut input)
            };
            run().inspect_err(|error| {
                // If the connection has failed, the target notices that by itself.
                let _ = outbox.send(Frame::Failure(error.to_string().as_bytes()));
            })
        },
    )
}

fn run_passes(
    pass: Pass<'_>,
    mut copy: Tree,
    mode: Mode,
    settings: Settings,
    freezer: &mut dyn Freezer,
    input: &mut FrameReader<impl Read>,
) -> io::Result<()> {
    let (outbox, progress) = (pass.outbox, pass.hasher.progress);
    if mode == Mode::Sealed {
        progress.set(1, 0);
        return pass.run(copy, None).map(drop);
    }
    let mut last = Duration::MAX;
    for number in 1..=LIVE_PASSES_MAX {
        progress.set(number.into(), 0);
        let started = Instant::now();
        copy = pass.run(copy, None)?.0;
        // The flush of a standby copy keeps nobody waiting, so it happens once at the end.
        outbox.send(Frame::EndPass {
            must_flush: mode == Mode::Live,
        })?;
        wait_until_ready(input)?;
        let previous = std::mem::replace(&mut last, started.elapsed());
        // If the files change as fast as they are copied, another pass would not shorten the last one.
        if last < SHORT_PASS || last > previous / 4 * 3 {
            break;
        }
    }
    if mode == Mode::Live {
        return Ok(());
    }
    let exact = Pass {
        is_live: false,
        ..pass
    };
    let mut clones =
        (last >= settings.clone_after).then(|| Clones::new(pass.root, settings.clone_bytes_min));
    progress.set(progress.counts().pass + 1, 0);
    freezer.freeze()?;
    outbox.spool(settings.spool_bytes);
    let captured = exact.run(copy, clones.as_mut());
    let released = freezer.release();
    outbox.spool(0);
    // A pause that has ended early is the cause of any error in the pass.
    let (_, cloned) = released.and(captured)?;
    cloned
        .into_iter()
        .try_for_each(|file| exact.send_file(file).map(drop))
}

fn wait_until_ready(input: &mut FrameReader<impl Read>) -> io::Result<()> {
    loop {
        match input.read()? {
            Frame::Heartbeat(_) => {}
            Frame::Ready => return Ok(()),
            _ => return Err(invalid_data("a frame is out of order")),
        }
    }
}
