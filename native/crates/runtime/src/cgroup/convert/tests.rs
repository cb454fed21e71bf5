use super::*;

#[test]
fn shares_to_weight_is_monotonic_and_maps_the_bounds_and_default() {
    assert_eq!(
        [0, 1, 2, 1024, 262_144, u64::MAX].map(shares_to_weight),
        [1, 1, 1, 100, 10_000, 10_000]
    );
    let all: Vec<u64> = (2..=262_144).map(shares_to_weight).collect();
    assert!(all.is_sorted() && all.iter().all(|weight| (1..=10_000).contains(weight)));
}

#[test]
fn io_weight_spans_the_range() {
    assert_eq!([10, 750, 1000].map(io_weight), [1, 7475, 10_000]);
}

#[test]
fn swap_only_limit_subtracts_the_memory_limit() {
    assert_eq!(swap_only_limit(Some(150), Some(100)), Ok(Some(50)));
    assert_eq!(swap_only_limit(Some(100), Some(100)), Ok(Some(0)));
    assert_eq!(swap_only_limit(Some(-1), Some(100)), Ok(Some(-1)));
    assert_eq!(swap_only_limit(None, Some(-1)), Ok(Some(-1)));
    assert_eq!(swap_only_limit(None, Some(5)), Ok(None));
    assert!(swap_only_limit(Some(5), None).is_err());
    assert!(swap_only_limit(Some(5), Some(6)).is_err());
    assert!(swap_only_limit(Some(5), Some(-1)).is_err());
}
