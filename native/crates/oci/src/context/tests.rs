use super::*;

#[test]
fn absolute_cleans_paths() {
    for (path, want) in [("/a/../b/./c/", "/b/c"), ("/..", "/"), ("/", "/")] {
        assert_eq!(absolute(path).expect(path), PathBuf::from(want));
    }
    let here = std::env::current_dir().expect("cwd");
    assert_eq!(absolute("x").expect("relative"), here.join("x"));
}
