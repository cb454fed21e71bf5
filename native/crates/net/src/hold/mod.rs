//! Holds the first packet of each TCP connection to a service that has no task, and releases it when
//! the hold ends. The packet then meets the load balancer's rules like any other, so no proxy is in
//! the path. Packets are dropped while no core listens, and their clients send them again.

mod packet;
mod queue;
mod rules;
mod waiting;

use crate::error::SandboxError;
use crate::poll::Poll;
use crate::sandboxes::Sandboxes;
use queue::Queue;
use rustix::event::epoll::EventFlags;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
pub use waiting::Hold;
use waiting::Waiting;

/// The body of `hold-put`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HoldPut {
    holds: Vec<Hold>,
    /// If true, the holds that are not listed continue.
    keeps_others: bool,
}

/// A hold that has packets, with the source of its oldest one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct WaitingClient {
    pub id: String,
    pub client: IpAddr,
}

/// Called on the queues' thread when a hold that had no packet gets one.
pub type OnHeld = Arc<dyn Fn(WaitingClient) + Send + Sync>;

/// The queue of one sandbox and the packets in it.
struct HeldSandbox {
    inode: u64,
    queue: Queue,
    waiting: Waiting,
}

type Held = BTreeMap<String, HeldSandbox>;

struct Shared {
    poll: Poll,
    sandboxes: Mutex<Held>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Held> {
        self.sandboxes
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// The holds of all sandboxes.
pub struct Holds {
    on_held: OnHeld,
    /// Created with its thread for the first hold.
    shared: Option<Arc<Shared>>,
    /// Whether the holds of the previous core have been removed from the kernel.
    has_adopted: bool,
}

impl Holds {
    pub fn new(on_held: OnHeld) -> Self {
        Self {
            on_held,
            shared: None,
            has_adopted: false,
        }
    }

    /// Applies the holds, and releases the packets of those that end. A hold in a missing sandbox is
    /// skipped. After a failure, the other sandboxes are still changed.
    pub fn put(&mut self, sandboxes: &mut Sandboxes, put: HoldPut) -> Result<(), SandboxError> {
        let mut wanted: BTreeMap<String, Vec<Hold>> = BTreeMap::new();
        for hold in put.holds {
            wanted.entry(hold.sandbox.clone()).or_default().push(hold);
        }
        let mut names: BTreeSet<String> = wanted.keys().cloned().collect();
        if !put.keeps_others {
            if let Some(shared) = &self.shared {
                names.extend(shared.lock().keys().cloned());
            }
            if !self.has_adopted {
                names.extend(sandboxes.names()?);
            }
        }
        let mut outcome = Ok(());
        for name in names {
            let holds = wanted.remove(&name).unwrap_or_default();
            outcome = outcome.and(self.put_sandbox(sandboxes, &name, holds, put.keeps_others));
        }
        self.has_adopted |= !put.keeps_others && outcome.is_ok();
        outcome
    }

    /// Returns whether the kernel may have holds, which includes those of the previous core.
    pub fn may_exist(&self) -> bool {
        let has_any = |shared: &Arc<Shared>| !shared.lock().is_empty();
        !self.has_adopted || self.shared.as_ref().is_some_and(has_any)
    }

    /// Lists the holds that have packets.
    pub fn waiting(&self) -> Vec<WaitingClient> {
        let list = |shared: &Arc<Shared>| {
            let held = shared.lock();
            held.values().flat_map(|one| one.waiting.list()).collect()
        };
        self.shared.as_ref().map(list).unwrap_or_default()
    }

    fn put_sandbox(
        &mut self,
        sandboxes: &mut Sandboxes,
        name: &str,
        holds: Vec<Hold>,
        keeps_others: bool,
    ) -> Result<(), SandboxError> {
        let sandbox = sandboxes.get(name)?;
        if holds.is_empty() || sandbox.is_none() {
            if let Some(sandbox) = sandbox {
                rules::put(&mut sandbox.filter, &[], false)?;
            }
            let removed = self.shared.as_ref().and_then(|all| all.lock().remove(name));
            if let Some(mut held) = removed {
                held.replace(Vec::new(), false)?;
                held.receive(&mut Vec::new())?;
            }
            return Ok(());
        }
        let sandbox = sandboxes.require(name)?;
        let shared = self.start()?;
        // The lock keeps the thread from judging a packet between the two changes.
        let mut all = shared.lock();
        if all.get(name).is_none_or(|held| held.inode != sandbox.inode) {
            let queue = Queue::open(&sandbox.namespace)?;
            shared.poll.add(&queue, sandbox.inode, EventFlags::IN)?;
            let held = HeldSandbox {
                inode: sandbox.inode,
                queue,
                waiting: Waiting::default(),
            };
            all.insert(name.to_owned(), held);
        }
        rules::put(&mut sandbox.filter, &holds, keeps_others)?;
        let held = all.get_mut(name).expect("inserted above");
        Ok(held.replace(holds, keeps_others)?)
    }

    fn start(&mut self) -> io::Result<Arc<Shared>> {
        if let Some(shared) = &self.shared {
            return Ok(Arc::clone(shared));
        }
        let shared = Arc::new(Shared {
            poll: Poll::new()?,
            sandboxes: Mutex::default(),
        });
        let (state, on_held) = (Arc::clone(&shared), Arc::clone(&self.on_held));
        std::thread::Builder::new()
            .name("held-packets".into())
            .spawn(move || serve(&state, &on_held))?;
        Ok(Arc::clone(self.shared.insert(shared)))
    }
}

impl HeldSandbox {
    fn replace(&mut self, holds: Vec<Hold>, keeps_others: bool) -> io::Result<()> {
        self.queue.send(&self.waiting.replace(holds, keeps_others))
    }

    /// Reads the new packets, and adds the holds that got their first one to `woken`.
    fn receive(&mut self, woken: &mut Vec<WaitingClient>) -> io::Result<()> {
        let mut verdicts = Vec::new();
        let now = Instant::now();
        for (id, syn) in self.queue.receive()? {
            woken.extend(self.waiting.add(id, syn, now, &mut verdicts));
        }
        self.queue.send(&verdicts)
    }
}

/// Reads the queues. It wakes up only for a packet or for the deadline of one.
fn serve(shared: &Shared, on_held: &OnHeld) {
    let mut deadline: Option<Instant> = None;
    loop {
        let timeout = deadline.map(|at| at.saturating_duration_since(Instant::now()));
        let ready = shared.poll.wait(timeout).expect("waiting on a valid epoll");
        let mut woken = Vec::new();
        let mut all = shared.lock();
        let is_due = deadline.is_some_and(|at| at <= Instant::now());
        for (name, held) in all.iter_mut() {
            let mut outcome = Ok(());
            if ready.iter().any(|event| event.token == held.inode) {
                outcome = held.receive(&mut woken);
            }
            if is_due {
                outcome = outcome.and(held.queue.send(&held.waiting.expire(Instant::now())));
            }
            if let Err(error) = outcome {
                eprintln!("shoal-core: handling the held packets of sandbox {name}: {error}");
            }
        }
        deadline = all.values().filter_map(|one| one.waiting.deadline()).min();
        drop(all);
        woken.into_iter().for_each(|client| on_held(client));
    }
}
