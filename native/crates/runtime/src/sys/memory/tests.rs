use super::*;

#[test]
fn release_unused_preserves_memory_that_is_in_use() {
    let (on_heap, on_stack) = (vec![7u8; 100_000], [9u8; 10_000]);
    release_unused();
    assert!(on_heap.iter().all(|byte| *byte == 7) && on_stack.iter().all(|byte| *byte == 9));
}
