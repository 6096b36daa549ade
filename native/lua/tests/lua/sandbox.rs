//! Scripts cannot escape the sandbox, modify shared state, or exceed their limits.

use std::time::Duration;

use crate::common::{LONG, PingHost, run, run_for};
use ferric_lua::{Allowance, End, Interpreter, Run, Stop};
use ferric_resp::{Encoder, Protocol};

#[test]
fn system_access_and_bytecode_are_unavailable() {
    let interpreter = Interpreter::new("7.0.0");
    for name in [
        "io", "package", "require", "debug", "dofile", "loadfile", "print", "module", "getfenv",
        "setfenv", "newproxy",
    ] {
        let reply = run(&interpreter, &format!("return {name}"));
        assert!(reply.contains("nonexistent global variable"), "{name}: {reply}");
    }
    assert_eq!(run(&interpreter, "return os.execute"), "$-1\r\n");
    // Compiled code is not loaded.
    let compiled = "return loadstring(string.dump(function() return 1 end))";
    assert_eq!(run(&interpreter, compiled), "$-1\r\n");
}

/// Whatever a script tries, the next one finds everything as it was.
#[test]
fn shared_state_cannot_be_changed() {
    let interpreter = Interpreter::new("7.0.0");
    for change in [
        "redis = 1",
        "redis.call = 1",
        "string.rep = 1",
        "_G.x = 1",
        "rawset(_G, 'x', 1)",
        "rawset(redis, 'call', 1)",
        "setmetatable(_G, nil)",
        "setmetatable(redis, {})",
        "getmetatable(_G).__index = {}",
        "getmetatable('').__index = {}",
        "getmetatable('').__index.rep = 1",
        "table.insert(redis, 1)",
        "table.sort(redis)",
        "for _, t in pairs(_G) do if type(t) == 'table' then t.x = 1 end end",
        "local _, real = pairs(redis) real.call = 1 assert(redis.call == 1)",
        "collectgarbage('stop') error()",
        "error(redis)",
    ] {
        run(&interpreter, change);
        let reply = run(
            &interpreter,
            "return {type(redis.call), ('x'):rep(2), #redis, type(rawget(_G, 'x')), type(rawget(redis, 'line'))}",
        );
        assert_eq!(
            reply, "*5\r\n$8\r\nfunction\r\n$2\r\nxx\r\n:0\r\n$3\r\nnil\r\n$3\r\nnil\r\n",
            "{change}"
        );
    }
}

#[test]
fn a_script_that_does_not_end_is_ended() {
    let interpreter = Interpreter::new("7.0.0");
    let short = Allowance { time: Duration::from_millis(1), ..LONG };
    for endless in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do xpcall(function() while true do end end, function(e) return e end) end",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
        "local f f = function() return f() end f()",
        "return string.find(string.rep('a', 60), string.rep('a*', 30) .. 'b')",
        "return #string.gsub(string.rep('a', 3e6), '.', {})",
        "return #string.gsub(string.rep('a', 3e6), '.', string.lower)",
    ] {
        let (end, _) = run_for(&interpreter, endless, short);
        assert!(matches!(end, End::Stopped(Stop::Long)), "{endless}: {end:?}");
    }
}

#[test]
fn memory_is_bounded() {
    let interpreter = Interpreter::new("7.0.0");
    for hungry in [
        "local s = 'x' while true do s = s .. s end",
        "local t = {} while true do t[#t + 1] = {} end",
        "return string.rep('x', 1e9)",
        "return #table.concat({string.rep('x', 3e7), string.rep('y', 3e7)})",
    ] {
        assert!(run(&interpreter, hungry).contains("not enough memory"), "{hungry}");
        assert_eq!(run(&interpreter, "return 1"), ":1\r\n");
    }
}

