use super::*;

#[test]
fn state_uses_the_field_names_of_the_specification() {
    let state = State {
        oci_version: "1.2.1".into(),
        id: "a".into(),
        status: Status::Created,
        pid: 5,
        bundle: "/b".into(),
        annotations: BTreeMap::new(),
    };
    assert_eq!(
        serde_json::to_string(&state).expect("json"),
        r#"{"ociVersion":"1.2.1","id":"a","status":"created","pid":5,"bundle":"/b"}"#
    );
}
