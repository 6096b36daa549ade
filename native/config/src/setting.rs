//! One row of the table.

use crate::value::Kind;

/// The prefix of every variable.
pub const PREFIX: &str = "FERRICSTORE_";

/// What CONFIG SET does with a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Changes it. CONFIG REWRITE saves the change, but adds no secret in plain text to a file.
    Mutable,
    /// Changes it once the listeners have accepted the value. The change is not saved.
    Listener,
    /// Validates the value and shows it in CONFIG GET until the next start. It has no effect.
    Ignored,
    /// Accepts only its current value: Redis can change it, FerricStore cannot.
    Fixed,
    /// Refuses it, as Redis does.
    Immutable,
}

/// A setting.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The name as a flag and in a configuration file.
    pub name: &'static str,
    /// The syntax and bounds of its value.
    pub kind: Kind,
    /// The default, written as a user would write it; empty if there is none.
    pub default: &'static str,
    /// What it does, in Markdown. `start --help` shows the first sentence.
    pub description: &'static str,
    /// Whether the value must stay out of messages. A secret can also be read from a file.
    pub is_secret: bool,
    /// What CONFIG SET does with it, if it has a [`Setting::parameter`].
    pub access: Access,
    /// Its name in CONFIG, which is also valid as a flag and in a configuration file.
    pub parameter: Option<&'static str>,
    /// An older name of the parameter.
    pub alias: Option<&'static str>,
    /// The kind under the parameter's name, whose bounds are Redis's.
    pub parameter_kind: Kind,
    has_variable: bool,
    is_per_node: bool,
}

impl Setting {
    /// A setting with a variable, a flag and a directive, which CONFIG does not show.
    pub(crate) const fn new(
        name: &'static str,
        kind: Kind,
        default: &'static str,
        description: &'static str,
    ) -> Setting {
        Setting {
            name,
            kind,
            default,
            description,
            is_secret: false,
            access: Access::Immutable,
            parameter: None,
            alias: None,
            parameter_kind: kind,
            has_variable: true,
            is_per_node: false,
        }
    }

    /// Makes it a parameter of CONFIG under this name.
    pub(crate) const fn config(self, parameter: &'static str, access: Access) -> Setting {
        Setting { parameter: Some(parameter), access, ..self }
    }

    pub(crate) const fn alias(self, alias: &'static str) -> Setting {
        Setting { alias: Some(alias), ..self }
    }

    /// Gives the parameter wider bounds than the variable, because Redis accepts more.
    pub(crate) const fn redis_accepts(self, parameter_kind: Kind) -> Setting {
        Setting { parameter_kind, ..self }
    }

    pub(crate) const fn secret(self) -> Setting {
        Setting { is_secret: true, ..self }
    }

    /// Keeps a mutable parameter from being replicated, because it depends on the machine.
    pub(crate) const fn per_node(self) -> Setting {
        Setting { is_per_node: true, ..self }
    }

    pub(crate) const fn without_variable(self) -> Setting {
        Setting { has_variable: false, ..self }
    }

    /// The name of its variable, if it has one.
    pub fn variable(&self) -> Option<String> {
        self.has_variable.then(|| variable_for(self.name))
    }

    /// The variable that names a file containing the secret.
    pub fn file_variable(&self) -> Option<String> {
        self.variable().filter(|_| self.is_secret).map(|variable| variable + "_FILE")
    }

    /// Its variable and its file variable, if it has them.
    pub fn variables(&self) -> impl Iterator<Item = String> + use<> {
        self.variable().into_iter().chain(self.file_variable())
    }

    /// The names under which CONFIG knows it.
    pub fn parameter_names(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.parameter.into_iter().chain(self.alias)
    }

    /// Whether CONFIG SET can change it while the server runs.
    pub fn is_changeable(&self) -> bool {
        matches!(self.access, Access::Mutable | Access::Listener)
    }

    /// Whether a cluster replicates it. Every other setting belongs to one node.
    pub fn is_cluster_wide(&self) -> bool {
        self.access == Access::Mutable && !self.is_per_node
    }

    /// The message for a wrong value. `source` is the variable, flag or line that supplied it.
    pub fn invalid(&self, source: &str, value: &str, expected: &str) -> String {
        match value {
            "" => format!("{source} is not set, but it must be {expected}"),
            _ if self.is_secret || has_credentials(value) => format!(
                "{source} is set to a value that is not shown here, but it must be {expected}"
            ),
            _ => format!("{source} is {value:?}, but it must be {expected}"),
        }
    }
}

/// Whether a text must stay out of messages wherever it was given: a URL with a login or a query,
/// or a private key in place of its path.
#[must_use]
pub fn has_credentials(text: &str) -> bool {
    let is_login =
        text.rsplit_once('@').is_some_and(|(login, _)| login.contains(':') && !login.contains('@'));
    let url = text.split_once("://");
    is_login
        || url.is_some_and(|(_, rest)| rest.contains(['@', '?']))
        || text.contains("PRIVATE KEY")
}

/// The variable that corresponds to a name: `data-dir` is `FERRICSTORE_DATA_DIR`.
pub(crate) fn variable_for(name: &str) -> String {
    format!("{PREFIX}{}", name.replace('-', "_").to_ascii_uppercase())
}
