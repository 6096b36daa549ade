//! Arbitrary scripts, and arbitrary bytes passed to their libraries: a script must end within its
//! allowance.
#![no_main]

use std::time::Duration;

use ferric_lua::{Allowance, Host, Interpreter, Refused, Run};
use ferric_resp::{Encoder, Protocol};
use libfuzzer_sys::fuzz_target;

/// The first byte selects one of these scripts and the rest is its argument. If the byte is out of
/// range, the rest is the script itself.
const USES: [&str; 7] = [
    "return cjson.decode(ARGV[1])",
    "return cjson.encode(cjson.decode(ARGV[1]))",
    "return cmsgpack.unpack(ARGV[1])",
    "return {cmsgpack.unpack_limit(ARGV[1], 3)}",
    "return {struct.unpack(ARGV[1], ARGV[1])}",
    "return {string.find(ARGV[1], ARGV[1]), string.gsub('aXbb c-1', ARGV[1], ARGV[1])}",
    "return {loadstring(ARGV[1])}",
];

/// Replies to every command with the command's name.
struct Echo(Vec<u8>);

impl Host for Echo {
    fn call(&mut self, words: &[&[u8]], _protocol: Protocol) -> Result<&[u8], Refused> {
        let mut reply = Encoder::new(Protocol::Resp2);
        reply.bulk(words[0]);
        self.0 = reply.into_inner();
        Ok(&self.0)
    }

    fn may_run(&mut self, _words: &[&[u8]]) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _level: u8, _text: &[u8]) {}
}

thread_local! {
    /// Shared by all runs, as in the server: no run may leave state that harms the next.
    static INTERPRETER: Interpreter = Interpreter::new("7.0.0");
}

fuzz_target!(|data: &[u8]| INTERPRETER.with(|interpreter| run(interpreter, data)));

fn run(interpreter: &Interpreter, data: &[u8]) {
    let Some((&first, rest)) = data.split_first() else { return };
    let source = USES.get(usize::from(first)).map_or(rest, |script| script.as_bytes());
    let Ok(script) = interpreter.compile(source, "@user_script") else { return };
    let allowance =
        Allowance { time: Duration::from_millis(50), memory: 16 << 20, work: Some(100_000) };
    let run = Run { keys: &[], arguments: &[rest], seed: 1, allowance };
    let mut reply = Encoder::new(Protocol::Resp2);
    interpreter.run(&script, &run, &mut Echo(Vec::new()), &mut reply);
}
