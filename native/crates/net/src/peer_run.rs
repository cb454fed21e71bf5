//! Applies consecutive operations on peer entries as one batch, because thousands of them can
//! arrive together.

use crate::error::SandboxError;
use crate::link;
use crate::link::VXLAN;
use crate::operations::Operation;
use crate::peers;
use crate::sandboxes::Sandboxes;
use crate::stale::StaleFlows;
use shoal_protocol::Failure;

/// Returns the leading operations that change peer entries of the same sandbox.
pub fn leading_batch(operations: &[Result<Operation, Failure>]) -> Vec<&Operation> {
    let mut sandbox = None;
    let parsed = operations.iter().map_while(|parsed| parsed.as_ref().ok());
    parsed
        .take_while(|next| {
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

/// Applies changes to one sandbox's peer entries, and returns the result of each.
pub fn apply(
    sandboxes: &mut Sandboxes,
    operations_in_batch: &[&Operation],
    stale: &mut StaleFlows,
) -> Vec<Option<Failure>> {
    let outcomes = send(sandboxes, operations_in_batch, stale);
    let mut failures =
        outcomes.unwrap_or_else(|error| vec![Some(error.failure("")); operations_in_batch.len()]);
    for (failure, operation) in failures.iter_mut().zip(operations_in_batch) {
        if let Some(failure) = failure {
            failure.operation = operation.describe();
        }
    }
    failures
}

/// Sends the batch. The returned failures have no operation description yet; `apply` adds it. An
/// `Err` means that the whole batch failed.
fn send(
    sandboxes: &mut Sandboxes,
    operations_in_batch: &[&Operation],
    stale: &mut StaleFlows,
) -> Result<Vec<Option<Failure>>, SandboxError> {
    let name = operations_in_batch[0].sandbox();
    let found = match sandboxes.get(name)? {
        Some(sandbox) => link::find(&mut sandbox.socket, VXLAN)?.zip(Some(sandbox)),
        None => None,
    };
    let Some((vxlan, sandbox)) = found else {
        let reason = format!("the sandbox or its {VXLAN} does not exist; add it first");
        let missing = |candidate: &&Operation| {
            (!candidate.is_removal()).then(|| Failure::not_found("", &reason))
        };
        return Ok(operations_in_batch.iter().map(missing).collect());
    };
    let mut failures = vec![None; operations_in_batch.len()];
    let mut requests = Vec::new();
    for (position, operation) in operations_in_batch.iter().enumerate() {
        match peers::message(operation, vxlan.index) {
            Ok(message) => requests.push((position, message)),
            Err(reason) => failures[position] = Some(Failure::invalid("", reason)),
        }
    }
    let (positions, messages): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
    for (position, rejection) in positions.into_iter().zip(sandbox.socket.batch(&messages)?) {
        if let Operation::NeighbourRemove { address, .. } = operations_in_batch[position] {
            stale.addresses(name, address.parse::<std::net::IpAddr>().ok());
        }
        failures[position] = rejection
            .filter(|error| {
                !(operations_in_batch[position].is_removal() && error.has_errno(libc::ENOENT))
            })
            .map(|error| SandboxError::from(error).failure(""));
    }
    let applied = operations_in_batch.iter().zip(&failures);
    let bridge_messages: Vec<_> = applied
        .filter(|(_, failure)| failure.is_none())
        .filter_map(|(operation, _)| peers::bridge_message(operation, vxlan.index))
        .collect();
    // A rejected entry only makes the bridge slower.
    sandbox.socket.batch(&bridge_messages)?;
    Ok(failures)
}
