//! The `state` command: prints the state of a container, as defined by the OCI runtime
//! specification.

use super::print_json;
use crate::args::ParsedArgs;
use crate::container::Container;
use crate::context::Context;
use crate::error::CliError;

pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let container = Container::find(context, &parsed.operands[0])?;
    print_json(&container.report())
}
