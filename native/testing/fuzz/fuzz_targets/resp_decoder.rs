//! The request decoder: no panic, memory proportional to the input, and the same commands and error
//! however the input is split, and whether or not it is decoded in windows.

#![no_main]

use ferric_resp::{Decoder, Limits, ProtocolError, Step, Window};
use libfuzzer_sys::fuzz_target;

type Decoded = (Vec<Vec<Vec<u8>>>, Option<ProtocolError>);

/// Decodes `stream` in chunks. With `hesitant`, every command is unread once and the caller stops
/// after each. Otherwise the commands that fit into a window are taken from there.
fn decode(stream: &[u8], chunk_len: usize, limits: &Limits, hesitant: bool) -> Decoded {
    let mut decoder = Decoder::new();
    let mut commands = Vec::new();
    for mut bytes in stream.chunks(chunk_len) {
        let mut again = true;
        while again {
            let mut feed = decoder.feed(std::mem::take(&mut bytes), limits);
            again = false;
            let mut window = Window::default();
            loop {
                feed.peek(&mut window);
                if !hesitant && !window.is_empty() {
                    let owned = |at| window.args(at).iter().map(|arg| arg.to_vec()).collect();
                    commands.extend((0..window.len()).map(owned));
                    feed.skip(window.bytes(window.len()));
                    continue;
                }
                match feed.next() {
                    Step::Incomplete { .. } => break,
                    Step::Error(error) => return (commands, Some(error)),
                    Step::Command => {}
                }
                if hesitant {
                    feed.unread();
                    assert_eq!(feed.next(), Step::Command);
                }
                commands.push(feed.args().iter().map(<[u8]>::to_vec).collect());
                if hesitant {
                    again = true;
                    break;
                }
            }
        }
        assert!(decoder.allocated() <= 1024 + 6 * stream.len());
    }
    (commands, None)
}

fuzz_target!(|data: &[u8]| {
    let [chunk_len, kind, stream @ ..] = data else { return };
    let limits = match kind % 3 {
        0 => Limits::authenticated(),
        1 => Limits::unauthenticated(),
        _ => Limits {
            max_bulk: 50,
            max_args: 5,
            max_inline: 20,
            max_query: 100,
            ..Limits::default()
        },
    };
    let whole = decode(stream, stream.len().max(1), &limits, false);
    let chunk_len = usize::from(*chunk_len).max(1);
    assert_eq!(decode(stream, chunk_len, &limits, false), whole);
    assert_eq!(decode(stream, chunk_len, &limits, true), whole);
});
