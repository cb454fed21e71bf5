use super::*;

fn layout(bytes: usize, align: usize) -> Layout {
    Layout::from_size_align(bytes, align).expect("a layout")
}

fn inside(given: *mut u8) -> bool {
    REGION.place(given).is_some()
}

/// One test, as there is one region; the other tests' allocator is another.
#[test]
fn what_lives_in_a_region_stays_until_it_is_freed_and_then_all_of_it_goes() {
    let all = Allocator;
    // SAFETY: only this thread uses this allocator; every pointer below is used with the layout that it was given for.
    unsafe {
        assert!(!inside(all.alloc(layout(8, 8))), "no region yet");
        open().expect("a region");
        let word = all.alloc(layout(8, 8));
        let odd = all.alloc(layout(3, 1));
        let page = all.alloc(layout(10, 64));
        assert!(inside(word) && inside(odd) && inside(page));
        assert_eq!((word.addr() % 8, page.addr() % 64), (0, 0));
        word.write_bytes(7, 8);
        odd.write_bytes(9, 3);

        let kept = outside(|| all.alloc(layout(16, 8)));
        assert!(!inside(kept) && inside(all.alloc(layout(1, 1))));
        // Only what is too large, or stricter than a page, is the heap's.
        let large = all.alloc(layout(REGION_BYTES, 8));
        let strict = all.alloc(layout(8, 2 * ALIGN_MAX));
        assert!(!inside(large) && !inside(strict) && strict.addr().is_multiple_of(2 * ALIGN_MAX));

        // The last grows where it is, any other moves; both keep their bytes.
        let last = all.alloc(layout(4, 1));
        last.write_bytes(5, 4);
        assert_eq!(all.realloc(last, layout(4, 1), 4000), last);
        let moved = all.realloc(odd, layout(3, 1), 50);
        assert!(moved != odd && *moved.add(2) == 9 && *last.add(3) == 5);
        assert_eq!(all.realloc(moved, layout(50, 1), 1), moved);
        // Room that is used again is not zero by itself.
        all.dealloc(moved, layout(1, 1));
        let before = all.alloc(layout(64, 1));
        before.write_bytes(1, 64);
        all.dealloc(before, layout(64, 1));
        let zeroed = all.alloc_zeroed(layout(64, 1));
        assert!((0..64).all(|at| *zeroed.add(at) == 0));

        assert_eq!(release(), 5, "word, page, the byte, last and zeroed");
        assert!(!inside(all.alloc(layout(8, 8))), "it is closed");
        let out = all.realloc(word, layout(8, 8), 80);
        assert!(!inside(out) && *out.add(7) == 7);
        let start = REGION.start.load(Relaxed);
        for _ in 0..4 {
            REGION.free(REGION_BYTES, 0);
        }
        assert_eq!(release(), 0);
        assert!(!inside(start) && !inside(page), "it is gone");
        open().expect("another region");
        assert!(inside(all.alloc(layout(8, 8))));
    }
}
