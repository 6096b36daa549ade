//! LOLWUT: generative art and the version.
//!
//! Rust creeps down a wall from a few random spots: a cell rusts if exactly one of its neighbours
//! in the row above has (Wolfram's rule 90). The picture differs on each call.

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_values::pattern::is_option;

use crate::base::options::REDIS_VERSION;
use crate::node::context::{Args, Context, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[("lolwut", lolwut)];

/// Default and maximum size of the picture.
const COLUMNS: (usize, usize) = (66, 160);
const ROWS: (usize, usize) = (16, 64);

/// `LOLWUT [VERSION number] [columns [rows]]`
fn lolwut(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let sizes = match &args[1..] {
        [option, version, sizes @ ..] if is_option(option, "version") => {
            parse_i64_or_fault(version)?;
            sizes
        }
        sizes => sizes,
    };
    let size = |at: usize, (default, max): (usize, usize)| match sizes.get(at) {
        None => Ok(default),
        Some(arg) => parse_i64_or_fault(arg).map(|size| size.clamp(1, max as i64) as usize),
    };
    let mut text = wall(size(0, COLUMNS)?, size(1, ROWS)?, ctx.seed);
    text.push_str(&format!(
        "\nFerricStore {}, Redis ver. {REDIS_VERSION}\n",
        ctx.caller.server.version()
    ));
    ctx.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

fn wall(columns: usize, rows: usize, seed: u64) -> String {
    let mut row = vec![false; columns];
    for spot in 0..1 + seed % 3 {
        row[(seed >> (8 + 16 * spot)) as usize % columns] = true;
    }
    let mut text = String::new();
    for _ in 0..rows {
        text.extend(row.iter().map(|&rusty| if rusty { '▓' } else { '░' }));
        text.push('\n');
        let next = |at: usize| row[(at + columns - 1) % columns] != row[(at + 1) % columns];
        row = (0..columns).map(next).collect();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rust_spreads_from_a_spot() {
        assert_eq!(wall(7, 3, 3 << 8), "░░░▓░░░\n░░▓░▓░░\n░▓░░░▓░\n");
    }
}
