use super::*;

#[test]
fn complete_removes_duplicates_and_adds_home() {
    let nobody = u32::MAX - 1;
    let of = |env: &[&str]| {
        let env: Vec<String> = env.iter().map(|entry| (*entry).to_owned()).collect();
        complete(&env, nobody)
    };
    assert_eq!(of(&[]), ["HOME=/"]);
    assert_eq!(of(&["HOME=/x", "A=1"]), ["HOME=/x", "A=1"]);
    assert_eq!(of(&["A=1", "B=2", "A="]), ["B=2", "A=", "HOME=/"]);
    assert_eq!(of(&["HOME=/x", "HOME="]), ["HOME=/"]);
    assert_eq!(of(&["odd", "A=b=c"]), ["odd", "A=b=c", "HOME=/"]);
}
