use super::*;
use crate::{args, command_table};

#[test]
fn parse_size_accepts_docker_syntax() {
    for (text, want) in [
        ("100", Some(100)),
        ("512m", Some(512 << 20)),
        ("1.5GiB", Some(3 << 29)),
        ("2 kB", Some(2048)),
        ("-1", Some(-1)),
        ("-2", None),
        ("", None),
        ("m", None),
        ("1x", None),
        ("9223372036854775807k", None),
    ] {
        assert_eq!(parse_size(text), want, "{text}");
    }
}

#[test]
fn flags_are_converted_to_limits() {
    let flags = command_table::find("update").expect("update").flags;
    let line = "--memory 64m --cpu-quota=-1 --pids-limit -1 --cpu-idle 1 id";
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    let read = from_flags(&args::parse(flags, &words, false).expect("flags")).expect("limits");
    assert_eq!(read.memory.and_then(|memory| memory.limit), Some(64 << 20));
    let cpu = read.cpu.expect("cpu");
    assert_eq!(
        (cpu.quota, cpu.idle, cpu.shares),
        (Some(-1), Some(1), Some(0))
    );
    assert_eq!(read.pids.and_then(|pids| pids.limit), Some(-1));
}
