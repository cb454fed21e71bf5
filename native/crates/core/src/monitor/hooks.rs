//! Prepares the OCI hooks of a container of the built-in runtime. CDI specifications use hooks, for
//! example to add a GPU driver's libraries to the linker cache.

use crate::{bundle, records};
use shoal_protocol::oci::{self, Hook, Hooks, State, Status};
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::plan::Plan;
use std::path::Path;

/// The time limit of a hook that specifies none, in seconds.
const HOOK_TIMEOUT_SECONDS: i64 = 20;

/// The hooks that the monitor runs itself. The runtime runs all others.
pub(super) struct LateHooks {
    state: State,
    poststart: Vec<Hook>,
    poststop: Vec<Hook>,
}

/// Gives every hook a time limit.
pub(super) fn set_timeouts(hooks: &mut Hooks) {
    let lists = [
        &mut hooks.prestart,
        &mut hooks.create_runtime,
        &mut hooks.create_container,
        &mut hooks.start_container,
        &mut hooks.poststart,
        &mut hooks.poststop,
    ];
    for hook in lists.into_iter().flatten() {
        hook.timeout.get_or_insert(HOOK_TIMEOUT_SECONDS);
    }
}

impl LateHooks {
    /// Writes config.json, in which hooks look up the path of the root file system.
    pub(super) fn prepare(bundle: &Path, plan: &Plan, root: &str) -> Result<Self, Failure> {
        let mut spec = plan.spec.clone();
        root.clone_into(&mut spec.root.path);
        std::fs::write(bundle.join(bundle::CONFIG_FILE), records::encode(&spec))
            .context(format_args!("writing {}", bundle::CONFIG_FILE))?;
        Ok(Self {
            state: State {
                oci_version: oci::VERSION.to_owned(),
                id: plan.container_id.clone(),
                status: Status::Creating,
                pid: 0,
                bundle: bundle.to_string_lossy().into_owned(),
                annotations: spec.annotations,
            },
            poststart: spec.hooks.poststart,
            poststop: spec.hooks.poststop,
        })
    }

    pub(super) fn state(&self) -> State {
        self.state.clone()
    }

    pub(super) fn run_poststart(&self, pid: i32) {
        self.run("poststart", &self.poststart, Status::Running, pid);
    }

    pub(super) fn run_poststop(&self) {
        self.run("poststop", &self.poststop, Status::Stopped, 0);
    }

    /// The failure of one of these hooks does not affect the container or the remaining hooks
    /// (runtime.md "Lifecycle").
    fn run(&self, name: &'static str, hooks: &[Hook], status: Status, pid: i32) {
        let state = State {
            status,
            pid,
            ..self.state()
        };
        for hook in hooks.chunks(1) {
            drop(shoal_runtime::hooks::run(name, hook, &state));
        }
    }
}
