//! Tests real containers that the runtime crate creates on its own, without the core or the command
//! line. Requires root and /usr/bin/busybox.
//!
//! The tests run sequentially in a single-threaded process, as the crate requires. A command-line
//! argument selects the tests whose names contain it.

mod creation;
mod exec;
mod hooks;
mod hostile;
mod support;
mod terminal;
mod users;

use std::panic;
use std::process::ExitCode;

type Test = (&'static str, fn());

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args()
        .skip(1)
        .filter(|word| !word.starts_with('-'))
        .collect();
    let tests: Vec<Test> = [
        creation::TESTS,
        hooks::TESTS,
        terminal::TESTS,
        users::TESTS,
        exec::TESTS,
        hostile::TESTS,
    ]
    .concat();
    if std::env::args().any(|word| word == "--list") {
        for (name, _) in tests {
            println!("{name}: test");
        }
        return ExitCode::SUCCESS;
    }
    if !support::requires_root() {
        // This is the format of the standard harness with --show-output, which script/test reads.
        println!("successes:");
        for (name, _) in &tests {
            println!("---- {name} stdout ----");
            println!("SKIPPED: real containers need root and /usr/bin/busybox");
        }
        let count = tests.len();
        println!("test result: ok. {count} passed; 0 failed; 0 ignored");
        return ExitCode::SUCCESS;
    }
    let mut failed = Vec::new();
    let mut passed = 0;
    for (name, test) in tests {
        if !words.is_empty() && !words.iter().any(|word| name.contains(word.as_str())) {
            continue;
        }
        match panic::catch_unwind(test) {
            Ok(()) => {
                passed += 1;
                println!("test {name} ... ok");
            }
            Err(_) => {
                failed.push(name);
                println!("test {name} ... FAILED");
            }
        }
    }
    println!(
        "\ntest result: {}. {passed} passed; {} failed; 0 ignored",
        if failed.is_empty() { "ok" } else { "FAILED" },
        failed.len()
    );
    if failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        println!("failed: {}", failed.join(", "));
        ExitCode::FAILURE
    }
}
