//! Which filter a container gets: the default profile, an own one in docker's format, or what the configuration says.

use shoal_protocol::Failure;
use shoal_protocol::calls::{self, Create};
use shoal_runtime::Filter;
use shoal_runtime::plan::Plan;
use shoal_seccomp::compile;
use shoal_seccomp::docker::World;
use std::borrow::Cow;
use std::sync::OnceLock;

/// Docker's 14 capabilities: the bounding set that most containers have.
const USUAL_BOUNDING: u64 = 0xa804_25fb;

/// The filter for that set, compiled in the zygote, so that every monitor is born with it.
static USUAL: OnceLock<Option<Filter>> = OnceLock::new();

/// Compiles what most containers will ask for. One that cannot be compiled is refused when it is asked for.
pub fn warm() {
    USUAL.get_or_init(|| default_filter(USUAL_BOUNDING).ok());
}

/// The filter of a container; None when it may make every call. The usual one is the same memory for every monitor.
pub fn filter(create: &Create, plan: &Plan) -> Result<Option<Cow<'static, Filter>>, Failure> {
    let bounding = plan.caps.bounding;
    let own = match &create.seccomp {
        calls::Seccomp::Default => match USUAL.get() {
            Some(Some(filter)) if bounding == USUAL_BOUNDING => {
                return Ok(Some(Cow::Borrowed(filter)));
            }
            _ => default_filter(bounding).map(Some),
        },
        calls::Seccomp::Unconfined => plan.spec.linux.seccomp.as_ref().map(compile).transpose(),
        calls::Seccomp::Profile(text) => compile(&World::of(bounding)?.choose(text)?).map(Some),
    };
    Ok(own?.map(Cow::Owned))
}

fn default_filter(bounding: u64) -> Result<Filter, Failure> {
    compile(&World::of(bounding)?.default_profile())
}
