//! The `list` command: lists all containers in the state directory.

use super::{is_json, print};
use crate::args::ParsedArgs;
use crate::container::{Container, StateReport, status_name};
use crate::context::Context;
use crate::error::CliError;

/// The minimum column width, and the padding between columns.
const COLUMN_MIN: usize = 12;
const PADDING: usize = 3;

pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let json = is_json(parsed)?;
    let reports = reports(context)?;
    if parsed.is_enabled("quiet") {
        let ids: String = reports
            .iter()
            .map(|report| format!("{}\n", report.id))
            .collect();
        return print(&ids);
    }
    if json {
        let text = serde_json::to_string(&reports).expect("reports are plain data");
        return print(&format!("{text}\n"));
    }
    let mut rows = vec![["ID", "PID", "STATUS", "BUNDLE", "CREATED", "OWNER"].map(str::to_owned)];
    rows.extend(reports.iter().map(|report| {
        [
            report.id.clone(),
            report.pid.to_string(),
            status_name(report.status).to_owned(),
            report.bundle.clone(),
            report.created.clone(),
            report.owner.clone(),
        ]
    }));
    print(&table(&rows))
}

fn reports(context: &Context<'_>) -> Result<Vec<StateReport>, CliError> {
    let mut reports = Vec::new();
    for id in context.root.ids(context.root_is_explicit)? {
        match Container::find(context, &id) {
            Ok(container) => reports.push(container.report()),
            // The container's record has not been written yet, or it was just deleted.
            Err(err) if err.message.ends_with("does not exist") => {}
            Err(err) => context
                .log
                .warning(&format!("container {id:?}: {}", err.message)),
        }
    }
    Ok(reports)
}

fn table(rows: &[[String; 6]]) -> String {
    let mut widths = [COLUMN_MIN; 6];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count() + PADDING);
        }
    }
    let mut text = String::new();
    for row in rows {
        let [padded @ .., last] = row;
        for (width, cell) in widths.iter().zip(padded) {
            text.push_str(&format!("{cell:<width$}"));
        }
        text.push_str(&format!("{last}\n"));
    }
    text
}

#[cfg(test)]
mod tests;
