use super::*;
use crate::sys::has_errno;
use std::io::Write;

#[test]
fn sealed_copy_is_complete_and_rejects_writes() {
    let mut copy = File::from(sealed_copy().expect("a copy"));
    let length = |file: &File| file.metadata().expect("its length").len();
    let own = File::open(SELF_EXE).expect("this program");
    assert_eq!(length(&copy), length(&own));
    let refused = copy.write(b"x").expect_err("it is sealed");
    assert!(has_errno(&refused, libc::EPERM), "{refused}");
}
