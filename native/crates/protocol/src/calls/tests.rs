use super::*;

#[test]
fn exit_event_is_flat() {
    let event = Event::Exit {
        container_id: "a".into(),
        exit: Exit {
            exit_code: 137,
            exit_code_known: true,
            signal: Some("SIGKILL".into()),
            oom_killed: false,
            lease_expired: false,
            at_memory_limit: None,
            finished_at_ms: 5,
        },
    };
    assert_eq!(
        serde_json::to_value(&event).expect("json"),
        serde_json::json!({"event":"exit","containerId":"a","exitCode":137,"exitCodeKnown":true,"signal":"SIGKILL","oomKilled":false,"finishedAtMs":5})
    );
}

#[test]
fn failed_reply_carries_every_field() {
    let bytes = reply(9, &Err(Failure::invalid("parsing id", "bad")));
    let value: serde_json::Value = serde_json::from_slice(&bytes).expect("json");
    assert_eq!(
        value,
        serde_json::json!({"id":9,"ok":false,"code":"invalid","errno":null,"message":"bad","doing":"parsing id"})
    );
}
