//! Checks the `:parameters` of an embedded store, and gives them the names that CONFIG uses.

use ferric_config::{Access, Setting, table};

/// Settings that a store takes as options, with the name of the option.
const STORE_OPTIONS: &[(&str, &str)] = &[
    ("acl-file", "acl_file"),
    ("audit", "audit"),
    ("azure", "azure"),
    ("cloud-tier", "cloud_tier"),
    ("cluster-nodes", "cluster"),
    ("compression", "compression"),
    ("data-dir", "data_dir"),
    ("databases", "databases"),
    ("disabled-commands", "disabled_commands"),
    ("durability", "durability"),
    ("gcs", "gcs"),
    ("io", "io"),
    ("max-memory", "max_memory"),
    ("merge-rate", "merge_rate"),
    ("port", "port"),
    ("s3", "s3"),
    ("scripting", "scripting"),
    ("scrub-interval", "scrub_interval"),
    ("shard-count", "shards"),
    ("unix-socket", "unix_socket"),
];

/// Settings that CONFIG GET shows, but that only the standalone server applies.
const ONLY_REPORTED: &[&str] = &["bind", "log-level", "unix-socket-group", "unix-socket-perm"];

type Parameter = (String, String);

/// Returns the parameters, and the names of those that have no effect. No error shows a secret.
#[rustler::nif(schedule = "DirtyCpu")]
fn resolve_parameters(given: Vec<Parameter>) -> Result<(Vec<Parameter>, Vec<String>), String> {
    let (mut parameters, mut ineffective) = (Vec::new(), Vec::new());
    for (spelling, value) in given {
        let name = canonical(&spelling);
        if name == "user" {
            parameters.push((name, value));
            continue;
        }
        let setting = find(&name).ok_or_else(|| unknown(&spelling))?;
        let is_reported =
            setting.access == Access::Listener || ONLY_REPORTED.contains(&setting.name);
        let is_constant = table::CONSTANTS.iter().any(|it| it.name == setting.name);
        let option = STORE_OPTIONS.iter().find(|(it, _)| is_part_of(setting.name, it));
        match (setting.parameter, option) {
            (Some(_), _) if is_constant => {
                if !setting.default.eq_ignore_ascii_case(&value) {
                    ineffective.push(spelling);
                }
            }
            (Some(parameter), _) if is_reported => {
                parameters.push((parameter.to_owned(), value));
                ineffective.push(spelling);
            }
            (_, Some((_, option))) => {
                return Err(format!("{spelling} is set by the store's option :{option}"));
            }
            (Some(parameter), None) => {
                let value = normalize(setting, &value)
                    .map_err(|expected| setting.invalid(&spelling, &value, &expected))?;
                parameters.push((parameter.to_owned(), value));
            }
            (None, None) if matches!(setting.name, "threads" | "watchdog-timeout") => {
                let key = setting.name.replace('-', "_");
                return Err(format!("{spelling} is set by `config :ferricstore, {key}: N`"));
            }
            (None, None) => {
                return Err(format!(
                    "{spelling} is a setting of the standalone server. Use the options of \
                     FerricStore, FerricStore.Server, FerricStore.HTTP or FerricStore.REST"
                ));
            }
        }
    }
    Ok((parameters, ineffective))
}

/// The name behind a directive, a flag or a variable.
fn canonical(spelling: &str) -> String {
    let name = spelling.to_ascii_lowercase().replace('_', "-");
    let bare = name.strip_prefix("--").or_else(|| name.strip_prefix("ferricstore-"));
    bare.unwrap_or(&name).to_owned()
}

fn find(name: &str) -> Option<&'static Setting> {
    let parameter = table::parameter(name.as_bytes()).map(|(_, setting)| setting);
    parameter.or_else(|| table::settings().find(|setting| setting.name == name))
}

/// Whether a setting is `group`, or one like `s3-region` for `s3`.
fn is_part_of(name: &str, group: &str) -> bool {
    name.strip_prefix(group).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}

fn normalize(setting: &Setting, value: &str) -> Result<String, String> {
    if setting.access == Access::Mutable {
        return setting.parameter_kind.normalize(value);
    }
    // The code that reads these treats a value that it cannot parse as unset.
    if !value.is_empty() {
        setting.kind.parse(value)?;
    }
    Ok(value.to_owned())
}

/// Shows only the first word: a whole directive, with its password, may stand in place of a name.
fn unknown(spelling: &str) -> String {
    let name = spelling.split([' ', '\t', '=', ':']).next().unwrap_or_default();
    if name.len() < spelling.len() {
        format!("the name that begins with {name:?} has more than one word; give its value apart")
    } else {
        format!("there is no parameter {name:?}; check its spelling")
    }
}
