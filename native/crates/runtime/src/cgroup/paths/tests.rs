use super::*;

const V1: &str = "4:memory:/own\n0::/own\n";
const V2: &str = "0::/user.slice/session\n";

#[test]
fn resolve_handles_absolute_relative_and_empty_paths() {
    for (path, own, want) in [
        ("/shoal/a", V1, "/shoal/a"),
        ("/shoal/a", V2, "/shoal/a"),
        ("//shoal/./a/", V1, "/shoal/a"),
        ("x/y", V1, "/x/y"),
        ("", V1, "/id"),
        ("", V2, "/user.slice/id"),
        ("x/y", V2, "/user.slice/x/y"),
        ("", "0::/\n", "/id"),
    ] {
        assert_eq!(
            resolve_as(path, false, "id", true, own).expect(path),
            want,
            "{path}"
        );
    }
}

#[test]
fn resolve_translates_systemd_units() {
    for (path, root, want) in [
        ("", true, "/system.slice/shoal-id.scope"),
        ("", false, "/user.slice/shoal-id.scope"),
        (
            "system.slice:docker:1234",
            true,
            "/system.slice/docker-1234.scope",
        ),
        (
            "a-b-c.slice:p:n",
            true,
            "/a.slice/a-b.slice/a-b-c.slice/p-n.scope",
        ),
        ("-.slice:p:n", true, "/p-n.scope"),
        (":p:n", true, "/system.slice/p-n.scope"),
        ("m.slice::n", true, "/m.slice/n.scope"),
        ("m.slice:p:m-n.slice", true, "/m.slice/m-n.slice"),
    ] {
        assert_eq!(
            resolve_as(path, true, "id", root, V1).expect(path),
            want,
            "{path}"
        );
    }
}

#[test]
fn resolve_rejects_escaping_paths_and_invalid_units() {
    let long = format!("/{}", "a".repeat(256));
    let deep = "/a".repeat(2000);
    for bad in [
        "/",
        "..",
        "/a/../..",
        "a/../../b",
        "/a\nb",
        "a\0b",
        &long,
        &deep,
    ] {
        let refused = resolve_as(bad, false, "id", true, V1).expect_err(bad);
        assert!(
            refused.to_string().contains("linux.cgroupsPath"),
            "{refused}"
        );
    }
    for bad in [
        "/a/b",
        "a:b",
        "a:b:c",
        "a--b.slice:p:n",
        ".slice:p:n",
        "a/b.slice:p:n",
        "a.slice:p:",
        "a.slice:../p:n",
        "a.slice:p:../../n",
    ] {
        let refused = resolve_as(bad, true, "id", true, V1).expect_err(bad);
        assert!(
            refused.to_string().contains("linux.cgroupsPath"),
            "{refused}"
        );
    }
}
