//! Selects a container's seccomp filter: the default profile, a custom profile in Docker's format,
//! or the one in the OCI spec.

use shoal_protocol::calls::{self, Create};
use shoal_protocol::{Failure, oci};
use shoal_runtime::Filter;
use shoal_runtime::plan::Plan;
use shoal_seccomp::compile;
use shoal_seccomp::docker::Environment;
use std::borrow::Cow;
use std::sync::OnceLock;

/// Docker's 14 default capabilities, which are the bounding set of most containers.
const DEFAULT_BOUNDING: u64 = 0xa804_25fb;

/// The default filter for `DEFAULT_BOUNDING`. The zygote compiles it, so every monitor inherits it.
static DEFAULT_FILTER: OnceLock<Option<Filter>> = OnceLock::new();

/// Precompiles the default filter. A compilation error is reported later, when a container needs
/// the filter.
pub fn precompile_default_filter() {
    DEFAULT_FILTER.get_or_init(|| default_filter(DEFAULT_BOUNDING).ok());
}

/// Returns a container's filter, or `None` if it is unconfined. All monitors share the memory of
/// the default filter.
pub fn filter(create: &Create, plan: &Plan) -> Result<Option<Cow<'static, Filter>>, Failure> {
    let bounding = plan.caps.bounding;
    let compiled = match &create.seccomp {
        calls::Seccomp::Default => match DEFAULT_FILTER.get() {
            Some(Some(filter)) if bounding == DEFAULT_BOUNDING => {
                return Ok(Some(Cow::Borrowed(filter)));
            }
            _ => default_filter(bounding).map(Some),
        },
        calls::Seccomp::Unconfined => plan.spec.linux.seccomp.as_ref().map(compile).transpose(),
        calls::Seccomp::Profile(text) => {
            compile(&Environment::of(bounding)?.choose(text)?).map(Some)
        }
    };
    Ok(compiled?.map(Cow::Owned))
}

/// Returns a container's profile for another runtime to compile, or `None` if it is unconfined.
pub fn profile(create: &Create, plan: &Plan) -> Result<Option<oci::Seccomp>, Failure> {
    let environment = Environment::of(plan.caps.bounding)?;
    match &create.seccomp {
        calls::Seccomp::Default => Ok(Some(environment.default_profile())),
        calls::Seccomp::Unconfined => Ok(plan.spec.linux.seccomp.clone()),
        calls::Seccomp::Profile(text) => environment.choose(text).map(Some),
    }
}

fn default_filter(bounding: u64) -> Result<Filter, Failure> {
    compile(&Environment::of(bounding)?.default_profile())
}
