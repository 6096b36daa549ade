//! Memory is reserved for bytes that have arrived, never for lengths that are announced. Measured
//! with an allocator that counts what this thread holds.

use ferric_resp::{Decoder, Encoder, Limits, Protocol, Step, Value, pool};
use proptest::prelude::*;

/// Returns the peak memory that `run` held, in bytes.
fn peak(run: impl FnOnce()) -> u64 {
    allocation_counter::measure(run).bytes_max
}

/// Decodes in reads of 100 bytes, never freeing what is left over.
fn decoder_peak(stream: &[u8]) -> u64 {
    peak(|| {
        let mut decoder = Decoder::new();
        for chunk in stream.chunks(100) {
            let mut feed = decoder.feed(chunk, &Limits::authenticated());
            while feed.next() == Step::Command {}
        }
        assert!(decoder.buffered() <= stream.len());
    })
}

fn value_peak(stream: &[u8]) -> u64 {
    peak(|| drop(Value::parse(stream)))
}

/// The memory bound for decoding a stream of this length: twice its bytes for a growing buffer, and
/// for each argument of 6 bytes at most two slots of 8 bytes.
fn decoder_bound(len: usize) -> u64 {
    1024 + 6 * len as u64
}

/// The memory bound for a reply: at most two slots for each value of 3 bytes, doubled while a
/// vector grows, plus the capacity reserved for the open aggregates.
fn value_bound(len: usize) -> u64 {
    let slot = std::mem::size_of::<Value>();
    (4 * slot * len.max(8)) as u64
}

proptest! {
    #[test]
    fn the_decoder_holds_what_arrived(stream in prop::collection::vec(any::<u8>(), 0..2000)) {
        prop_assert!(decoder_peak(&stream) <= decoder_bound(stream.len()));
    }

    #[test]
    fn the_decoder_holds_what_arrived_of_protocol(stream in crate::common::nearly_protocol()) {
        prop_assert!(decoder_peak(&stream) <= decoder_bound(stream.len()));
    }

    #[test]
    fn replies_hold_what_arrived(stream in prop::collection::vec(any::<u8>(), 0..2000)) {
        prop_assert!(value_peak(&stream) <= value_bound(stream.len()));
    }

    #[test]
    fn replies_hold_what_arrived_of_protocol(
        fragments in prop::collection::vec(prop::sample::select(vec![
            "*1\r\n", "*1000000\r\n", "%7\r\n", "~9\r\n", ">2\r\n", "|1\r\n", "$3\r\nabc\r\n", "_\r\n",
            "$999999\r\n", "=5\r\ntxt:a\r\n", ":5\r\n", ",1.5\r\n", "#t\r\n", "+\r\n", "-E\r\n", "(1\r\n",
        ]), 0..300),
    ) {
        let stream = fragments.concat().into_bytes();
        prop_assert!(value_peak(&stream) <= value_bound(stream.len()));
    }
}

#[test]
fn announced_lengths_reserve_nothing() {
    assert!(decoder_peak(b"*2147483647\r\n$536870912\r\nabc") < 1024);
    assert!(
        value_peak(b"*9223372036854775807\r\n%9223372036854775807\r\n$536870912\r\nabc") < 4096
    );
}

#[test]
fn many_small_arguments_stay_in_bound() {
    let mut stream = b"*100000\r\n".to_vec();
    stream.extend(b"$0\r\n\r\n".repeat(100_000));
    assert!(decoder_peak(&stream) <= decoder_bound(stream.len()));
    let mut reply = b"*100000\r\n".to_vec();
    reply.extend(b"_\r\n".repeat(100_000));
    assert!(value_peak(&reply) <= value_bound(reply.len()));
}

#[test]
fn a_large_command_leaves_no_large_buffers() {
    let mut decoder = Decoder::new();
    for command in [
        crate::common::encode(&vec![b"SET".to_vec(), b"k".to_vec(), vec![b'x'; 3_000_000]]),
        crate::common::encode(&vec![b"k".to_vec(); 200_000]),
    ] {
        for chunk in command.chunks(50_000) {
            let mut feed = decoder.feed(chunk, &Limits::authenticated());
            while feed.next() == Step::Command {}
        }
        assert_eq!(decoder.buffered(), 0);
        assert!(decoder.allocated() <= 3 * 64 * 1024, "keeps {} bytes", decoder.allocated());
    }
}

#[test]
fn copies_of_a_long_message_reuse_one_buffer() {
    let message = vec![b'm'; 300_000];
    let send = |_| {
        let mut reply = Encoder::new(Protocol::Resp2);
        reply.raw(&message);
        pool::recycle(reply.into_inner());
    };
    assert!(peak(|| (0..20).for_each(send)) < 2 * message.len() as u64);
}
