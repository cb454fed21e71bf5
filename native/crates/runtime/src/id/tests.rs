use super::*;

#[test]
fn check_accepts_names_and_rejects_paths() {
    for good in ["a", "web.1.x9", "_", "+", "-a", &"x".repeat(128)] {
        assert!(check(good).is_ok(), "{good}");
    }
    for bad in [
        "",
        ".",
        "..",
        ".a",
        "a/b",
        "a b",
        "a\0",
        "ä",
        "a\n",
        &"x".repeat(129),
    ] {
        assert!(check(bad).is_err(), "{bad:?}");
    }
}
