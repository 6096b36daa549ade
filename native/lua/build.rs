//! Compiles Lua 5.1 from the crate `lua-src`, with the string hash of `src/intern.h`.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=src/intern.h");
    println!("cargo::rerun-if-env-changed=CFLAGS");
    // `lua-src` takes flags only from the environment, where they are split at spaces. The compiler
    // runs in this crate's folder, so the path is relative and has none.
    let mut flags = env::var_os("CFLAGS").unwrap_or_default();
    flags.push(" -Isrc -DLUA_USER_H=<intern.h>");
    // SAFETY: this program has no other thread.
    unsafe { env::set_var("CFLAGS", flags) };

    let mut build = lua_src::Build::new();
    // Lua can check the use of its C interface, but its own `pcall` does not pass: with some twenty
    // results it writes behind the part of the stack that is its own, though never behind the
    // stack. A script could end the process so.
    build.debug(false);
    // Tests spend much time in Lua, and it compiles quickly.
    if env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        build.opt_level("1");
    }
    build.build(lua_src::Lua51).print_cargo_metadata();
}
