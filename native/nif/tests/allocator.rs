//! Includes the allocator's source, because only the VM can load the library. The test measures
//! its process, so it must be the only one here.
#![cfg(all(target_os = "linux", target_env = "gnu"))]

use std::hint::black_box;

#[path = "../src/allocator.rs"]
mod allocator;

const MIB: usize = 1 << 20;

fn peak_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("readable");
    let mut words = status.split_whitespace().skip_while(|word| *word != "VmHWM:");
    words.nth(1).and_then(|kibibytes| kibibytes.parse::<usize>().ok()).expect("a number") << 10
}

#[test]
fn a_large_block_grows_without_a_copy_although_the_heap_has_space_for_it() {
    let mut small: Vec<Vec<u8>> = (0..700).map(|_| Vec::with_capacity(64 << 10)).collect();
    let _end_of_heap = black_box(&mut small).pop();
    small.clear();

    let mut block = vec![7_u8; 32 * MIB];
    let before = peak_bytes();
    black_box(&mut block).reserve(96 * MIB);
    assert!(peak_bytes() < before + 8 * MIB);
    assert_eq!(block.last(), Some(&7));

    block.truncate(6);
    block.shrink_to_fit();
    black_box(&mut block).reserve(32 * MIB);
    assert_eq!(block, [7; 6]);
}
