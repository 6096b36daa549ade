//! MODULE. Commands that Redis provides in modules are built in. Clients check for a module by name
//! before using its commands, so the corresponding modules are reported as loaded.

use ferric_commands::families::help;
use ferric_resp::Encoder;

use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[
    ("module|help", print_help),
    ("module|list", list),
    ("module|load", refuse),
    ("module|loadex", refuse),
    ("module|unload", refuse),
];

/// A Redis module whose commands are built in.
pub struct Module {
    /// The name under which the module registers.
    pub name: &'static str,
    /// The version whose commands are implemented, as 10,000 × major + 100 × minor + patch.
    pub version: i64,
}

/// The modules that clients may rely on.
pub const MODULES: [Module; 5] = [
    Module { name: "bf", version: 20_600 },
    Module { name: "ReJSON", version: 20_600 },
    Module { name: "search", version: 21_005 },
    Module { name: "timeseries", version: 11_202 },
    Module { name: "vectorset", version: 1 },
];

const HELP: &[&str] = &["LIST", "    List the built-in modules."];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "MODULE", HELP)
}

fn list(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    put_modules(ctx.reply);
    Ok(())
}

/// Redis's reply to LOAD, LOADEX and UNLOAD when `enable-module-command` forbids them.
fn refuse(_: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    Err(Fault::error(
        "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", you can run it from a \
         local connection, otherwise you need to set this option in the configuration file, and then restart the \
         server.",
    ))
}

/// Writes the module list of MODULE LIST and HELLO.
pub fn put_modules(reply: &mut Encoder) {
    reply.array(MODULES.len());
    for Module { name, version } in MODULES {
        reply.map(4);
        reply.bulk_str("name");
        reply.bulk_str(name);
        reply.bulk_str("ver");
        reply.integer(version);
        reply.bulk_str("path");
        reply.bulk_str("");
        reply.bulk_str("args");
        reply.array(0);
    }
}
