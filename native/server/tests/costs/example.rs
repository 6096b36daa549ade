//! Reads examples.txt, whose notation README.md explains.

use ferric_commands::table::{self, CommandEntry};

/// A command's name and arguments.
pub type Words = Vec<Vec<u8>>;

/// One line of examples.txt.
pub struct Example {
    pub section: &'static str,
    /// The measured commands as they are written, which name the example.
    pub name: String,
    pub preparation: Vec<Words>,
    pub measured: Vec<Words>,
    /// The rows of the measured commands.
    pub entries: Vec<&'static CommandEntry>,
    pub restoration: Vec<Words>,
    /// The sizes in proportion to which its costs may grow.
    pub grows_with: Vec<&'static str>,
    /// Its reply is an error.
    pub is_refused: bool,
    /// Redis's flags allow it in a transaction, but it would be refused there.
    pub is_only_alone: bool,
}

impl Example {
    fn parse(section: &'static str, line: &'static str) -> Example {
        let (line, notes) = line.split_once(" | ").unwrap_or((line, ""));
        let notes: Vec<&str> = notes.split_whitespace().collect();
        let steps: Vec<&str> = line.split(" ; ").collect();
        let first = steps.iter().position(|step| step.starts_with('>')).unwrap_or(0);
        let last = steps.iter().rposition(|step| step.starts_with('>')).unwrap_or(0);
        let steps: Vec<&str> = steps.iter().map(|step| step.trim_start_matches("> ")).collect();
        let measured: Vec<Words> = steps[first..=last].iter().copied().map(words).collect();
        Example {
            section,
            name: steps[first..=last].join(" ; "),
            preparation: steps[..first].iter().copied().map(words).collect(),
            entries: measured.iter().map(entry_of).collect(),
            measured,
            restoration: steps[last + 1..].iter().copied().map(words).collect(),
            grows_with: notes
                .iter()
                .copied()
                .filter(|it| !["alone", "refused"].contains(it))
                .collect(),
            is_refused: notes.contains(&"refused"),
            is_only_alone: notes.contains(&"alone"),
        }
    }
}

pub fn all() -> Vec<Example> {
    let mut section = "";
    let helps = table::entries().iter().filter(|entry| entry.command.name == "help");
    let helps = helps.filter(|entry| entry.full_name != "cluster|help");
    let helps = helps.map(|entry| entry.full_name.replace('|', " ").to_uppercase().leak());
    let mut examples: Vec<_> = helps.map(|line| Example::parse("server", line)).collect();
    for line in include_str!("examples.txt").lines() {
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']');
        } else if !line.is_empty() && !line.starts_with('#') {
            examples.push(Example::parse(section, line));
        }
    }
    examples
}

pub fn words(command: &str) -> Words {
    ferric_resp::words(command.as_bytes()).unwrap_or_else(|_| panic!("quotes: {command}"))
}

pub fn slices(command: &Words) -> Vec<&[u8]> {
    command.iter().map(Vec::as_slice).collect()
}

pub fn entry_of(command: &Words) -> &'static CommandEntry {
    table::named_by(&slices(command))
        .unwrap_or_else(|| panic!("unknown command {}", String::from_utf8_lossy(&command[0])))
}
