//! Applies runs of operations on peers, which come by the thousand, in batches.

use crate::error::SandboxError;
use crate::link;
use crate::link::VXLAN;
use crate::operations::Operation;
use crate::peers;
use crate::sandboxes::Sandboxes;
use crate::stale::Stale;
use shoal_protocol::Failure;

/// The operations at the front that change peers of the same sandbox.
pub fn front(operations: &[Result<Operation, Failure>]) -> Vec<&Operation> {
    let mut sandbox = None;
    let read = operations.iter().map_while(|read| read.as_ref().ok());
    read.take_while(|next| {
        matches!(
            next,
            Operation::FdbPut(_)
                | Operation::FdbRemove(_)
                | Operation::NeighbourPut { .. }
                | Operation::NeighbourRemove { .. }
        ) && *sandbox.get_or_insert(next.sandbox()) == next.sandbox()
    })
    .collect()
}

/// Applies changes of one sandbox's peers; tells what became of each.
pub fn apply(
    sandboxes: &mut Sandboxes,
    run: &[&Operation],
    stale: &mut Stale,
) -> Vec<Option<Failure>> {
    let outcomes = send(sandboxes, run, stale);
    let mut failures = outcomes.unwrap_or_else(|error| vec![Some(error.failure("")); run.len()]);
    for (failure, operation) in failures.iter_mut().zip(run) {
        if let Some(failure) = failure {
            failure.doing = operation.doing();
        }
    }
    failures
}

/// As `apply`, but failures do not name their operation yet, and an error is that of all.
fn send(
    sandboxes: &mut Sandboxes,
    run: &[&Operation],
    stale: &mut Stale,
) -> Result<Vec<Option<Failure>>, SandboxError> {
    let name = run[0].sandbox();
    let found = match sandboxes.get(name)? {
        Some(sandbox) => link::find(&mut sandbox.socket, VXLAN)?.zip(Some(sandbox)),
        None => None,
    };
    let Some((vxlan, sandbox)) = found else {
        let why = format!("there is no such sandbox with a {VXLAN}; add it first");
        let missing = |one: &&Operation| (!one.removes()).then(|| Failure::not_found("", &why));
        return Ok(run.iter().map(missing).collect());
    };
    let mut failures = vec![None; run.len()];
    let mut sent = Vec::new();
    for (at, operation) in run.iter().enumerate() {
        match peers::message(operation, vxlan.index) {
            Ok(message) => sent.push((at, message)),
            Err(why) => failures[at] = Some(Failure::invalid("", why)),
        }
    }
    let (places, messages): (Vec<_>, Vec<_>) = sent.into_iter().unzip();
    for (at, refused) in places.into_iter().zip(sandbox.socket.batch(&messages)?) {
        if let Operation::NeighbourRemove { address, .. } = run[at] {
            stale.addresses(name, address.parse().ok());
        }
        failures[at] = refused
            .filter(|error| !(run[at].removes() && error.is(libc::ENOENT)))
            .map(|error| SandboxError::from(error).failure(""));
    }
    Ok(failures)
}
