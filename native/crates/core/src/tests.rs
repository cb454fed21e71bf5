use super::*;

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn parse_accepts_every_command() {
    assert_eq!(
        parse(&words(
            "serve --root /r --socket=/s --cgroup-parent /p/ --pool 3"
        )),
        Ok(Mode::Serve(serve::Options {
            root: "/r".into(),
            socket: "/s".into(),
            cgroup_parent: "/p".into()
        }))
    );
    assert_eq!(
        parse(&words("init --keep --restart -- sh -c x")),
        Ok(Mode::Init(init_command::Options {
            keep: true,
            restart: true,
            command: words("sh -c x")
        }))
    );
    for bad in [
        "",
        "serve",
        "serve --root",
        "serve --nope x",
        "init",
        "init --",
        "init --x -- y",
        "nope",
        "serve --root /r --socket /s --pool 1000",
        "serve --root /r --socket /s --pool x",
        "serve --root /r --socket /s --cgroup-parent ../x",
    ] {
        assert!(parse(&words(bad)).is_err(), "{bad}");
    }
}
