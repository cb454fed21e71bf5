use super::*;

#[test]
fn exit_record_round_trips_through_json() {
    let record = ExitRecord {
        exit: Exit {
            exit_code: 3,
            exit_code_known: true,
            signal: None,
            oom_killed: false,
            lease_expired: false,
            at_memory_limit: None,
            finished_at_ms: 9,
        },
        started_at_ms: Some(4),
        lost_log_records: 0,
    };
    let back: Message = serde_json::from_slice(&encode(&Message::Exit {
        record: record.clone(),
        unwritten: None,
    }))
    .expect("json");
    let unwritten = None;
    assert_eq!(back, Message::Exit { record, unwritten });
}
#[test]
fn largest_exit_record_fits_the_reserved_space() {
    let record = ExitRecord {
        exit: Exit {
            exit_code: i32::MIN,
            exit_code_known: false,
            signal: Some("SIGRTMAX-15".into()),
            oom_killed: false,
            lease_expired: false,
            at_memory_limit: None,
            finished_at_ms: u64::MAX,
        },
        started_at_ms: Some(u64::MAX),
        lost_log_records: u64::MAX,
    };
    assert!(encode(&record).len() <= EXIT_RECORD_BYTES_MAX);
}
