use super::*;

#[test]
fn spec_treats_null_absent_and_unknown_fields_alike() {
    let spec = Spec::parse(
            br#"{"ociVersion":"1.99.9-dev","zzz":1,"process":{"args":["a"],"env":null,"user":{"uid":7}},"mounts":[{"destination":"/x","options":null}],"linux":null,"hooks":null,"windows":{"x":1}}"#,
        )
        .expect("a lenient configuration");
    assert_eq!(spec.process.args, ["a"]);
    assert_eq!(spec.process.user.uid, 7);
    assert!(spec.mounts[0].options.is_empty());
    assert_eq!(spec.linux, Linux::default());
}

#[test]
fn version_1_is_accepted_and_others_are_named_in_the_error() {
    for good in [
        "1.0.0",
        "1.0.2-dev",
        "1.2.1",
        "1.3.0-rc.1+build",
        "1.999.999",
    ] {
        check_version(good).expect(good);
    }
    for bad in [
        "", "0.9.0", "2.0.0", "1", "1.0", "v1.0.0", "1.0.0.0", "1.a.0",
    ] {
        let failure = check_version(bad).expect_err(bad);
        assert!(failure.message.contains("ociVersion"), "{failure}");
        assert!(failure.message.contains(bad), "{failure}");
    }
}

#[test]
fn spec_round_trips_through_json_and_omits_empty_fields() {
    let text = r#"{"ociVersion":"1.2.0","process":{"args":["a"],"cwd":"/"},"linux":{"resources":{"devices":[{"allow":true,"type":"c","major":1,"access":"rwm"}],"pids":{"limit":0}}}}"#;
    let spec = Spec::parse(text.as_bytes()).expect("spec");
    assert_eq!(serde_json::to_string(&spec).expect("json"), text);
}