/// Lua truncates a position to 32 bits, and also accepts numeric strings.
#[test]
fn table_insert_rejects_out_of_range_positions() {
    let interpreter = Interpreter::new("7.0.0");
    for position in ["-2147483648", "'-2147483648'", "2^31", "2^32 - 1", "-2^63", "0/0"] {
        let reply = run(&interpreter, &format!("table.insert({{1, 2}}, {position}, 3)"));
        assert!(reply.contains("position out of bounds"), "{position}: {reply}");
    }
    let reply = run(&interpreter, "table.insert(nil, 2)");
    assert!(reply.contains("bad argument #1 to 'insert' (table expected, got nil)"), "{reply}");
    let moved =
        "local t = {1, 2} table.insert(t, '1', 3) table.insert(t, 9, 4) return {#t, t[1], t[9]}";
    assert_eq!(run(&interpreter, moved), "*3\r\n:3\r\n:3\r\n:4\r\n");
}

#[test]
fn a_function_may_have_many_results() {
    let interpreter = Interpreter::new("7.0.0");
    let script = "local t = {} for i = 1, 7000 do t[i] = i end \
                  local f = function(n) return unpack(t, 1, n) end \
                  for n = 0, 7000, 7 do \
                    assert(select('#', pcall(f, n)) == n + 1) \
                    assert(select('#', xpcall(function() return f(n) end, f)) == n + 1) \
                    assert(select('#', pcall(pcall, pcall, f, n)) == n + 3) \
                    assert(select('#', coroutine.wrap(function() return f(n) end)()) == n) \
                  end \
                  return select('#', pcall(f, 20))";
    assert_eq!(run(&interpreter, script), ":21\r\n");
}

/// A few nested tables can expand to an enormous number of values.
#[test]
#[ignore = "slow"]
fn output_built_from_script_values_is_bounded() {
    let interpreter = Interpreter::new("7.0.0");
    let little = Allowance { memory: 2 << 20, ..LONG };
    let tables = "local t = {1} for i = 1, 12 do t = {t, t, t, t, t, t, t, t} end";
    for script in [
        &format!("{tables} return t"),
        &format!("{tables} return {{map = {{a = t}}}}"),
        &format!("{tables} return #cjson.encode(t)"),
        &format!("{tables} return #cmsgpack.pack(t)"),
        "cjson.encode_sparse_array(false, 0) return #cjson.encode({[2^31 - 1] = 1})",
        "local t, s = {}, string.rep('x', 1e6) for i = 1, 7000 do t[i] = s end \
         return #struct.pack(string.rep('c0', 7000), unpack(t))",
        "return #string.gsub(string.rep('x', 1e5), '.', string.rep('%0', 1e5))",
        "local s = string.rep('x', 1e6) return #string.gsub(s, '.*', string.rep('%0', 1e5))",
    ] {
        let (end, _) = run_for(&interpreter, script, little);
        assert!(
            matches!(&end, End::Failed(failure) if failure.text == b"ERR not enough memory"),
            "{script}: {end:?}"
        );
        let (end, _) =
            run_for(&interpreter, script, Allowance { work: Some(u64::MAX - 1), ..little });
        assert!(matches!(end, End::Stopped(Stop::Long)), "{script}: {end:?}");
    }
}

/// A short run that is out of memory is retried as a long run, even if that happens in a coroutine.
#[test]
fn a_coroutine_without_memory_has_its_script_run_again() {
    let interpreter = Interpreter::new("7.0.0");
    let short = Allowance { memory: 1 << 20, work: Some(10_000), ..LONG };
    let grow =
        "local grow = function() local s = 'x' for i = 1, 22 do s = s .. s end return #s end";
    for call in ["return coroutine.wrap(grow)()", "return {pcall(coroutine.wrap(grow))}"] {
        let (end, _) = run_for(&interpreter, &format!("{grow} {call}"), short);
        assert!(matches!(end, End::Stopped(Stop::Long)), "{call}: {end:?}");
    }
}

