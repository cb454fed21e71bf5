use super::*;

const FLAGS: &str = "detach,d
tty,t
user,u value
env,e values
pids-limit value";

fn read(line: &str, stop_at_operand: bool) -> Result<ParsedArgs, String> {
    let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
    parse(&[FLAGS], &args, stop_at_operand)
}

#[test]
fn parse_accepts_every_flag_syntax() {
    for line in [
        "--detach --user=7 --env A=1 -e B=2 id",
        "-d -user 7 -e A=1 -env=B=2 id",
        "-detach=true -u=7 -eA=1 --env=B=2 -- id",
        "id --detach -u 7 --env A=1 --env B=2",
    ] {
        let got = read(line, false).expect(line);
        assert!(got.is_enabled("detach"), "{line}");
        assert!(!got.is_enabled("tty"), "{line}");
        assert_eq!(got.text("user"), Some("7"), "{line}");
        assert_eq!(got.all("env").collect::<Vec<_>>(), ["A=1", "B=2"], "{line}");
        assert_eq!(got.operands, ["id"], "{line}");
    }
}

#[test]
fn parse_accepts_combined_short_flags_and_negative_values() {
    let got = read("-tdu 5 --pids-limit -1 id", false).expect("a cluster");
    assert!(got.is_enabled("tty") && got.is_enabled("detach"));
    assert_eq!(got.text("user"), Some("5"));
    assert_eq!(got.number::<i64>("pids-limit"), Ok(Some(-1)));
    assert!(
        !read("--detach=false id", false)
            .expect("off")
            .is_enabled("detach")
    );
}

#[test]
fn parse_can_stop_at_the_first_operand() {
    let got = read("-t id ls -d --nope", true).expect("in order");
    assert_eq!(got.operands, ["id", "ls", "-d", "--nope"]);
    assert!(!got.is_enabled("detach"));
}

#[test]
fn parse_errors_name_the_invalid_flag() {
    for (line, want) in [
        ("--nope id", "flag provided but not defined: --nope"),
        ("-dz id", "flag provided but not defined: -dz"),
        ("id --user", "flag needs an argument: --user"),
        (
            "--detach=maybe id",
            "invalid boolean value \"maybe\" for --detach: expected true or false",
        ),
    ] {
        assert_eq!(read(line, false), Err(want.to_owned()));
    }
    let bad = read("--pids-limit 9x id", false).expect("text");
    assert!(
        bad.number::<i64>("pids-limit")
            .is_err_and(|text| text.contains("9x"))
    );
}
