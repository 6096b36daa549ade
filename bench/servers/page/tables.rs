//! The Markdown tables in a benchmark's output.

/// A table and the heading of the section that it is in.
pub struct Table {
    pub section: Option<String>,
    /// The header, the alignment row, then the data.
    pub lines: Vec<String>,
}

impl Table {
    /// The cells of the header, then those of each data row.
    pub fn rows(&self) -> impl Iterator<Item = Vec<&str>> {
        let lines = self.lines.iter().filter(|line| !line.starts_with("|--"));
        lines.map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
    }
}

/// The tables that have data. Progress lines and prose are dropped.
pub fn parse(output: &str) -> Vec<Table> {
    let mut tables: Vec<Table> = Vec::new();
    let (mut section, mut in_table) = (None, false);
    for line in output.lines() {
        // The page has the titles in bold.
        let bold = line.strip_prefix("**").and_then(|rest| rest.strip_suffix("**"));
        if let Some(title) = line.strip_prefix("## ").or(bold) {
            section = Some(title.to_owned());
        }
        let is_row = line.starts_with('|');
        match tables.last_mut() {
            Some(table) if is_row && in_table => table.lines.push(line.to_owned()),
            _ if is_row => {
                tables.push(Table { section: section.take(), lines: vec![line.to_owned()] });
            }
            _ => {}
        }
        in_table = is_row;
    }
    tables.retain(|table| table.lines.len() > 2);
    tables
}

pub fn render(tables: &[Table]) -> String {
    let mut text = String::new();
    for table in tables {
        if let Some(section) = &table.section {
            text += &format!("\n**{section}**\n");
        }
        text += &format!("\n{}\n", table.lines.join("\n"));
    }
    text
}

/// Removes each table's column `Target`, and the verdicts on it in the other columns.
pub fn without_targets(text: &str) -> String {
    let mut kept = String::new();
    let mut target = None;
    for line in text.lines() {
        let mut cells: Vec<_> = line.split('|').collect();
        target = target.or_else(|| cells.iter().position(|cell| cell.trim() == "Target"));
        // The line after a table has no such column.
        target = target.filter(|column| *column < cells.len());
        if let Some(column) = target {
            cells.remove(column);
        }
        kept += &cells.join("|").replace(": met |", " |").replace(": MISSED |", " |");
        kept.push('\n');
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tables_with_data_are_kept() {
        let output = "get | 1\n## Empty\n| a |\n|---|\n\n## Full\nprose\n| a |\n|---|\n| 1 |\n";
        assert_eq!(render(&parse(output)), "\n**Full**\n\n| a |\n|---|\n| 1 |\n");
    }

    #[test]
    fn removing_targets_leaves_the_figures_and_the_next_table() {
        let first = "| Target | a |\n|--:|---|\n| 1 | 2: MISSED |\n| | 3: met |\n";
        let next = "\n| b | c |\n|---|---|\n| 4 | 5 |\n";
        let expected = format!("| a |\n|---|\n| 2 |\n| 3 |\n{next}");
        assert_eq!(without_targets(&format!("{first}{next}")), expected);
    }
}
