use super::*;

#[test]
fn features_use_the_names_from_the_specification() {
    let value = features();
    assert_eq!(value["ociVersionMin"], "1.0.0");
    assert_eq!(value["linux"]["seccomp"]["enabled"], true);
    assert!(
        value["linux"]["capabilities"]
            .as_array()
            .is_some_and(|names| names.contains(&"CAP_SYS_ADMIN".into()))
    );
}
