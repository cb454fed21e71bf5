//! Converts cgroup v1 resource values to their cgroup v2 equivalents.

/// Converts v1 CPU shares (2..262144) to `cpu.weight` (1..10000), using the curve of runc 1.4 and
/// crun 1.23.
///
/// The curve maps the minimum, the default (1024 to 100) and the maximum to each other. Earlier
/// versions of both runtimes used a linear formula, which mapped the default to 39.
pub fn shares_to_weight(shares: u64) -> u64 {
    match shares {
        0..=2 => 1,
        262_144.. => 10_000,
        _ => {
            // The conversion is exact, because shares are below 2^18.
            #[expect(clippy::cast_precision_loss, reason = "below 2^18")]
            let log_shares = (shares as f64).log2();
            let exponent = (log_shares * log_shares + 125.0 * log_shares) / 612.0 - 7.0 / 34.0;
            // For the shares that reach this arm, the result is within 1..10000.
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "between 1 and 10000"
            )]
            let weight = 10f64.powf(exponent).ceil() as u64;
            weight
        }
    }
}

/// Converts a v1 block I/O weight (10..1000) to `io.weight` (1..10000) linearly, as runc and crun
/// do.
pub fn io_weight(weight: u16) -> u64 {
    1 + u64::from(weight.clamp(10, 1000) - 10) * 9999 / 990
}

/// Converts a v1 memory-plus-swap limit to a v2 swap-only limit. `None` means no change. Rejects
/// the same values as runc.
pub fn swap_only_limit(swap: Option<i64>, limit: Option<i64>) -> Result<Option<i64>, &'static str> {
    match (swap, limit) {
        // If memory is unlimited, swap is unlimited too.
        (None | Some(0), Some(-1)) => Ok(Some(-1)),
        (None | Some(0), _) => Ok(None),
        (Some(swap), _) if swap < 0 => Ok(Some(-1)),
        (Some(_), None | Some(0)) => Err("unable to set swap limit without memory limit"),
        (Some(_), Some(limit)) if limit < 0 => {
            Err("cannot set a swap limit when memory is unlimited")
        }
        (Some(swap), Some(limit)) if swap < limit => {
            Err("memory+swap limit should be >= memory limit")
        }
        (Some(swap), Some(limit)) => Ok(Some(swap - limit)),
    }
}

/// Formats a limit for cgroup v2, where -1 is written as `max`.
pub fn format_limit(value: i64) -> String {
    if value < 0 {
        "max".to_owned()
    } else {
        value.to_string()
    }
}

#[cfg(test)]
mod tests;
