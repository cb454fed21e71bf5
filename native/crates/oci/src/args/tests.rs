use super::*;

const FLAGS: &str = "detach,d
tty,t
user,u value
env,e values
pids-limit value";

fn read(line: &str, in_order: bool) -> Result<Parsed, String> {
    let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
    parse(&[FLAGS], &args, in_order)
}

#[test]
fn parse_takes_every_spelling() {
    for line in [
        "--detach --user=7 --env A=1 -e B=2 id",
        "-d -user 7 -e A=1 -env=B=2 id",
        "-detach=true -u=7 -eA=1 --env=B=2 -- id",
        "id --detach -u 7 --env A=1 --env B=2",
    ] {
        let got = read(line, false).expect(line);
        assert!(got.on("detach"), "{line}");
        assert!(!got.on("tty"), "{line}");
        assert_eq!(got.text("user"), Some("7"), "{line}");
        assert_eq!(got.all("env").collect::<Vec<_>>(), ["A=1", "B=2"], "{line}");
        assert_eq!(got.operands, ["id"], "{line}");
    }
}

#[test]
fn parse_reads_clusters_and_negative_values() {
    let got = read("-tdu 5 --pids-limit -1 id", false).expect("a cluster");
    assert!(got.on("tty") && got.on("detach"));
    assert_eq!(got.text("user"), Some("5"));
    assert_eq!(got.number::<i64>("pids-limit"), Ok(Some(-1)));
    assert!(!read("--detach=false id", false).expect("off").on("detach"));
}

#[test]
fn parse_in_order_leaves_the_programs_flags_alone() {
    let got = read("-t id ls -d --nope", true).expect("in order");
    assert_eq!(got.operands, ["id", "ls", "-d", "--nope"]);
    assert!(!got.on("detach"));
}

#[test]
fn parse_names_what_it_refuses() {
    for (line, want) in [
        ("--nope id", "flag provided but not defined: --nope"),
        ("-dz id", "flag provided but not defined: -dz"),
        ("id --user", "flag needs an argument: --user"),
        (
            "--detach=maybe id",
            "invalid boolean value \"maybe\" for --detach: say true or false",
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
