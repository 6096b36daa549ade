//! Runs one kind of request repeatedly, without a socket, so that its instructions can be counted:
//! `valgrind --tool=callgrind --toggle-collect='requests::counted*'
//! target/release/examples/requests eval 2000`. Unlike a timing, the count does not depend on the
//! machine's load.
//!
//! `--print` writes the requests to standard output instead, so that another server can be counted
//! with them. A quoted command may replace the kind; each `#` in it is one of 20,000 numbers:
//! `'HSET hash field:# value'`. The command first runs often enough to populate those elements.

use std::io::{self, Write};

use ferric_bench::CommandFixture;
use ferric_lua::Digest;

/// Number of requests that run before counting starts.
const WARM_UP: usize = 200;

/// Number of distinct fields, members or keys for a command with `#`.
const ELEMENTS: usize = 20_000;
/// Commands in a request that fills a store.
const PIPELINE: usize = 100;

/// One kind of request: its name, and the commands that it consists of. EVALSHA has the script's
/// text here.
const KINDS: &[(&str, &[&[&str]])] = &[
    ("get", &[&["GET", "key:1"]]),
    ("set", &[&["SET", "key:1", "0123456789abcdef"]]),
    ("eval", &[&["EVAL", SET_AND_GET, "1", "key:1", "0123456789abcdef"]]),
    ("empty", &[&["EVAL", "return 1", "0"]]),
    ("incrs", &[&["EVALSHA", INCRS, "1", "counter"]]),
    (
        "job",
        &[&[
            "EVALSHA",
            JOB,
            "5",
            "q:id",
            "q:wait",
            "q:marker",
            "q:events",
            "q:meta",
            JOB_ARGUMENTS,
            DATA,
        ]],
    ),
    ("texts", &[&["EVALSHA", TEXTS, "0", DATA]]),
    (
        "multi",
        &[
            &["MULTI"],
            &["SET", "key:1", "0123456789abcdef"],
            &["SET", "key:2", "0123456789abcdef"],
            &["SET", "key:3", "0123456789abcdef"],
            &["SET", "key:4", "0123456789abcdef"],
            &["SET", "key:5", "0123456789abcdef"],
            &["SET", "key:6", "0123456789abcdef"],
            &["SET", "key:7", "0123456789abcdef"],
            &["SET", "key:8", "0123456789abcdef"],
            &["SET", "key:9", "0123456789abcdef"],
            &["SET", "key:10", "0123456789abcdef"],
            &["EXEC"],
        ],
    ),
];

const SET_AND_GET: &str = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])";

const INCRS: &str = "for _ = 1, 20 do redis.call('INCR', KEYS[1]) end return 1";

/// Adds a job as a job queue does: unpacks the arguments, stores the fields in a hash, pushes the
/// job number to a list and adds an event to a capped stream.
const JOB: &str = r#"
local call = redis.call
local arguments = cmsgpack.unpack(ARGV[1])
local function is_paused(meta)
  local attributes = call('HMGET', meta, 'paused', 'concurrency')
  return attributes[1] ~= false
end
local id = call('INCR', KEYS[1]) % 1000
local key = arguments[1] .. id
local options = cjson.encode(arguments[4])
call('DEL', key)
call('HMSET', key, 'name', arguments[2], 'data', ARGV[2], 'opts', options, 'timestamp', arguments[3], 'delay', 0, 'priority', 0)
call('XADD', KEYS[4], 'MAXLEN', '~', 100, '*', 'event', 'added', 'jobId', id, 'name', arguments[2])
if not is_paused(KEYS[5]) then
  call('LPUSH', KEYS[2], id)
  call('ZADD', KEYS[3], 0, '0')
end
call('XADD', KEYS[4], 'MAXLEN', '~', 100, '*', 'event', 'waiting', 'jobId', id)
call('RPOP', KEYS[2])
return id .. ''
"#;

