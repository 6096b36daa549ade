//! Predicts which commands a server refuses whatever its data, for `import --check`.

use std::sync::Arc;

use ferric_commands::Args;
use ferric_commands::families::dump::check_payload;
use ferric_search::Definition;

use crate::execution::executor::find;
use crate::state::refusal;
use crate::state::scripts::Scripts;

/// Checks commands without a store.
pub struct DryRun {
    scripts: Scripts,
}

impl Default for DryRun {
    fn default() -> DryRun {
        DryRun { scripts: Scripts::new(true, &Arc::default()) }
    }
}

impl DryRun {
    /// Checks a command's name and arity, and the code, index definition or value that it carries.
    ///
    /// # Errors
    /// The error line, without its `-`.
    pub fn check(&self, args: Args<'_>) -> Result<(), Vec<u8>> {
        let entry = find(args).map_err(|refusal| refusal.text)?;
        if !entry.accepts(args.len()) {
            return Err(refusal::arity(entry).text);
        }
        let last = args[args.len() - 1];
        match entry.full_name.as_str() {
            "function|load" => self.scripts.load_library(last, |_| true).map(drop),
            "script|load" => self.scripts.learn(last, false).map(drop),
            "eval" => self.scripts.learn(args[1], false).map(drop),
            "ft.create" | "ft._createifnx" => {
                Definition::parse(&args[2..]).map(drop).map_err(|error| error.to_string().into())
            }
            "restore" => Ok(check_payload(args[3])?),
            _ => Ok(()),
        }
    }
}
