//! The variables that systemd gives the service, which an operator's shell does not have.

use std::collections::BTreeMap;
use std::path::Path;

use ferric_config::{Environment, text};

use super::finding::Finding;

/// These three are as in deploy/systemd/ferricstore.service.
const PACKAGE_ROOT: &str = "/opt/ferricstore";
const PACKAGE_FILE: &str = "/etc/ferricstore.env";
const PACKAGE_DATA_DIR: &str = "/var/lib/ferricstore";

/// The variables of the package's service, if this program is the package's and may read them.
pub(crate) fn service_environment() -> Option<Environment> {
    is_packaged().then(|| environment(None, &mut Vec::new()).ok())?
}

fn is_packaged() -> bool {
    std::env::current_exe().is_ok_and(|it| it.starts_with(PACKAGE_ROOT))
}

/// This process's variables on top of those in the file, which defaults to the package's.
pub(super) fn environment(
    path: Option<String>,
    findings: &mut Vec<Finding>,
) -> Result<Environment, Finding> {
    let has_service = Path::new(PACKAGE_FILE).exists();
    let path = match path {
        Some(path) => path,
        None if has_service && is_packaged() => PACKAGE_FILE.to_owned(),
        // The service's password says nothing about a server that is run from elsewhere.
        None if has_service => {
            findings.push(Finding::new("variables", format!("{PACKAGE_FILE} is not used")).advise(
                &format!("To check the service's settings, add --env-file {PACKAGE_FILE}."),
            ));
            String::new()
        }
        None => String::new(),
    };
    if path.is_empty() {
        return Ok(Environment::of_process());
    }
    let bytes = std::fs::read(&path).map_err(|error| error.to_string());
    let text = bytes.and_then(|it| Ok(String::from_utf8_lossy(&text::decode(&it)?).into_owned()));
    let text = text.map_err(|why| {
        Finding::new("variables", format!("cannot read {path}: {why}"))
            .problem("Let this user read the file, or name another with --env-file.")
    })?;
    findings.push(Finding::new("variables", format!("from {path} and the environment")));
    let unit =
        (path == PACKAGE_FILE).then(|| ("FERRICSTORE_DATA_DIR".into(), PACKAGE_DATA_DIR.into()));
    let own = Environment::of_process().variables();
    Ok(Environment::new(unit.into_iter().chain(parse(&text)).chain(own)))
}

/// The assignments of a systemd `EnvironmentFile`. A later one replaces an earlier one, also with
/// an empty value.
fn parse(text: &str) -> BTreeMap<String, String> {
    let (mut rest, mut variables) = (text.trim_start(), BTreeMap::new());
    while !rest.is_empty() {
        let (line, next) = rest.split_once('\n').unwrap_or((rest, ""));
        rest = match line.split_once('=').filter(|_| !line.starts_with(['#', ';'])) {
            Some((name, _)) => {
                let (value, after) = value(&rest[name.len() + 1..]);
                variables.insert(name.trim_end().to_owned(), value);
                after.trim_start()
            }
            None => next.trim_start(),
        };
    }
    variables
}

/// A value and the text after it. Quotes count only before the first unquoted character.
fn value(text: &str) -> (String, &str) {
    let (mut value, mut significant) = (String::new(), 0);
    let (mut quote, mut is_bare, mut chars) = (None, false, text.chars());
    while let Some(letter) = chars.next() {
        match (quote, letter) {
            (None, '\n') => break,
            (None, ' ' | '\t') => {
                value.extend(is_bare.then_some(letter));
                continue;
            }
            (None, '"' | '\'') if !is_bare => quote = Some(letter),
            (Some(open), _) if open == letter => quote = None,
            (None | Some('"'), '\\') => match chars.next() {
                None | Some('\n') => {}
                Some(next) if quote.is_none() || "\"\\`$".contains(next) => value.push(next),
                Some(next) => value.extend(['\\', next]),
            },
            _ => {
                is_bare = quote.is_none();
                value.push(letter);
            }
        }
        significant = value.len();
    }
    value.truncate(significant);
    (value, chars.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_systemd_reads_them() {
        let text = "# A=no\n;B=no\n\n A = it's \"so\" \nB=\"x \\\"y\\\"\n z \"\nC='\\n'\nD=1,\\\n2\n\
                    nonsense\nE=secret\nE=";
        let variables = parse(text);
        let pairs: Vec<_> = variables.iter().map(|(name, value)| (&**name, &**value)).collect();
        let expected =
            [("A", "it's \"so\""), ("B", "x \"y\"\n z "), ("C", "\\n"), ("D", "1,2"), ("E", "")];
        assert_eq!(pairs, expected);
    }

    #[test]
    fn the_package_paths_are_those_of_the_unit() {
        let unit = include_str!("../../../../deploy/systemd/ferricstore.service");
        assert!(unit.contains(&format!("ExecStart={PACKAGE_ROOT}/")));
        assert!(unit.contains(&format!("EnvironmentFile={PACKAGE_FILE}\n")));
        assert!(unit.contains(&format!("FERRICSTORE_DATA_DIR={PACKAGE_DATA_DIR} ")));
    }
}
