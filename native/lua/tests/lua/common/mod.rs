//! Scripts without a server.

use std::time::Duration;

use ferric_lua::{Allowance, End, Host, Interpreter, Refused, Run};
use ferric_resp::{Encoder, Protocol};

/// Knows one command, PING, and refuses all others.
pub struct PingHost;

impl Host for PingHost {
    fn call(&mut self, args: &[&[u8]], _protocol: Protocol) -> Result<&[u8], Refused> {
        match args {
            [b"PING"] => Ok(b"+PONG\r\n"),
            _ => Err(Refused::Error(b"ERR nothing here".to_vec())),
        }
    }

    fn may_run(&mut self, _args: &[&[u8]]) -> Option<bool> {
        None
    }

    fn log(&mut self, _level: u8, _text: &[u8]) {}
}

pub const LONG: Allowance =
    Allowance { time: Duration::from_secs(20), memory: 32 << 20, work: None };

/// Runs a script. Returns how it ended, and its reply.
pub fn run_for(interpreter: &Interpreter, script: &str, allowance: Allowance) -> (End, String) {
    let chunk = interpreter.compile(script.as_bytes(), "@user_script").expect("it compiles");
    let run = Run { keys: &[], arguments: &[], seed: 7, allowance };
    let mut reply = Encoder::new(Protocol::Resp2);
    let end = interpreter.run(&chunk, &run, &mut PingHost, &mut reply);
    (end, String::from_utf8_lossy(reply.as_slice()).into_owned())
}

/// Runs a script. Returns its reply, or its error followed by the location.
pub fn run(interpreter: &Interpreter, script: &str) -> String {
    match run_for(interpreter, script, LONG) {
        (End::Done, reply) => reply,
        (End::Failed(failure), _) => {
            let text = String::from_utf8_lossy(&failure.text).into_owned();
            failure
                .location
                .map_or(text.clone(), |(source, line)| format!("{text}, on {source}:{line}"))
        }
        (End::Stopped(stop), _) => format!("{stop:?}"),
    }
}
