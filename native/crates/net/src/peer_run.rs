//! Applies runs of operations on peers, which come by the thousand, in batches.

use crate::error::SandboxError;
use crate::link;
use crate::link::VXLAN;
use crate::operations::Operation;
use crate::peers::PeerChange;
use crate::sandboxes::Sandboxes;
use crate::stale::Stale;
use crate::types;
use shoal_protocol::{Failure, FailureCode};
use std::net::IpAddr;

/// The operations at the front that change peers of the same sandbox.
pub fn front(operations: &[Result<Operation, Failure>]) -> Vec<&Operation> {
    let mut run: Vec<&Operation> = Vec::new();
    for operation in operations {
        match operation {
            Ok(
                next @ (Operation::FdbPut { .. }
                | Operation::FdbRemove { .. }
                | Operation::NeighbourPut { .. }
                | Operation::NeighbourRemove { .. }),
            ) if run
                .first()
                .is_none_or(|first| first.sandbox() == next.sandbox()) =>
            {
                run.push(next)
            }
            _ => break,
        }
    }
    run
}

/// Applies changes of one sandbox's peers.
pub fn apply(
    sandboxes: &mut Sandboxes,
    run: &[&Operation],
    stale: &mut Stale,
) -> Vec<Option<Failure>> {
    let prepared = sandboxes
        .get(run[0].sandbox())
        .map_err(SandboxError::from)
        .and_then(|sandbox| match sandbox {
            Some(sandbox) => {
                Ok(link::find(&mut sandbox.socket, VXLAN)?.map(|device| (sandbox, device.index)))
            }
            None => Ok(None),
        });
    let (sandbox, vxlan) = match prepared {
        Ok(Some(prepared)) => prepared,
        Ok(None) => {
            let missing = |operation: &&Operation| {
                (!operation.removes()).then(|| {
                    Failure::new(
                        FailureCode::NotFound,
                        operation.doing(),
                        format!("there is no such sandbox with a {VXLAN}; add it first"),
                    )
                })
            };
            return run.iter().map(missing).collect();
        }
        Err(error) => {
            let failure = error.failure("");
            return run
                .iter()
                .map(|operation| {
                    Some(Failure {
                        doing: operation.doing(),
                        ..failure.clone()
                    })
                })
                .collect();
        }
    };
    let changes: Vec<Result<PeerChange, String>> =
        run.iter().map(|operation| peer_change(operation)).collect();
    let messages: Vec<_> = changes
        .iter()
        .filter_map(|change| change.as_ref().ok())
        .map(|change| change.message(vxlan))
        .collect();
    let mut outcomes = match sandbox.socket.batch(&messages) {
        Ok(outcomes) => outcomes.into_iter(),
        Err(error) => {
            return run
                .iter()
                .map(|operation| Some(Failure::io(operation.doing(), &error)))
                .collect();
        }
    };
    stale.addresses(
        run[0].sandbox(),
        changes.iter().filter_map(|change| match change {
            Ok(PeerChange::RemoveNeighbour {
                address: IpAddr::V4(address),
            }) => Some(*address),
            _ => None,
        }),
    );
    run.iter()
        .zip(&changes)
        .map(|(operation, change)| match change {
            Err(message) => Some(Failure::invalid(operation.doing(), message.clone())),
            Ok(change) => outcomes
                .next()
                .flatten()
                .filter(|error| !change.is_done(error))
                .map(|error| SandboxError::from(error).failure(operation.doing())),
        })
        .collect()
}

fn peer_change(operation: &Operation) -> Result<PeerChange, String> {
    Ok(match operation {
        Operation::FdbPut { mac, remote, .. } => PeerChange::PutForward {
            mac: mac.parse()?,
            remote: types::ipv4(remote)?,
        },
        Operation::FdbRemove { mac, remote, .. } => PeerChange::RemoveForward {
            mac: mac.parse()?,
            remote: types::ipv4(remote)?,
        },
        Operation::NeighbourPut { address, mac, .. } => PeerChange::PutNeighbour {
            address: types::address(address)?,
            mac: mac.parse()?,
        },
        Operation::NeighbourRemove { address, .. } => PeerChange::RemoveNeighbour {
            address: types::address(address)?,
        },
        _ => unreachable!("a run holds changes of peers only"),
    })
}