/// `{"q:job:", "mail", 1700000000000, {attempts = 3, priority = 7}}` as MessagePack, with bytes
/// escaped for [`bytes_of`].
const JOB_ARGUMENTS: &str = "<94><a7>q:job:<a4>mail<cf><00><00><01><8b><cf><e5><68><00><82><a8>attempts<03><a8>priority<07>";

/// A job's payload.
const DATA: &str =
    r#"{"to":"somebody@example.com","subject":"Hello","lines":[1,2,3,4],"urgent":false}"#;

/// Exercises the string and serialization libraries available to scripts.
const TEXTS: &str = r#"
local data = cjson.decode(ARGV[1])
local words = {}
for word in string.gmatch(ARGV[1], '%a+') do words[#words + 1] = word end
local text = string.gsub(table.concat(words, ' '), 'o', '0')
return #cjson.encode(data) + #cmsgpack.pack(data) + #text + (string.find(text, 'urgent', 1, true) or 0)
"#;

/// Unescapes an argument: `<9f>` is the byte 0x9f.
fn bytes_of(arg: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = arg.as_bytes();
    while let Some((&byte, others)) = rest.split_first() {
        let number = (byte == b'<' && others.get(2) == Some(&b'>'))
            .then(|| u8::from_str_radix(str::from_utf8(&others[..2]).ok()?, 16).ok())
            .flatten();
        bytes.push(number.unwrap_or(byte));
        rest = if number.is_some() { &others[3..] } else { others };
    }
    bytes
}

/// Encodes the commands as RESP. `first` means that the server has not cached their scripts yet.
fn request(commands: &[&[&str]], first: bool) -> Vec<u8> {
    let mut request = Vec::new();
    for args in commands {
        let mut args: Vec<Vec<u8>> = args.iter().map(|arg| bytes_of(arg)).collect();
        if args[0] == b"EVALSHA" && first {
            args[0] = b"EVAL".to_vec();
        } else if args[0] == b"EVALSHA" {
            args[1] = Digest::of(&args[1]).to_string().into_bytes();
        }
        request.extend_from_slice(format!("*{}\r\n", args.len()).as_bytes());
        for arg in args {
            request.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
            request.extend_from_slice(&arg);
            request.extend_from_slice(b"\r\n");
        }
    }
    request
}

/// Not inlined, so that counting can begin here.
#[inline(never)]
fn counted<'r>(bed: &mut CommandFixture, requests: impl Iterator<Item = &'r [u8]>) {
    for request in requests {
        bed.execute(request);
    }
}

/// Counts a command with `#`, after a warm-up that populates its elements.
fn count_numbered(command: &str, count: usize) {
    let mut bed = CommandFixture::new("ferric-bench-requests", ELEMENTS);
    for request in bed.pipelines(command, 3 * ELEMENTS / PIPELINE, PIPELINE) {
        bed.execute(&request);
    }
    let requests = bed.pipelines(command, count, 1);
    counted(&mut bed, requests.iter().map(Vec::as_slice));
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let kind = arguments.first().and_then(|name| KINDS.iter().find(|kind| kind.0 == name));
    let count = arguments.get(1).and_then(|count| count.parse::<usize>().ok());
    if let (Some(command), None, Some(count)) = (arguments.first(), kind, count)
        && command.contains(' ')
    {
        count_numbered(command, count);
        return Ok(());
    }
    let (Some((_, commands)), Some(count)) = (kind, count) else {
        let names: Vec<&str> = KINDS.iter().map(|kind| kind.0).collect();
        let names = names.join(", ");
        return Err(io::Error::other(format!("give one of {names}, or a command, and a count")));
    };
    let (first, request) = (request(commands, true), request(commands, false));
    if arguments.get(2).is_some_and(|flag| flag == "--print") {
        let mut out = io::stdout().lock();
        out.write_all(&first)?;
        return (0..count).try_for_each(|_| out.write_all(&request));
    }
    let mut bed = CommandFixture::new("ferric-bench-requests", 1);
    bed.execute(&first);
    for _ in 0..WARM_UP {
        bed.execute(&request);
    }
    counted(&mut bed, std::iter::repeat_n(request.as_slice(), count));
    Ok(())
}
