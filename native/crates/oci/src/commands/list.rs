//! `list`: every container of the state directory.

use super::{is_json, print};
use crate::args::Parsed;
use crate::container::{Container, StateReport, status_word};
use crate::context::Context;
use crate::error::CliError;

/// Least width of a column, and the space between two.
const COLUMN_MIN: usize = 12;
const PADDING: usize = 3;

pub fn run(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let json = is_json(parsed)?;
    let reports = reports(context)?;
    if parsed.on("quiet") {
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
            status_word(report.status).to_owned(),
            report.bundle.clone(),
            report.created.clone(),
            report.owner.clone(),
        ]
    }));
    print(&table(&rows))
}

fn reports(context: &Context<'_>) -> Result<Vec<StateReport>, CliError> {
    let mut reports = Vec::new();
    for id in context.root.ids(context.root_given)? {
        match Container::find(context, &id) {
            Ok(container) => reports.push(container.report()),
            // Its creation has not come so far, or it has just been deleted.
            Err(stop) if stop.message.ends_with("does not exist") => {}
            Err(stop) => context
                .log
                .warning(&format!("container {id:?}: {}", stop.message)),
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
