//! Fills in the template. bench/README.md describes its `@` lines.

use crate::tables::{self, Table};
use crate::{Failure, chart, summary};

const END_OF_RESULT: &str = "\n<!-- end -->\n";

/// The name and the arguments of each `@run` line.
pub fn runs(template: &str) -> Result<Vec<(&str, &str)>, Failure> {
    let mut runs: Vec<(&str, &str)> = Vec::new();
    for line in template.lines().filter_map(|line| line.strip_prefix("@run ")) {
        let run = line.split_once(' ').filter(|new| runs.iter().all(|old| old.0 != new.0));
        runs.push(run.ok_or(format!("@run {line}: expected a unique name, and arguments"))?);
    }
    Ok(runs)
}

/// A run's command, origin and tables, marked so that they can be found on the page again.
pub fn marked(name: &str, result: &str) -> String {
    format!("<!-- run {name} -->\n\n{result}{END_OF_RESULT}")
}

/// The first result in `results` that is marked with `name`.
pub fn result<'a>(results: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = results.split_once(&format!("<!-- run {name} -->\n\n"))?;
    Some(rest.split_once(END_OF_RESULT)?.0)
}

#[derive(Default)]
pub struct Page<'a> {
    pub text: String,
    /// The name and the SVG of each chart.
    pub charts: Vec<(&'a str, String)>,
    summary: String,
    anchor: String,
    latest: Vec<Table>,
    bars: Vec<&'a str>,
    quantities: &'a str,
    /// The heading and the `@run` line that still need a summary row.
    open_section: Option<&'a str>,
    open_run: Option<&'a str>,
}

impl<'a> Page<'a> {
    pub fn render(template: &'a str, results: &str) -> Result<Page<'a>, Failure> {
        let mut page = Page::default();
        for line in template.lines() {
            page.add(line, results).map_err(|error| format!("at '{line}': {error}"))?;
        }
        require_row(page.open_run.or(page.open_section))?;
        page.text = page.text.replace("@summary\n", &(summary::HEADER.to_owned() + &page.summary));
        Ok(page)
    }

    fn add(&mut self, line: &'a str, results: &str) -> Result<(), Failure> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        if word == "##" {
            require_row(self.open_run.or(self.open_section))?;
            // The sections before the first run are the introduction.
            self.open_section = (!self.summary.is_empty()).then_some(line);
            self.anchor = rest.to_lowercase().replace(' ', "-");
            self.anchor.retain(|c| c.is_alphanumeric() || c == '-');
            self.latest.clear();
        }
        match word {
            "@run" => {
                require_row(self.open_run.replace(line))?;
                let name = rest.split(' ').next().unwrap_or_default();
                let result = result(results, name).ok_or("no result yet; use --only or --load")?;
                self.latest = tables::parse(result);
                self.text += &marked(name, result);
            }
            "@quantities" => self.quantities = rest,
            "@compare" | "@quote" => {
                let (label, fields) = rest.split_once(" | ").ok_or("expected LABEL | …")?;
                let cells = match word {
                    "@quote" => summary::quote(&self.latest, fields)?,
                    _ => summary::compare(&self.latest, self.quantities, fields)?,
                };
                self.summary += &format!("| [{label}](#{}) | {cells} |\n", self.anchor);
                self.open_section = None;
                self.open_run = None;
            }
            "@bar" => self.bars.push(rest),
            "@chart" => {
                let (name, title) = rest.split_once(' ').ok_or("expected a name and a title")?;
                let svg = match self.latest.first() {
                    Some(table) if !self.bars.is_empty() => {
                        chart::selected(title, table, &self.bars)
                    }
                    _ => chart::ratios(title, &self.latest),
                };
                self.bars.clear();
                self.charts.push((name, svg.ok_or("no ratios for the chart")?));
                self.text += &format!("![{title}](images/{name}.svg)\n");
            }
            _ if word.starts_with('@') && line != "@summary" => return Err("unknown line".into()),
            _ => self.text += &format!("{line}\n"),
        }
        Ok(())
    }
}

fn require_row(open: Option<&str>) -> Result<(), String> {
    open.map_or(Ok(()), |line| Err(format!("'{line}' has no summary row; add @compare or @quote")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEMPLATE: &str = "@summary\n## A b\n@run a new command\n@quote Wait | . | ms | ms\n";

    fn old_result() -> String {
        marked("a", "old command\n\n| ms |\n|---|\n| 7 |\n")
    }

    #[test]
    fn a_kept_table_keeps_its_command() {
        let page = Page::render(TEMPLATE, &old_result()).unwrap().text;
        assert!(page.contains("old command") && !page.contains("new command"));
        assert!(page.contains("| [Wait](#a-b) | – | – | 7 ms |"));
        assert_eq!(Page::render(TEMPLATE, &page).unwrap().text, page);
    }

    #[test]
    fn a_section_or_run_without_a_summary_row_is_an_error() {
        for addition in ["## C\n", "@run a again\n", &format!("## C\n{TEMPLATE}")] {
            let template = format!("{TEMPLATE}{addition}");
            let error = Page::render(&template, &old_result()).err().unwrap();
            assert!(error.to_string().contains("has no summary row"), "{error}");
        }
    }
}
