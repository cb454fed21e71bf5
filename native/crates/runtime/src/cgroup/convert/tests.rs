use super::*;

#[test]
fn weight_of_shares_meets_the_ends_and_the_default_and_never_falls() {
    assert_eq!(
        [0, 1, 2, 1024, 262_144, u64::MAX].map(weight_of_shares),
        [1, 1, 1, 100, 10_000, 10_000]
    );
    let all: Vec<u64> = (2..=262_144).map(weight_of_shares).collect();
    assert!(all.is_sorted() && all.iter().all(|weight| (1..=10_000).contains(weight)));
}

#[test]
fn io_weight_spans_the_range() {
    assert_eq!([10, 750, 1000].map(io_weight), [1, 7475, 10_000]);
}

#[test]
fn swap_alone_is_what_is_above_memory() {
    assert_eq!(swap_alone(Some(150), Some(100)), Ok(Some(50)));
    assert_eq!(swap_alone(Some(100), Some(100)), Ok(Some(0)));
    assert_eq!(swap_alone(Some(-1), Some(100)), Ok(Some(-1)));
    assert_eq!(swap_alone(None, Some(-1)), Ok(Some(-1)));
    assert_eq!(swap_alone(None, Some(5)), Ok(None));
    assert!(swap_alone(Some(5), None).is_err());
    assert!(swap_alone(Some(5), Some(6)).is_err());
    assert!(swap_alone(Some(5), Some(-1)).is_err());
}
