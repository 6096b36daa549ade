//! The settings for the connection to the store's source.

use super::Config;

#[derive(Default)]
pub(super) struct SourceSettings {
    /// `masteruser` and `masterauth`.
    pub login: [Vec<u8>; 2],
    pub certificate_file: Vec<u8>,
    pub key_file: Vec<u8>,
}

impl Config {
    /// `masteruser` and `masterauth`, which CONFIG GET does not show.
    pub fn source_login(&self) -> [Vec<u8>; 2] {
        self.source.read().login.clone()
    }

    /// Those of the two that differ from their startup values, which a restart would lose.
    pub fn changed_source_login(&self) -> [Option<Vec<u8>>; 2] {
        let [user, password] = self.source_login();
        [("masteruser", user), ("masterauth", password)]
            .map(|(name, value)| Some(value).filter(|it| it != self.given(name, "").as_bytes()))
    }

    /// A parameter's value as CONFIG GET shows it.
    pub fn text(&self, parameter: &str) -> String {
        let found = self.get(|name| name == parameter.as_bytes()).pop();
        found.map(|(_, value)| String::from_utf8_lossy(&value).into()).unwrap_or_default()
    }
}
