use super::*;

#[test]
fn a_program_round_trips_and_damaged_bytes_are_rejected() {
    let one = |code, k| libc::sock_filter {
        code,
        jt: 1,
        jf: 2,
        k,
    };
    let program = Program {
        flags: 4,
        instructions: vec![one(0x20, 4), one(0x06, 0x7fff_0000)],
    };
    let bytes = program.to_bytes();
    assert_eq!(Program::from_bytes(&bytes), Some(program));
    for cut in [0, 5, MAGIC.len() + 4, bytes.len() - 1] {
        assert_eq!(Program::from_bytes(&bytes[..cut]), None, "{cut}");
    }
    let mut other = bytes.clone();
    other[0] ^= 1;
    assert_eq!(Program::from_bytes(&other), None);
}
