use super::*;

#[test]
fn give_back_leaves_what_is_in_use() {
    let (on_heap, on_stack) = (vec![7u8; 100_000], [9u8; 10_000]);
    give_back();
    assert!(on_heap.iter().all(|byte| *byte == 7) && on_stack.iter().all(|byte| *byte == 9));
}
