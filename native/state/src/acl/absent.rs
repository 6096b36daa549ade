//! Commands and categories of Redis, Valkey and their modules that FerricStore does not have.
//!
//! A rule may deny these. Any other unknown name is refused, because `-flushal` would otherwise
//! leave FLUSHALL allowed.

const NAMES: &str = "\
    @array @graph arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems \
    arlen armget armset arnext arop arring arscan arseek arset bf.load client|import-source \
    clusterscan cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations \
    cluster|migrateslots cluster|migration cluster|syncslots ft._debug ft._dropifx ft.add \
    ft.debug ft.drop ft.synadd host: post sflush stralgo tfcall tfcallasync tfunction trimslots";

/// Modules of which no command exists here.
const PREFIXES: &str = "_ft. ai. graph. redisgears_2. rg. search. timeseries.";

/// Whether a command, `command|subcommand` or `@category` is one of them.
pub(super) fn is_absent(name: &[u8]) -> bool {
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    let command = name.split('|').next().unwrap_or_default();
    NAMES.split(' ').any(|known| known == name || known == command)
        || PREFIXES.split(' ').any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::CATEGORIES;

    /// A rule that denies it would be dropped.
    #[test]
    fn nothing_that_exists_is_listed() {
        let commands = ferric_commands::table::entries().iter().map(|it| it.full_name.clone());
        let names = commands.chain(CATEGORIES.iter().map(|name| format!("@{name}")));
        let listed: Vec<String> = names.filter(|name| is_absent(name.as_bytes())).collect();
        assert!(listed.is_empty(), "{listed:?}");
    }
}
