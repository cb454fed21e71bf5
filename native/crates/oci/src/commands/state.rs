//! `state`: what the runtime specification calls the state of a container.

use super::print_json;
use crate::args::Parsed;
use crate::container::Container;
use crate::context::Context;
use crate::error::CliError;

pub fn run(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let container = Container::find(context, &parsed.operands[0])?;
    print_json(&container.report())
}
