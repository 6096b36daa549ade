//! The table of all settings.

mod constants;
mod local;
mod rows;

use std::sync::LazyLock;

pub use constants::CONSTANTS;
pub use local::may_differ;
pub use rows::SECTIONS;

use crate::setting::Setting;

/// The settings under one heading of the reference page.
pub struct Section {
    /// The heading.
    pub title: &'static str,
    /// The rows.
    pub settings: &'static [Setting],
}

/// All settings that a user can choose.
pub fn settings() -> impl Iterator<Item = &'static Setting> {
    SECTIONS.iter().flat_map(|section| section.settings)
}

/// The setting with this name.
///
/// # Panics
/// If there is none. Names come from the source code, never from a user.
#[track_caller]
pub fn get(name: &str) -> &'static Setting {
    match settings().find(|setting| setting.name == name) {
        Some(setting) => setting,
        None => panic!("the table has no setting {name:?}"),
    }
}

/// The setting that a variable belongs to.
pub fn named_by(variable: &str) -> Option<&'static Setting> {
    settings().find(|setting| setting.variables().any(|known| known == variable))
}

/// Every name that CONFIG knows, with its setting.
pub fn parameters() -> impl Iterator<Item = (&'static str, &'static Setting)> {
    let all = settings().chain(CONSTANTS);
    all.flat_map(|setting| setting.parameter_names().map(move |name| (name, setting)))
}

/// The parameter of CONFIG with this name, in any case.
pub fn parameter(name: &[u8]) -> Option<(&'static str, &'static Setting)> {
    static BY_LENGTH: LazyLock<Vec<(&str, &Setting)>> = LazyLock::new(|| {
        let mut all: Vec<_> = parameters().collect();
        all.sort_by_key(|(known, _)| known.len());
        all
    });
    let first = BY_LENGTH.partition_point(|(known, _)| known.len() < name.len());
    let alike = BY_LENGTH[first..].iter().take_while(|(known, _)| known.len() == name.len());
    alike.copied().find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
}
