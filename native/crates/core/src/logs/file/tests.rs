use super::*;
use shoal_protocol::calls::LogMode;
use std::os::unix::fs::PermissionsExt;

const NOON: Timestamp = Timestamp {
    seconds: 1_700_000_000,
    nanoseconds: 120_000_000,
};

#[test]
fn write_rotates_by_rename_and_keeps_at_most_max_files() {
    let dir = std::env::temp_dir().join(format!("shoal-log-{}", std::process::id()));
    fs::create_dir_all(&dir).expect("dir");
    let path = dir.join("json.log");
    let log = Log {
        path: path.display().to_string(),
        max_size_bytes: Some(150),
        max_files: 3,
        mode: LogMode::Blocking,
        max_buffer_bytes: 0,
        compress: false,
        attributes: Default::default(),
        journal: None,
        archive_directory: None,
    };
    let mut file = LogFile::open(&log).expect("open");
    for number in 0..20 {
        file.write(
            Stream::Stdout,
            &[format!("line {number}\n").as_bytes()],
            NOON,
        );
    }
    assert_eq!(file.lost, 0);
    let mode = fs::metadata(&path).expect("there").permissions().mode();
    assert_eq!(mode & 0o777, 0o640);
    let mut names: Vec<String> = fs::read_dir(&dir)
        .expect("list")
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    assert_eq!(names, ["json.log", "json.log.1", "json.log.2"]);
    let all = ["json.log.2", "json.log.1", "json.log"]
        .map(|name| fs::read_to_string(dir.join(name)).expect("read"))
        .concat();
    let last = all.lines().last().expect("lines");
    assert!(last.contains("line 19"), "{last}");
    let numbers: Vec<usize> = all
        .lines()
        .map(|line| {
            line.split_once("line ")
                .and_then(|(_, rest)| rest.split_once('\\'))
                .expect("a line")
                .0
                .parse()
                .expect("n")
        })
        .collect();
    assert!(
        numbers.windows(2).all(|pair| pair[1] == pair[0] + 1),
        "{numbers:?}"
    );
    fs::remove_dir_all(&dir).expect("clean");
}

#[test]
fn the_archive_keeps_a_limited_number_of_files_that_rotation_removes() {
    let dir = std::env::temp_dir().join(format!("shoal-archive-{}", std::process::id()));
    let archive = dir.join("archive");
    fs::create_dir_all(&archive).expect("dir");
    let log = Log {
        path: dir.join("json.log").display().to_string(),
        max_size_bytes: Some(1),
        max_files: 1,
        mode: LogMode::Blocking,
        max_buffer_bytes: 0,
        compress: false,
        attributes: Default::default(),
        journal: None,
        archive_directory: Some(archive.display().to_string()),
    };
    drop(LogFile::open(&log).expect("open"));
    let mut file = LogFile::open(&log).expect("open again");
    for number in 1..=1_003 {
        let line = format!("line {number}\n");
        file.write(Stream::Stdout, &[line.as_bytes()], NOON);
    }
    assert_eq!(fs::read_dir(&archive).expect("list").count(), 1_001);
    for number in 3..=1_003 {
        let text = fs::read_to_string(archive.join(format!("{number}.log"))).expect("read");
        assert!(text.contains(&format!("line {number}\\n")), "{text}");
    }
    fs::remove_dir_all(&dir).expect("clean");
}
