use super::*;

#[test]
fn places_takes_whole_large_pages_only_where_nothing_else_is() {
    let apart = "00200000-002b7000 r--p 00000000 00:01 5 /x\n004b7000-007aa000 r-xp 000b6000 00:01 5 /x\n009aa000-009b0000 rw-p 003a9000 00:01 5 /x\n";
    assert_eq!(
        places(apart, 0x50_0000),
        Some((0x4b_7000..0x7a_a000, 0x40_0000..0x80_0000))
    );
    assert_eq!(
        places(apart, 0x20_0010),
        Some((0x20_0000..0x2b_7000, 0x20_0000..0x40_0000))
    );
    let close = "00200000-002b7000 r--p 00000000 00:01 5 /x\n002b7000-005ab000 r-xp 000b6000 00:01 5 /x\n005ab000-005b0000 rw-p 003a9000 00:01 5 /x\n";
    assert_eq!(
        places(close, 0x2b_8000),
        Some((0x2b_7000..0x5a_b000, 0x2b_7000..0x5a_b000))
    );
    assert_eq!(places(close, 0x70_0000), None);
}

#[test]
fn a_short_end_has_no_large_page() {
    let room = 0x40_0000..0xa0_0000;
    assert_eq!(
        parted(0x4b_7000..0x82_8000, room.clone()),
        [
            (0x4b_7000..0x80_0000, 0x40_0000..0x80_0000),
            (0x80_0000..0x82_8000, 0x80_0000..0x82_8000)
        ]
    );
    for old in [0x4b_7000..0x90_0000, 0x4b_7000..0xa0_0000] {
        assert_eq!(parted(old.clone(), room.clone()), [(old, room.clone())]);
    }
    // All of it is short.
    let room = 0x40_0000..0x60_0000;
    assert_eq!(
        parted(0x40_1000..0x40_9000, room.clone()),
        [(0x40_1000..0x40_9000, room)]
    );
}
