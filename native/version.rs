//! The build script of the crates that print Shoal's version, which is stated only in package.json.

fn main() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../package.json");
    let manifest = std::fs::read_to_string(path).expect("package.json is readable");
    let version = manifest
        .lines()
        .find_map(|line| line.strip_prefix("  \"version\": \"")?.strip_suffix("\","))
        .expect("package.json has a version");
    println!("cargo::rerun-if-changed=../../../package.json");
    println!("cargo::rustc-env=SHOAL_VERSION={version}");
}
