//! Results and error messages of the script libraries. The expected values are those of
//! redis-server 7.0.

use crate::common::run;
use ferric_lua::Interpreter;

fn check(cases: &[(&str, &str)]) {
    let interpreter = Interpreter::new("7.0.0");
    for (script, expected) in cases {
        assert_eq!(run(&interpreter, script), *expected, "{script}");
    }
}

/// Checks that each Lua expression evaluates to the expected string.
fn check_texts(cases: &[(&str, &str)]) {
    let interpreter = Interpreter::new("7.0.0");
    for (value, expected) in cases {
        let reply = run(&interpreter, &format!("return {value}"));
        assert_eq!(reply, format!("${}\r\n{expected}\r\n", expected.len()), "{value}");
    }
}

#[test]
fn errors_name_the_line_and_the_function_as_the_script_calls_it() {
    let at =
        |line: usize, text: &str| format!("ERR user_script:{line}: {text}, on @user_script:{line}");
    let interpreter = Interpreter::new("7.0.0");
    for (script, line, text) in [
        (
            "local t = {}\nfor i = 1, 9000 do t[i] = i end\nreturn unpack(t)",
            3,
            "too many results to unpack",
        ),
        ("return unpack({}, 1, 2^31 - 1)", 1, "too many results to unpack"),
        (
            "\ntable.insert({}, 'x', 1)",
            2,
            "bad argument #2 to 'insert' (number expected, got string)",
        ),
        ("return table.insert({})", 1, "wrong number of arguments to 'insert'"),
        (
            "return table.sort({3, 2}, 1)",
            1,
            "bad argument #2 to 'sort' (function expected, got number)",
        ),
        (
            "\n\nlocal x = string.rep()",
            3,
            "bad argument #1 to 'rep' (string expected, got no value)",
        ),
        ("return ('x'):rep({})", 1, "bad argument #1 to 'rep' (number expected, got table)"),
        ("return ('x'):gsub('x', '%9')", 1, "invalid capture index"),
        (
            "return string.gsub('x', 'x', function() return {} end)",
            1,
            "invalid replacement value (a table)",
        ),
        ("return string.find('x', '[')", 1, "malformed pattern (missing ']')"),
        ("return coroutine.resume()", 1, "bad argument #1 to 'resume' (coroutine expected)"),
        ("local f = pairs return f()", 1, "bad argument #1 to 'f' (table expected, got no value)"),
        ("return pcall()", 1, "bad argument #1 to 'pcall' (value expected)"),
        (
            "return cjson.encode({[true] = 1})",
            1,
            "Cannot serialise boolean: table key must be a number or string",
        ),
        (
            "return cjson.decode('[1')",
            1,
            "Expected comma or array end but found T_END at character 3",
        ),
        ("return cmsgpack.unpack('\\146\\1')", 1, "Missing bytes in input."),
        ("return struct.pack('i4')", 1, "bad argument #2 to 'pack' (number expected, got nil)"),
        ("return bit.band('x')", 1, "bad argument #1 to 'band' (number expected, got string)"),
        ("return nosuch", 1, "Script attempted to access nonexistent global variable 'nosuch'"),
        ("\nredis.call = 1", 2, "Attempt to modify a readonly table"),
        ("return redis.nosuch()", 1, "attempt to call field 'nosuch' (a nil value)"),
        ("return error('mine')", 1, "mine"),
    ] {
        assert_eq!(run(&interpreter, script), at(line, text), "{script}");
    }
}

#[test]
fn errors_of_commands_and_tables_name_the_line_too() {
    check(&[
        ("\nredis.call('NOSUCH')", "ERR nothing here, on @user_script:2"),
        ("return redis.call('NOSUCH')", "ERR nothing here, on @user_script:1"),
        (
            "return redis.call()",
            "ERR Please specify at least one argument for this redis lib call, on @user_script:1",
        ),
        (
            "return redis.call({})",
            "ERR Lua redis lib command arguments must be strings or integers, on @user_script:1",
        ),
        ("return redis.pcall('NOSUCH')", "ERR nothing here"),
        ("\nerror({err = 'MINE text'})", "MINE text, on @user_script:2"),
        ("local ok, e = pcall(redis.call, 'NOSUCH') return e", "$16\r\nERR nothing here\r\n"),
        (
            "local f = function() error('x') end\nlocal ok, e = pcall(f) return e",
            "$16\r\nuser_script:1: x\r\n",
        ),
        (
            "local ok, e = pcall(string.rep) return e",
            "$54\r\nbad argument #1 to '?' (string expected, got no value)\r\n",
        ),
        ("return redis.call('PING')", "+PONG\r\n"),
    ]);
}

