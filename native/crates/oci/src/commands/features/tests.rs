use super::*;

#[test]
fn features_have_the_names_of_the_specification() {
    let value = features();
    assert_eq!(value["ociVersionMin"], "1.0.0");
    assert_eq!(value["linux"]["seccomp"]["enabled"], true);
    assert!(
        value["linux"]["capabilities"]
            .as_array()
            .is_some_and(|names| names.contains(&"CAP_SYS_ADMIN".into()))
    );
}