#[test]
fn a_stack_without_memory_has_its_script_run_again() {
    let short = Allowance { memory: 64 << 10, work: Some(u64::MAX - 1), ..LONG };
    for script in [
        "return select('#', unpack({}, 1, 7000))",
        "return select('#', string.rep('x', 7000):byte(1, -1))",
        "return select('#', pcall(unpack, {}, 1, 7000))",
        "return select('#', coroutine.resume(coroutine.create(function() unpack({}, 1, 7000) end)))",
    ] {
        let (end, _) = run_for(&Interpreter::new("7.0.0"), script, short);
        assert!(matches!(end, End::Stopped(Stop::Long)), "{script}: {end:?}");
    }
}

#[test]
fn a_long_text_is_not_compiled_in_a_short_run() {
    let interpreter = Interpreter::new("7.0.0");
    let short = Allowance { work: Some(10_000), ..LONG };
    for (count, is_short) in [(0, true), (5_000, false)] {
        let script = format!("return loadstring('{}return 7')()", "x = 1 ".repeat(count));
        let (end, _) = run_for(&interpreter, &script, short);
        assert_eq!(matches!(end, End::Done), is_short, "{count}: {end:?}");
    }
}

/// Erlang gives its schedulers small stacks; dirty ones have 2 MiB.
#[test]
fn recursion_ends_before_the_stack_does() {
    let deep = [
        "local f f = function() return 1 + f() end return f()",
        "local f f = function() return (string.gsub('a', 'a', f)) end return f()",
        "local f f = function() local ok = pcall(f) return ok end return f()",
        "local f f = function() return coroutine.wrap(f)() end return f()",
        "local t = setmetatable({}, {}) getmetatable(t).__index = function(t, k) return t[k] end return t.x",
        "local t = {} for i = 1, 5000 do t = {t} end return t",
        "local t = {} for i = 1, 5000 do t = {t} end return cjson.encode(t)",
        "local t = {} for i = 1, 999 do t = {t} end return #cjson.encode(t)",
        "return cjson.decode(string.rep('[', 1e5))",
        "return cjson.decode(string.rep('[', 999) .. string.rep(']', 999))",
        "return cmsgpack.unpack(string.rep('\\145', 1e5))",
        "return loadstring('return ' .. string.rep('(', 1e5))",
        "return string.find(string.rep('a', 1e5), string.rep('a?', 1e5))",
    ];
    let work = move || {
        let interpreter = Interpreter::new("7.0.0");
        for script in deep {
            run(&interpreter, script);
            assert_eq!(run(&interpreter, "return 1"), ":1\r\n", "{script}");
        }
    };
    let thread = std::thread::Builder::new().stack_size(2 << 20).spawn(work);
    thread.expect("a thread").join().expect("no panic");
}

#[test]
fn a_seed_decides_the_random_numbers() {
    let interpreter = Interpreter::new("7.0.0");
    let script = "return tostring(math.random()) .. math.random(100)";
    assert_eq!(run(&interpreter, script), run(&interpreter, script));
    let seeded = "math.randomseed(3) return math.random(1e6)";
    assert_eq!(run(&interpreter, seeded), run(&interpreter, seeded));
}

#[test]
fn numbers_are_names_in_json_objects() {
    let interpreter = Interpreter::new("7.0.0");
    let reply = run(&interpreter, "return cjson.decode(cjson.encode({one = 'a', [1] = 'b'}))['1']");
    assert_eq!(reply, "$1\r\nb\r\n");
}