#[test]
fn json_is_written_as_redis_does() {
    check_texts(&[
        ("cjson.encode({[2147483647 + 1] = 'x'})", r#"{"2147483648":"x"}"#),
        ("cjson.encode({[1766300000000] = 'x'})", r#"{"1766300000000":"x"}"#),
        ("cjson.encode({[2^53 + 2] = 1})", r#"{"9.007199254741e+15":1}"#),
        ("cjson.encode({1, 2, nil, 4})", "[1,2,null,4]"),
        ("cjson.encode({[0] = 1})", r#"{"0":1}"#),
        ("cjson.encode({[-1] = 1})", r#"{"-1":1}"#),
        ("cjson.encode({[1.5] = 1})", r#"{"1.5":1}"#),
        ("cjson.encode({})", "{}"),
        ("cjson.encode({0.1, 1e15, -0, 1/3})", "[0.1,1e+15,-0,0.33333333333333]"),
        ("cjson.encode('/\\n\\1\\127\"')", r#""\/\n\u0001\u007f\"""#),
        ("cjson.encode(cjson.decode('[null,true,{\"a\":[]}]'))", r#"[null,true,{"a":{}}]"#),
    ]);
    check(&[
        (
            "return cjson.encode({[100] = 1})",
            "ERR user_script:1: Cannot serialise table: excessively sparse array, on @user_script:1",
        ),
        (
            "return cjson.encode({1/0})",
            "ERR user_script:1: Cannot serialise number: must not be NaN or Inf, on @user_script:1",
        ),
    ]);
}

#[test]
fn values_are_packed_as_redis_does() {
    let hex = |value: &str| {
        format!("(({value}):gsub('.', function(c) return string.format('%02x', c:byte()) end))")
    };
    let cases = [
        ("cmsgpack.pack({[2^31] = 1})", "81ce8000000001"),
        ("cmsgpack.pack({1, 2})", "920102"),
        ("cmsgpack.pack({[1] = 1, [3] = 1})", "8201010301"),
        (
            "cmsgpack.pack(2^53, -33, 1.5, 0.1)",
            "cf0020000000000000d0dfca3fc00000cb3fb999999999999a",
        ),
        ("struct.pack('>I2i4', 258, -2)", "0102fffffffe"),
        ("struct.pack('<I8', 2^64)", "0000000000000000"),
    ];
    let cases = cases.map(|(value, expected)| (hex(value), expected));
    check_texts(&cases.each_ref().map(|(value, expected)| (value.as_str(), *expected)));
    check(&[
        ("return cmsgpack.unpack_one(cmsgpack.pack(7, 8))", ":1\r\n"),
        ("return {struct.unpack('i9', string.rep('\\200', 9))}", "*2\r\n:-56\r\n:10\r\n"),
        ("return struct.size('i4nl')", ":12\r\n"),
        ("return {bit.tohex(255, 4), bit.arshift(-8, 1)}", "*2\r\n$4\r\n00ff\r\n:-4\r\n"),
    ]);
}

#[test]
fn gsub_takes_replacements_from_functions_and_tables() {
    check_texts(&[
        ("(('hello world'):gsub('o', function(c) return c:upper() end))", "hellO wOrld"),
        ("(('abc'):gsub('%w', {a = 1, b = false}))", "1bc"),
        ("(('abc'):gsub('', '-'))", "-a-b-c-"),
        ("(('abc'):gsub('(a)(b)', function(a, b) return b .. a end))", "bac"),
        ("(('aaa'):gsub('a', function() return string.rep('x', 100) end, 1)):sub(-4)", "xxaa"),
        (
            "(('a b'):gsub('%a', function(c) return (c:gsub('.', function() return '<' .. c .. '>' end)) end))",
            "<a> <b>",
        ),
        (
            "(('ab'):gsub('.', function(c) pcall(string.gsub, 'x', '.', error) return c .. c end))",
            "aabb",
        ),
    ]);
    let words = "local r = {} for k, v in ('a=1, b=2'):gmatch('(%w+)=(%w+)') do r[#r + 1] = k .. v end return r";
    check(&[(words, "*2\r\n$2\r\na1\r\n$2\r\nb2\r\n")]);
}
