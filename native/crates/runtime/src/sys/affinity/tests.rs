use super::*;

#[test]
fn running_parses_the_task_count_from_loadavg() {
    assert_eq!(running_tasks(b"0.20 0.18 0.12 13/80 11206\n"), Some(13));
    for bad in [&b""[..], b"1 2 3", b"0.1 0.2 0.3 x/3 4", b"0.1 0.2 0.3 3 4"] {
        assert_eq!(running_tasks(bad), None);
    }
}

#[test]
fn idle_ms_parses_the_second_field_of_uptime() {
    assert_eq!(idle_ms(b"350735.47 234388.90\n"), Some(234_388_900));
    for bad in [&b""[..], b"350735.47\n", b"1.00 x.00", b"1.00 2"] {
        assert_eq!(idle_ms(bad), None);
    }
}

#[test]
fn masks_can_exclude_or_select_one_cpu_but_are_never_empty() {
    let mut two = Mask([0; MASK_BYTES]);
    two.0[1] = 0b11;
    assert_eq!(two.count(), 2);
    let only = two.only(9).expect("in it");
    assert_eq!((only.0[1], only.count()), (0b10, 1));
    let without = two.clone().without(9).expect("another is left");
    assert_eq!((without.0[1], without.count()), (0b01, 1));
    assert!(only.without(9).is_none() && two.only(3).is_none());
    assert!(two.without(8 * MASK_BYTES).is_none());
}