/// During loading, a library can only register functions. Afterwards registering is unavailable.
#[test]
fn a_loading_library_can_only_register_functions() {
    let interpreter = Interpreter::new("7.0.0");
    let load = |text: &str, allowance| match interpreter.load_library(text.as_bytes(), allowance) {
        Ok(functions) => functions.into_iter().map(|it| it.name).collect::<Vec<_>>().join(" "),
        Err(text) => String::from_utf8_lossy(&text).into_owned(),
    };
    for name in ["math", "pcall", "KEYS", "redis.call", "redis.setresp", "redis.math"] {
        let reply = load(&format!("return {name}"), &LONG);
        assert!(reply.contains("nonexistent global variable"), "{name}: {reply}");
    }
    for change in ["a = 1", "redis.call = 1", "redis = nil"] {
        assert!(load(change, &LONG).contains("Attempt to modify a readonly table"), "{change}");
    }
    let short = Allowance { time: Duration::from_millis(1), ..LONG };
    let endless = "redis.register_function('f', function() end) while true do end";
    assert_eq!(load(endless, &short), "ERR Error registering functions: ERR FUNCTION LOAD timeout");
    assert!(run(&interpreter, "return redis.register_function").starts_with("$-1"));
    let registers = "local r = redis r.register_function('f', function() r.register_function('g', function() end) end)";
    let functions = interpreter.load_library(registers.as_bytes(), &LONG).expect("it loads");
    let run = Run { keys: &[], arguments: &[], seed: 7, allowance: LONG };
    let mut reply = Encoder::new(Protocol::Resp2);
    let end = interpreter.run(&functions[0].function, &run, &mut PingHost, &mut reply);
    let End::Failed(failure) = end else { panic!("{end:?}") };
    let text = "ERR redis.register_function can only be called on FUNCTION LOAD command";
    assert_eq!(String::from_utf8_lossy(&failure.text), text);
}

/// Functions get their globals back, at whichever point loading times out.
#[test]
fn a_library_that_takes_too_long_leaves_no_trace() {
    let interpreter = Interpreter::new("7.0.0");
    let ping = "redis.register_function('f', function() return redis.call('PING') end)";
    let functions = interpreter.load_library(ping.as_bytes(), &LONG).expect("it registers");
    let run = Run { keys: &[], arguments: &[], seed: 7, allowance: LONG };
    let none = Allowance { time: Duration::ZERO, ..LONG };
    for steps in 0..1_000 {
        let slow =
            format!("for i = 1, {steps} do end string.gsub(string.rep('x', 3000), 'x', 'y')");
        assert!(interpreter.load_library(slow.as_bytes(), &none).is_err());
        let mut reply = Encoder::new(Protocol::Resp2);
        let end = interpreter.run(&functions[0].function, &run, &mut PingHost, &mut reply);
        assert!(matches!(end, End::Done), "{steps}: {end:?}");
    }
}

#[test]
fn what_a_script_does_to_its_keys_is_not_seen_by_the_next() {
    let interpreter = Interpreter::new("7.0.0");
    let run_with = |script: &str, keys: &[&[u8]]| {
        let chunk = interpreter.compile(script.as_bytes(), "@user_script").expect("it compiles");
        let run = Run { keys, arguments: keys, seed: 7, allowance: LONG };
        let mut reply = Encoder::new(Protocol::Resp2);
        assert!(matches!(interpreter.run(&chunk, &run, &mut PingHost, &mut reply), End::Done));
        String::from_utf8_lossy(reply.as_slice()).into_owned()
    };
    let describe = "local all = '' \
        for _, t in ipairs{KEYS, ARGV} do \
          for k, v in pairs(t) do all = all .. k .. v end \
          all = all .. #t .. type(getmetatable(t)) \
        end return all";
    for change in [
        "",
        "KEYS[1] = nil; ARGV[2] = {}",
        "KEYS[3] = 'x'; ARGV.field = 'x'",
        "KEYS[1] = nil; KEYS.a = 1; KEYS.b = 2; ARGV[0] = 'x'",
        "setmetatable(KEYS, {}); table.remove(ARGV)",
    ] {
        run_with(change, &[b"old", b"older"]);
        assert_eq!(run_with(describe, &[b"a", b"b"]), "$16\r\n1a2b2nil1a2b2nil\r\n", "{change}");
        assert_eq!(run_with(describe, &[b"c"]), "$12\r\n1c1nil1c1nil\r\n", "{change}");
    }
}

#[test]
fn an_ignored_reply_still_raises_its_error() {
    let interpreter = Interpreter::new("7.0.0");
    assert!(run(&interpreter, "redis.call('NOPE') return 1").starts_with("ERR nothing here"));
    assert_eq!(run(&interpreter, "redis.pcall('NOPE') redis.call('PING') return 1"), ":1\r\n");
}
